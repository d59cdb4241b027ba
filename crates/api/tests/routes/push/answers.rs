//! What the bus makes of an endpoint's answers.

use serde_json::json;
use storybus_core::domain::webhook::Outcome;
use storybus_core::ops::push::{EndpointState, FinishedAttempt, Limits, PushMapping, Step};
use storybus_testkit::clock::START;

use super::{HOSTS, Host, Pushed, SECOND, URL, message_id, retry_after, silence, status, stories};

#[test]
fn only_a_2xx_delivers_and_only_a_4xx_about_the_message_rejects() {
    for (codes, outcome) in [
        (&[200, 202, 299][..], Outcome::Delivered),
        (&[400, 403, 409, 413, 415, 422, 499], Outcome::Rejected),
        (
            &[
                199, 300, 301, 302, 304, 307, 399, 401, 404, 405, 407, 408, 500, 501,
            ],
            Outcome::Failed,
        ),
    ] {
        for code in codes {
            assert_eq!(status(*code).outcome(), outcome, "{code}");
        }
    }
}

#[test]
fn after_twenty_failures_among_deliveries_the_back_off_grows_to_five_minutes() {
    let limits = Limits {
        max_rejections: 3,
        at_once: 1,
        lanes: 1,
    };
    let no_jitter = std::convert::identity;
    let mut endpoint = EndpointState::default();
    let mut failures = None;
    let mut steps = Vec::new();
    for round in 0..26 {
        let now = START.plus(300 * SECOND * round);
        let attempt = |number, code, at| FinishedAttempt {
            message_id: message_id(number).parse().expect("an id"),
            began: at,
            ended: at,
            reply: status(code),
        };
        failures = endpoint.note(&attempt(1, 500, now), failures.as_ref(), limits, &no_jitter);
        steps.push(endpoint.decide(failures.as_ref(), limits, now, &no_jitter));
        endpoint.note(&attempt(2, 204, now.plus(SECOND)), None, limits, &no_jitter);
    }
    assert_eq!(
        steps[20..],
        [20, 40, 80, 160, 300, 300].map(|n| Step::Wait(n * SECOND))
    );
}

#[test]
fn a_retry_after_counts_for_at_most_an_hour() {
    let pushed = Pushed::new(|_, _| retry_after(503, 86_400));
    pushed.publish([1]);
    let mut bus = pushed.start(Host::Functions);
    bus.run(3599);
    assert_eq!(pushed.attempts(1), 1);
    bus.run(3);
    assert_eq!(pushed.attempts(1), 2);
}

#[test]
#[ignore = "long: just test-long"]
fn an_endpoint_that_takes_nothing_for_an_hour_is_paused_and_then_gets_everything_once_and_in_order() {
    let statuses = [500, 503, 301, 401, 404, 400, 403, 413, 422].map(status);
    for away in statuses.into_iter().chain([silence(), retry_after(403, 7)]) {
        for host in HOSTS {
            let reply = away.clone();
            let pushed = Pushed::new(move |_, at| if at < 3600 { reply.clone() } else { status(204) });
            pushed.change(json!({"max_receives": 1})).is_ok();
            pushed.publish(stories(12, 2));
            let mut bus = pushed.start(host);
            bus.run(3600);
            let health = pushed.health();
            let seen = (
                &health["problems"],
                &health["push"]["state"],
                &health["push"]["last_answer"]["status"],
            );
            assert_eq!(
                seen,
                (&json!(["push_stalled"]), &json!("paused"), &json!(away.status())),
                "{host:?}"
            );
            assert!(
                pushed.seen().len() < 500,
                "{host:?} {away:?}: {} requests",
                pushed.seen().len()
            );
            bus.run(if away == silence() { 90 } else { 60 });
            assert_eq!(pushed.accepted(), stories(12, 2), "{host:?} {away:?}");
            let health = pushed.health();
            assert_eq!(
                (&health["problems"], &health["push"]["state"]),
                (&json!([]), &json!("active"))
            );
        }
    }
}

#[test]
fn an_endpoint_that_rejects_everything_makes_four_dead_letters_however_the_messages_come() {
    let one_story: fn(u64) -> u64 = |count| count;
    for host in HOSTS {
        for (number, seconds_between) in [(one_story, 0), (one_story, 100), (|count| count * 100, 100)] {
            let pushed = Pushed::new(|_, _| status(403));
            let mut bus = pushed.start(host);
            for count in 0..10 {
                pushed.publish([number(count)]);
                bus.run(seconds_between);
            }
            bus.run(600);
            assert_eq!(pushed.dead_letters(), 4, "{host:?}");
            assert_eq!(
                pushed.health()["problems"],
                json!(["push_stalled", "dead_letters"])
            );
        }
    }
}

#[test]
fn stories_go_side_by_side_as_far_as_the_consumer_allows() {
    let limits = [
        (json!(null), [16, 50]),
        (json!(1), [1, 1]),
        (json!(3), [3, 3]),
        (json!(25), [25, 25]),
    ];
    for (limit, expected) in limits {
        for (host, expected) in HOSTS.into_iter().zip(expected) {
            let pushed = Pushed::new(|_, _| status(204));
            pushed.change(json!({"push_concurrency": limit})).is_ok();
            pushed.publish(stories(100, 1));
            pushed.start(host).run(40);
            assert_eq!(pushed.accepted(), stories(100, 1), "{host:?} {limit}");
            let most = pushed.seen().iter().map(|seen| seen.side_by_side).max();
            assert_eq!(most, Some(expected), "{host:?} {limit}");
        }
    }
}

/// The most requests at a time for 20 stories of 12 messages, which were published in turns.
fn side_by_side_in_a_backlog(concurrency: Option<u32>, mapping: PushMapping) -> Option<usize> {
    let pushed = Pushed::new(|_, _| status(204));
    pushed.change(json!({"push_concurrency": concurrency})).is_ok();
    let mut in_turns = stories(20, 12);
    in_turns.sort_by_key(|number| number % 100);
    pushed.publish(in_turns);
    pushed.start_with(Host::Functions, mapping).run(90);
    assert_eq!(pushed.accepted(), stories(20, 12));
    let seen = pushed.seen();
    // At the end, batches are mixed from what is left of the stories.
    seen[..100].iter().map(|seen| seen.side_by_side).max()
}

#[test]
fn functions_reach_the_concurrency_of_a_consumer_with_a_backlog() {
    for (concurrency, expected) in [(None, 5), (Some(1), 1), (Some(2), 2), (Some(16), 16)] {
        let mapping = PushMapping::for_concurrency(concurrency);
        assert_eq!(side_by_side_in_a_backlog(concurrency, mapping), Some(expected));
    }
    assert_eq!(side_by_side_in_a_backlog(Some(16), PushMapping::DEFAULT), Some(5));
}

#[test]
fn with_too_few_instances_functions_stay_within_the_concurrency() {
    let pushed = Pushed::new(|_, _| status(204));
    pushed.change(json!({"push_concurrency": 16})).is_ok();
    pushed.publish(stories(100, 1));
    pushed.start_with(Host::Functions, PushMapping::DEFAULT).run(40);
    let most = pushed.seen().iter().map(|seen| seen.side_by_side).max();
    assert_eq!((most, pushed.accepted()), (Some(15), stories(100, 1)));
}

#[test]
fn only_rejections_count_towards_the_dead_letters() {
    for (host, rejection) in HOSTS
        .into_iter()
        .flat_map(|host| [(host, status(422)), (host, retry_after(422, 5))])
    {
        let pushed = Pushed::new(move |number, at| match (number, at) {
            (_, ..100) => status(500),
            (1, _) => rejection.clone(),
            _ => status(204),
        });
        pushed.publish([1, 2]);
        let mut bus = pushed.start(host);
        bus.run(200);
        let rejected = pushed
            .seen()
            .into_iter()
            .filter(|seen| seen.reply.status() == Some(422));
        assert_eq!((rejected.count(), pushed.accepted()), (3, vec![2]));
        let dead = pushed.admin("GET", "/dead-letters", None);
        assert_eq!(
            dead.text("/messages/0/reason"),
            "the endpoint rejected it with HTTP 422"
        );

        // A redrive has its own attempts, and says what it is.
        let before = pushed.attempts(1);
        let job = pushed.admin("POST", "/redrives", Some(json!({}))).text("/job_id");
        for _ in 0..3 {
            let id = job.parse().expect("an id");
            pushed
                .world
                .clock
                .drive(pushed.world.api.bus().job_step(&id))
                .expect("a step");
        }
        bus.run(60);
        assert_eq!(pushed.attempts(1), before + 3);
        let last = pushed.seen().pop().expect("a request");
        assert_eq!(
            last.header("storybus-redelivery"),
            Some(&*format!("redrive:{job}"))
        );
    }
}

#[test]
fn many_rejected_messages_become_dead_letters_while_the_endpoint_takes_others() {
    for host in HOSTS {
        let pushed = Pushed::new(|number, _| status(if number < 3000 { 422 } else { 204 }));
        let mut bus = pushed.start(host);
        pushed.publish(stories(30, 1));
        bus.run(5);
        let good = [3000, 3001, 3002, 3003, 3004, 3005];
        for number in good {
            assert!(number == 3005 || pushed.dead_letters() <= 4, "{host:?}");
            pushed.publish([number]);
            bus.run(25);
        }
        assert_eq!(
            (pushed.dead_letters(), pushed.accepted()),
            (30, good.to_vec()),
            "{host:?}"
        );
    }
}

#[test]
#[ignore = "long: just test-long"]
fn messages_that_always_fail_hold_up_only_their_stories() {
    for host in HOSTS {
        let pushed = Pushed::new(|number, _| status(if number < 30_000 { 500 } else { 204 }));
        let mut bus = pushed.start(host);
        pushed.publish(stories(300, 1).into_iter().chain([1]));
        for (count, seconds) in (1..).zip([2, 3, 20, 100]) {
            bus.run(seconds);
            pushed.publish([30_000 + count * 100]);
            bus.run(5);
            assert_eq!(pushed.accepted().len() as u64, count, "{host:?}");
        }
        let failure = &pushed.health()["push"]["last_failure"];
        assert_eq!(failure["status"], 500);
        assert!((0..300).any(|story| failure["message_id"] == message_id(story * 100)));
        assert_eq!((pushed.attempts(1), pushed.dead_letters()), (0, 0));
    }
}

#[test]
fn a_rate_limit_holds_back_every_story() {
    for host in HOSTS {
        let pushed = Pushed::new(|_, at| {
            if at == 0 {
                retry_after(429, 200)
            } else {
                status(204)
            }
        });
        let mut bus = pushed.start(host);
        pushed.publish([1, 100]);
        bus.run(5);
        assert_eq!(pushed.health()["push"]["state"], "throttled");
        pushed.publish([200, 300]);
        bus.run(194);
        assert_eq!(pushed.seen().len(), 2);
        bus.run(5);
        assert_eq!(pushed.accepted(), [1, 100, 200, 300]);
    }
}

#[test]
fn a_retry_after_for_one_message_holds_back_the_others_for_half_a_minute() {
    for (host, code) in HOSTS
        .into_iter()
        .flat_map(|host| [429, 500, 503].map(|code| (host, code)))
    {
        let pushed = Pushed::new(move |number, _| {
            if number == 1 {
                retry_after(code, 600)
            } else {
                status(204)
            }
        });
        let mut bus = pushed.start(host);
        pushed.publish([1]);
        bus.run(5);
        pushed.publish([100]);
        bus.run(24);
        assert_eq!(pushed.seen().len(), 1);
        bus.run(4);
        assert_eq!(pushed.accepted(), [100], "{host:?} {code}");
        bus.run(560);
        assert_eq!(pushed.attempts(1), 1);
        bus.run(15);
        assert_eq!(pushed.attempts(1), 2);
    }
}

#[test]
fn after_410_or_a_pause_messages_wait_for_an_operator() {
    let resumes = [
        json!({"paused": false}),
        json!({"push_url": "https://other.example/"}),
    ];
    for (host, resume) in HOSTS
        .into_iter()
        .flat_map(|host| resumes.clone().map(|r| (host, r)))
    {
        let pushed = Pushed::new(|_, at| status(if at == 0 { 410 } else { 204 }));
        pushed.publish([1, 2]);
        pushed.start(host).run(600);
        pushed.change(json!({"name": "renamed", "push_url": URL})).is_ok();
        let mut bus = pushed.start(host);
        bus.run(600);
        assert_eq!(
            (pushed.seen().len(), &pushed.health()["problems"]),
            (1, &json!(["push_gone"]))
        );
        pushed.change(resume).is_ok();
        bus.run(62);
        assert_eq!(pushed.accepted(), [1, 2]);

        for setting in ["paused", "disabled"] {
            let (number, before) = (setting.len() as u64, pushed.seen().len());
            pushed.change(json!({setting: true})).is_ok();
            pushed.publish([number]);
            bus.run(600);
            assert_eq!(pushed.seen().len(), before);
            pushed.change(json!({setting: false})).is_ok();
            bus.run(62);
            assert_eq!(pushed.attempts(number), 1);
        }
    }
}

#[test]
fn a_correction_makes_waiting_messages_due() {
    let corrections = [
        json!({"paused": false}),
        json!({"push_url": "https://cms.example/right"}),
        json!({"push_headers": ["Authorization: Bearer right"]}),
    ];
    for (host, correction) in HOSTS
        .into_iter()
        .flat_map(|host| corrections.clone().map(|c| (host, c)))
    {
        for failure in [status(404), retry_after(503, 3600), retry_after(429, 3600)] {
            let pushed = Pushed::new(move |number, at| match (number, at) {
                (..300, ..1000) => failure.clone(),
                _ => status(204),
            });
            let mut bus = pushed.start(host);
            // The last one shows that the endpoint works, so the others get long back-offs.
            pushed.publish(stories(4, 1));
            bus.run(1000);
            pushed.change(correction.clone()).is_ok();
            bus.run(if host == Host::Process { 3 } else { 61 });
            assert_eq!(pushed.accepted(), stories(4, 1), "{host:?} {correction}");
        }
    }
}

#[test]
fn a_request_that_was_cut_off_is_repeated_within_35_seconds() {
    for host in HOSTS {
        let pushed = Pushed::new(|_, at| if at == 0 { silence() } else { status(204) });
        pushed.change(json!({"visibility_seconds": 900})).is_ok();
        pushed.publish([1, 2, 3]);
        pushed.start(host).run(1);
        pushed.start(host).run(35);
        assert_eq!(pushed.accepted(), [1, 2, 3], "{host:?}");
    }
}

#[test]
fn rejected_messages_among_good_ones_become_dead_letters_without_further_traffic() {
    for host in HOSTS {
        let pushed = Pushed::new(|number, _| status(if number % 1000 == 0 { 422 } else { 204 }));
        pushed.publish(stories(100, 2));
        pushed.start(host).run(30);
        assert_eq!(
            (pushed.dead_letters(), pushed.accepted().len()),
            (10, 190),
            "{host:?}"
        );
    }
}

#[test]
fn a_consumer_that_pulls_again_has_all_receives_of_the_messages_that_waited() {
    for host in HOSTS {
        let pushed = Pushed::new(|_, _| status(503));
        pushed.publish(stories(2, 2));
        pushed.start(host).run(600);
        pushed.change(json!({"push_url": null})).is_ok();
        let (tenant, consumer) = (&pushed.room.tenant, &pushed.room.consumer);
        let path = format!("/v1/tenants/{tenant}/consumers/{}/messages", consumer.id);
        for expected in [vec![1; 4], vec![2; 4], vec![3; 4], vec![]] {
            pushed.world.clock.advance(SECOND * 100);
            let answer = pushed.world.send(super::ask("GET", path.clone()).of(consumer));
            let messages = answer.json["messages"].as_array().expect("messages");
            assert_eq!(
                Vec::from_iter(messages.iter().map(|one| one["receive_count"].clone())),
                expected
            );
        }
        assert_eq!(pushed.dead_letters(), 4);
    }
}

#[test]
fn messages_that_got_500_are_no_dead_letters_when_a_firewall_answers_403() {
    let pushed = Pushed::new(|number, at| match (number % 200, at) {
        (_, 100..) => status(403),
        (0, _) => status(500),
        _ => status(204),
    });
    let mut bus = pushed.start(Host::Process);
    for number in stories(20, 1) {
        pushed.publish([number]);
        bus.run(3);
    }
    bus.run(200);
    assert_eq!(pushed.dead_letters(), 0);
}

#[test]
#[ignore = "long: just test-long"]
fn a_message_that_has_long_failed_among_good_ones_arrives_within_its_longest_back_off() {
    for (host, (fixed_at, bound)) in HOSTS
        .into_iter()
        .flat_map(|host| [(120, 60), (900, 330)].map(|it| (host, it)))
    {
        let pushed =
            Pushed::new(move |number, at| status(if number < 1000 && at < fixed_at { 500 } else { 204 }));
        pushed.publish(stories(4, 1));
        let mut bus = pushed.start(host);
        for story in 10..10 + (fixed_at + bound) / 10 {
            pushed.publish([story * 100]);
            bus.run(10);
        }
        assert_eq!(
            pushed.accepted()[..4],
            stories(4, 1),
            "{host:?}, fixed at {fixed_at}"
        );
    }
}
