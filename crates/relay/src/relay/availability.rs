//! Whether each target can be reached. The operator learns of an outage from the log and from `/healthz`.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde::Serialize;
use storybus_protocol::time::Millis;
use storybus_sender::answer::{About, Answer, Outcome, Retry};
use storybus_sender::outbox::AWAITING_RECEIPT;

/// How long an outage lasts before it is reported. A restart of a bus is shorter.
const REPORT_AFTER: Duration = Duration::from_secs(10);

/// The availability of the relay's targets.
#[derive(Debug)]
pub(super) struct Availability(Mutex<BTreeMap<String, Target>>);

#[derive(Debug, Default)]
struct Target {
    last_delivered_at: Option<Millis>,
    failing: Option<Failing>,
}

#[derive(Debug)]
struct Failing {
    since: Duration,
    since_time: Millis,
    why: String,
    /// Whether the target is a bus that is held after a restore.
    is_held: bool,
    reported: bool,
    /// When the latest attempt or probe failed.
    last_at: Duration,
    /// Whether a message has failed that the relay will try again.
    awaits_retry: bool,
}

/// A moment, by the clock that only goes forward and by the one on the wall.
#[derive(Debug, Clone, Copy)]
pub(super) struct Moment {
    pub(super) elapsed: Duration,
    pub(super) time: Millis,
}

/// A target that cannot be reached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Outage {
    pub(super) target: String,
    pub(super) since: String,
    pub(super) why: String,
    pub(super) is_held: bool,
}

/// A target in `/healthz`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct View {
    target: String,
    /// By this relay, since it started.
    last_delivered_at: Option<String>,
    /// Nothing has got through since.
    unreachable_since: Option<String>,
    /// Why the last attempt failed.
    detail: Option<String>,
}

impl Target {
    fn failed(&mut self, answer: &Answer, now: Moment) -> &mut Failing {
        let failing = self.failing.get_or_insert_with(|| Failing {
            since: now.elapsed,
            since_time: now.time,
            why: String::new(),
            is_held: false,
            reported: false,
            last_at: now.elapsed,
            awaits_retry: false,
        });
        let is_held = answer.rule.as_deref() == Some(storybus_protocol::rule::BUS_HELD);
        // A hold usually follows an outage that was reported already, and needs another person's action.
        failing.reported &= failing.is_held || !is_held;
        failing.is_held = is_held;
        failing.why = why(answer);
        failing.last_at = now.elapsed;
        failing
    }
}

impl Availability {
    pub(super) fn new(targets: &[String]) -> Self {
        let known = targets.iter().map(|name| (name.clone(), Target::default()));
        Self(Mutex::new(known.collect()))
    }

    fn targets(&self) -> MutexGuard<'_, BTreeMap<String, Target>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds these targets, and forgets all others.
    pub(super) fn serve(&self, targets: &[String]) {
        let mut known = self.targets();
        let kept = targets
            .iter()
            .map(|name| (name.clone(), known.remove(name).unwrap_or_default()));
        *known = kept.collect();
    }

    /// Records the answer to a message. If it ends an outage that was reported, returns how long that lasted.
    pub(super) fn answered(
        &self,
        target: &str,
        answer: &Answer,
        is_retried: bool,
        now: Moment,
    ) -> Option<Duration> {
        let mut targets = self.targets();
        let known = targets.entry(target.to_owned()).or_default();
        match (answer.about, answer.outcome, answer.retry) {
            _ if answer.rule.as_deref() == Some(AWAITING_RECEIPT) => {}
            (_, Outcome::Accepted | Outcome::Duplicate, _) => known.last_delivered_at = Some(now.time),
            (About::Moment, _, Retry::Backoff) => {
                known.failed(answer, now).awaits_retry |= is_retried;
                return None;
            }
            // Also a refusal shows that the target can be reached.
            (About::Moment | About::Message | About::Sender, _, _) => {}
        }
        let failing = known.failing.take()?;
        failing
            .reported
            .then(|| now.elapsed.saturating_sub(failing.since))
    }

    /// Records a probe. Its success proves little, because a server whose database is down still answers it.
    /// So it only prevents the report of a short failure after which no message will be tried.
    pub(super) fn probed(&self, target: &str, failure: Option<&Answer>, now: Moment) {
        let mut targets = self.targets();
        let known = targets.entry(target.to_owned()).or_default();
        match failure {
            Some(answer) if (answer.about, answer.retry) == (About::Moment, Retry::Backoff) => {
                known.failed(answer, now);
            }
            _ => drop(known.failing.take_if(|it| !it.reported && !it.awaits_retry)),
        }
    }

    /// The targets whose latest attempt or probe has failed.
    pub(super) fn failing(&self) -> Vec<String> {
        let targets = self.targets();
        let failing = targets.iter().filter(|(_, known)| known.failing.is_some());
        failing.map(|(target, _)| target.clone()).collect()
    }

    /// Forgets an outage whose last failure was before this time.
    pub(super) fn forget(&self, target: &str, before: Duration) {
        if let Some(known) = self.targets().get_mut(target) {
            known.failing.take_if(|it| it.last_at < before);
        }
    }

    /// The outages that have lasted for a while, each once.
    pub(super) fn outages(&self, now: Duration) -> Vec<Outage> {
        let mut outages = Vec::new();
        for (target, known) in self.targets().iter_mut() {
            if let Some(failing) = &mut known.failing
                && !failing.reported
                && now.saturating_sub(failing.since) >= REPORT_AFTER
            {
                failing.reported = true;
                outages.push(Outage {
                    target: target.clone(),
                    since: failing.since_time.to_rfc3339(),
                    why: failing.why.clone(),
                    is_held: failing.is_held,
                });
            }
        }
        outages
    }

    /// All targets.
    pub(super) fn views(&self) -> Vec<View> {
        let targets = self.targets();
        let view = |(target, known): (&String, &Target)| View {
            target: target.clone(),
            last_delivered_at: known.last_delivered_at.map(|at| at.to_rfc3339()),
            unreachable_since: known.failing.as_ref().map(|f| f.since_time.to_rfc3339()),
            detail: known.failing.as_ref().map(|f| f.why.clone()),
        };
        targets.iter().map(view).collect()
    }
}

/// An answer in words.
fn why(answer: &Answer) -> String {
    let parts = [
        answer.status.map(|status| status.to_string()),
        answer.rule.clone(),
        answer.detail.clone(),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    parts.join(" ")
}

#[cfg(test)]
mod tests {
    use storybus_sender::answer::Left;

    use super::*;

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

    fn at(seconds: u64) -> Moment {
        Moment {
            elapsed: Duration::from_secs(seconds),
            time: Millis(i64::try_from(seconds).unwrap() * 1000),
        }
    }

    #[test]
    fn an_outage_is_reported_once_and_so_is_its_end() {
        let availability = Availability::new(&["bus".to_owned()]);
        let away = answer(Outcome::NetworkError, About::Moment, Retry::Backoff);
        let yes = answer(Outcome::Accepted, About::Message, Retry::No);
        assert_eq!(availability.answered("bus", &yes, true, at(1)), None);
        assert_eq!(availability.answered("bus", &away, true, at(5)), None);
        assert_eq!(availability.answered("bus", &away, true, at(9)), None);
        assert!(availability.outages(at(14).elapsed).is_empty(), "a short while");
        let lost = availability.outages(at(15).elapsed);
        assert_eq!(lost.len(), 1);
        assert_eq!(
            (lost[0].since.as_str(), lost[0].why.as_str()),
            ("1970-01-01T00:00:05.000Z", "the connection was refused")
        );
        assert!(availability.outages(at(100).elapsed).is_empty(), "once");
        let view = &availability.views()[0];
        assert_eq!(
            (
                view.last_delivered_at.as_deref(),
                view.unreachable_since.as_deref()
            ),
            (Some("1970-01-01T00:00:01.000Z"), Some("1970-01-01T00:00:05.000Z"))
        );
        assert_eq!(
            availability.answered("bus", &yes, true, at(105)),
            Some(Duration::from_secs(100))
        );
        assert_eq!(availability.answered("bus", &yes, true, at(106)), None);
        assert_eq!(availability.views()[0].detail, None);
    }

    #[test]
    fn a_probe_ends_no_outage_that_was_reported_or_that_a_retry_will_test() {
        let away = answer(Outcome::Refused, About::Moment, Retry::Backoff);
        for (is_retried, probed_at, goes_on) in [(true, 1, true), (false, 20, true), (false, 1, false)] {
            let availability = Availability::new(&[]);
            availability.answered("acme", &away, is_retried, at(0));
            availability.probed("acme", Some(&away), at(0));
            availability.outages(at(probed_at).elapsed);
            availability.probed("acme", None, at(probed_at));
            assert_eq!(
                !availability.failing().is_empty(),
                goes_on,
                "{is_retried} {probed_at}"
            );
        }
    }

    #[test]
    fn a_hold_after_an_outage_is_reported_once_more() {
        let availability = Availability::new(&[]);
        let away = answer(Outcome::NetworkError, About::Moment, Retry::Backoff);
        let held = Answer {
            status: Some(503),
            rule: Some(storybus_protocol::rule::BUS_HELD.to_owned()),
            ..away.clone()
        };
        let reports = |answer, seconds| {
            availability.answered("bus", answer, true, at(seconds));
            let outages = availability.outages(at(seconds + 10).elapsed);
            Vec::from_iter(outages.iter().map(|it| it.is_held))
        };
        assert_eq!(reports(&away, 0), [false]);
        assert_eq!(reports(&held, 20), [true]);
        assert!(reports(&held, 40).is_empty());
        let detail = availability.views()[0].detail.clone().unwrap();
        assert!(detail.starts_with("503 bus.held"), "{detail}");
    }

    #[test]
    fn a_target_that_refuses_can_be_reached() {
        for no in [
            answer(Outcome::Refused, About::Message, Retry::No),
            answer(Outcome::Refused, About::Moment, Retry::No),
            answer(Outcome::TokenError, About::Sender, Retry::No),
        ] {
            let availability = Availability::new(&[]);
            let away = answer(Outcome::NetworkError, About::Moment, Retry::Backoff);
            availability.answered("bus", &away, true, at(0));
            availability.answered("bus", &no, true, at(5));
            availability.answered("bus", &away, true, at(9));
            assert!(availability.outages(at(15).elapsed).is_empty(), "{no:?}");
            assert_eq!(availability.outages(at(19).elapsed).len(), 1, "{no:?}");
        }
    }
}
