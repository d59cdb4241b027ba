use std::time::Duration;

use storybus_protocol::rule;
use storybus_protocol::time::Millis;

use super::{AnsweredAttempt, TargetChange, TargetState};
use crate::answer::{About, Answer, Left, Outcome, Retry};

const RETRIED: Option<Duration> = Some(Duration::from_secs(1));

fn answer(outcome: Outcome, about: About, retry: Retry) -> Answer {
    Answer {
        outcome,
        status: None,
        rule: None,
        detail: Some("the connection was refused".to_owned()),
        retry,
        retry_after: None,
        about,
        left: Left::Nothing,
    }
}

fn away() -> Answer {
    answer(Outcome::NetworkError, About::Moment, Retry::Backoff)
}

fn accepted() -> Answer {
    answer(Outcome::Accepted, About::Message, Retry::No)
}

fn unauthenticated(retry: Retry) -> Answer {
    Answer {
        status: Some(401),
        rule: Some(rule::PRODUCER_UNAUTHENTICATED.to_owned()),
        detail: Some("log in again".to_owned()),
        ..answer(Outcome::Refused, About::Sender, retry)
    }
}

fn at(seconds: u32) -> Duration {
    Duration::from_secs(seconds.into())
}

fn wall(seconds: u32) -> Millis {
    Millis(i64::from(seconds) * 1000)
}

fn answers(
    state: &mut TargetState,
    answer: &Answer,
    delay: Option<Duration>,
    seconds: u32,
) -> Vec<TargetChange> {
    let attempt = AnsweredAttempt {
        answer: answer.clone(),
        is_retry: false,
        delay,
    };
    state
        .answered("key", &attempt, at(seconds), wall(seconds))
        .collect()
}

#[test]
fn an_outage_is_reported_once_and_so_is_its_end() {
    let state = &mut TargetState::default();
    assert_eq!(answers(state, &accepted(), None, 1), []);
    assert_eq!(answers(state, &away(), RETRIED, 5), []);
    assert_eq!(answers(state, &away(), RETRIED, 9), []);
    assert_eq!(state.time_passed(at(14)), None, "a short while");
    let Some(TargetChange::Unreachable(outage)) = state.time_passed(at(15)) else {
        panic!("it is not reported");
    };
    assert_eq!(
        (outage.since, outage.detail.as_str()),
        (wall(5), "the connection was refused")
    );
    assert_eq!(state.time_passed(at(100)), None, "once");
    assert_eq!(state.condition.last_delivered_at, Some(wall(1)));
    assert_eq!(
        answers(state, &accepted(), None, 105),
        [TargetChange::Reachable(at(100))]
    );
    assert_eq!(answers(state, &accepted(), None, 106), []);
    assert_eq!(state.condition.outage, None);
}

#[test]
fn a_probe_ends_no_outage_that_was_reported_or_that_a_retry_will_test() {
    for (delay, probed_at, goes_on) in [(RETRIED, 1, true), (None, 20, true), (None, 1, false)] {
        let state = &mut TargetState::default();
        answers(state, &away(), delay, 0);
        state.probed(Some(&away()), at(0), wall(0));
        state.time_passed(at(probed_at));
        state.probed(None, at(probed_at), wall(probed_at));
        assert_eq!(state.condition.outage.is_some(), goes_on, "{delay:?} {probed_at}");
    }
}

#[test]
fn a_hold_after_an_outage_is_reported_once_more() {
    let state = &mut TargetState::default();
    let held = Answer {
        status: Some(503),
        rule: Some(rule::BUS_HELD.to_owned()),
        ..away()
    };
    let mut reported_as_hold = |answer, seconds| {
        answers(state, answer, RETRIED, seconds);
        let change = state.time_passed(at(seconds + 10));
        change.map(|change| matches!(change, TargetChange::Unreachable(outage) if outage.is_held))
    };
    let away = away();
    assert_eq!(reported_as_hold(&away, 0), Some(false));
    assert_eq!(reported_as_hold(&held, 20), Some(true));
    assert_eq!(reported_as_hold(&held, 40), None);
    let detail = &state.condition.outage.as_ref().unwrap().detail;
    assert!(detail.starts_with("503 bus.held"), "{detail}");
}

#[test]
fn a_target_that_refuses_can_be_reached() {
    for no in [
        answer(Outcome::Refused, About::Message, Retry::No),
        answer(Outcome::Refused, About::Moment, Retry::No),
        answer(Outcome::TokenError, About::Sender, Retry::No),
    ] {
        let state = &mut TargetState::default();
        answers(state, &away(), RETRIED, 0);
        answers(state, &no, RETRIED, 5);
        answers(state, &away(), RETRIED, 9);
        assert_eq!(state.time_passed(at(15)), None, "{no:?}");
        assert!(state.time_passed(at(19)).is_some(), "{no:?}");
    }
}

#[test]
fn only_an_ambiguous_refusal_ends_with_the_last_message() {
    let clear = unauthenticated(Retry::No);
    let ambiguous = Answer {
        status: Some(404),
        rule: Some("http.404".to_owned()),
        ..clear.clone()
    };
    for (refusals, ends) in [
        ([&ambiguous, &ambiguous], true),
        ([&ambiguous, &clear], false),
        ([&clear, &ambiguous], false),
    ] {
        let state = &mut TargetState::default();
        for refusal in refusals {
            answers(state, refusal, None, 5);
        }
        assert!(!state.was_idle(at(4)), "the count is older");
        assert_eq!(state.condition.may_be_caused_by_message(), ends);
        assert_eq!(state.was_idle(at(6)), ends);
        assert_eq!(state.condition.refusal.is_none(), ends);
    }
}

#[test]
fn a_target_refuses_the_sender_until_it_takes_something() {
    let (state, expired) = (&mut TargetState::default(), unauthenticated(Retry::NewToken));
    assert_eq!(
        answers(state, &expired, Some(Duration::ZERO), 0),
        [],
        "a new token may be taken"
    );
    assert!(matches!(
        answers(state, &expired, None, 1)[..],
        [TargetChange::RefusesSender { .. }]
    ));
    assert_eq!(
        answers(state, &unauthenticated(Retry::No), None, 2),
        [],
        "that is known"
    );
    assert_eq!(answers(state, &away(), None, 3), []);
    let refusal = state.condition.refusal.clone().unwrap();
    assert_eq!(
        (refusal.since, refusal.detail.as_str()),
        (at(1), "producer.unauthenticated: log in again")
    );
    assert_eq!(
        answers(state, &accepted(), None, 4),
        [TargetChange::AcceptsSender]
    );
    assert_eq!(state.condition.refusal, None);
}
