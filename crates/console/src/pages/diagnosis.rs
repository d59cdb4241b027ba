//! A consumer's health in words, with the next step.

use storybus_core::domain::connection::Connection;
use storybus_core::examples::{DEMO_CONSUMERS, DEMO_WORKSPACE};
use storybus_protocol::health::{FailurePattern, Health, Problem};

use crate::chart::Chart;
use crate::link::Link;
use crate::text;
use crate::visit::Visit;

pub(super) const READS_DESPITE_PAUSE: &str = "A pause does not hold its AWS role, which reads the queue directly. Stop that reader, or let an admin disable the consumer.";

/// The rank of a consumer that an operator has paused or disabled.
pub(super) const DELIBERATE: u8 = 3;

/// One problem, or the statement that there is none.
pub(super) struct Finding {
    pub(super) label: &'static str,
    pub(super) class: &'static str,
    pub(super) sentence: String,
    pub(super) advice: &'static str,
    /// The button for the next step, if the person may take it.
    pub(super) step: Option<(&'static str, Link)>,
}

pub(super) struct Diagnosis {
    pub(super) health: Health,
    /// At least one, the most urgent first.
    pub(super) findings: Vec<Finding>,
    pub(super) chart: Chart,
}

impl Diagnosis {
    /// Only a paused consumer needs its `client`.
    pub(super) fn of(v: &Visit, health: Health, client: Option<&Connection>) -> Self {
        let mut findings: Vec<_> = health
            .problems
            .iter()
            .map(|problem| finding(v, &health, *problem, client))
            .collect();
        findings.extend(health.queue.expired_dead_letters.map(|count| Finding {
            label: "Dead letters expired",
            class: "bad",
            sentence: format!(
                "{} of {} expired.",
                text::count(count, "dead letter"),
                health.name
            ),
            advice: "Dead letters are kept for 14 days. Replay the messages while the archive has them.",
            step: v.may_operate().then(|| ("Replay", link(&health, "replay"))),
        }));
        if findings.is_empty() {
            let sentence = match health.last_receive_at {
                _ if health.push.as_ref().is_some_and(|push| push.failures > 0) => {
                    format!(
                        "The last push to {} failed. No message has waited for a minute.",
                        health.name
                    )
                }
                _ if health.push.is_some() => format!("The bus pushes to the endpoint of {}.", health.name),
                Some(at) => format!(
                    "{} last asked for messages at {}.",
                    health.name,
                    v.zone.short(at, v.now)
                ),
                None => format!("{} has not asked the bus for messages yet.", health.name),
            };
            findings.push(Finding {
                label: "Fine",
                class: "good",
                sentence,
                advice: "",
                step: None,
            });
        }
        Self {
            chart: Chart::of(v, &health),
            findings,
            health,
        }
    }

    /// Its place among the consumers with problems: an outage first, and what an operator has chosen last.
    pub(super) fn rank(&self) -> u8 {
        let rank = |problem: &Problem| match problem {
            Problem::NotReading | Problem::PushStalled
                if matches!(self.findings[0].class, "warn" | "info") =>
            {
                2
            }
            Problem::DeadLetters => 1,
            Problem::Paused | Problem::Disabled => DELIBERATE,
            _ => 0,
        };
        // A consumer that is switched off needs no secret.
        let is_off = self
            .health
            .problems
            .iter()
            .any(|problem| rank(problem) == DELIBERATE);
        let expired = self
            .health
            .queue
            .expired_dead_letters
            .map(|_| &Problem::DeadLetters);
        let ranks = self.health.problems.iter().chain(expired).map(rank);
        ranks.filter(|rank| !is_off || *rank > 0).min().unwrap_or(u8::MAX)
    }

    pub(super) fn link(&self, page: &str) -> Link {
        link(&self.health, page)
    }

    pub(super) fn oldest(&self) -> String {
        self.health
            .queue
            .oldest_age_seconds
            .as_ref()
            .map_or_else(|| "–".to_owned(), text::span)
    }
}

/// What to do about the messages of a consumer of the demo.
pub(super) const DEMO_ADVICE: &str = "The demo's consumers read only while it runs. The command “storybus demo --receive” lets them take what waits.";

pub(super) fn is_demo_consumer(v: &Visit, workspace: &str, name: &str) -> bool {
    v.workspace_name(workspace) == DEMO_WORKSPACE && DEMO_CONSUMERS.contains(&name)
}

/// Whether the consumer's role reads SQS, where the bus cannot hold messages back.
pub(super) fn reads_despite_pause(v: &Visit, client: &Connection) -> bool {
    client.has_direct_reader() && v.bus.ports().capabilities.role_arn_prefix.is_some()
}

fn link(health: &Health, page: &str) -> Link {
    Link::to(page).with("w", &health.tenant).id(&health.client_id)
}

fn finding(v: &Visit, health: &Health, problem: Problem, client: Option<&Connection>) -> Finding {
    let Health { name, queue, .. } = health;
    let waiting = match queue.visible + queue.in_flight {
        0 => "no message waits".to_owned(),
        1 => "1 message waits".to_owned(),
        n => format!("{} messages wait", text::number(n)),
    };
    let step = |allowed: bool, label, page| allowed.then(|| (label, link(health, page)));
    let time = |at| v.zone.short(at, v.now);
    let failing = health.failing.as_ref();
    let open_failing = failing.map(|it| ("Open the message", link(health, "message").id(it.message_id)));
    if problem == Problem::NotReading && is_demo_consumer(v, health.tenant.as_str(), name) {
        return Finding {
            label: "Waits for the demo",
            class: "info",
            sentence: format!("{name} belongs to the demo, which has ended; {waiting}."),
            advice: DEMO_ADVICE,
            step: None,
        };
    }
    let label = health.diagnosis(problem, v.now);
    let (class, cause, advice, step) = match problem {
        Problem::Disabled => (
            "bad",
            "is disabled".to_owned(),
            "It cannot log in or receive until an admin enables it.",
            step(v.is_admin(), "Enable", "consumer-form"),
        ),
        Problem::Paused => (
            "warn",
            match client.and_then(Connection::pause) {
                Some(pause) => format!("was paused by {} at {}", pause.by, time(pause.at)),
                None => "is paused".to_owned(),
            },
            match client.is_some_and(|client| reads_despite_pause(v, client)) {
                true => READS_DESPITE_PAUSE,
                false => "It gets no messages until an operator resumes it.",
            },
            step(v.may_operate(), "Resume", "resume"),
        ),
        Problem::NoSecret => (
            "bad",
            "has no secret and cannot log in".to_owned(),
            "Create a secret, and configure the consumer's program with it.",
            step(v.is_admin(), "Create a secret", "consumer-secret-new"),
        ),
        Problem::NotReading if health.behind => (
            "warn",
            "is slow or has stopped".to_owned(),
            "Check that its program runs, and does not hang. If it works, raise its concurrency, or start more instances.",
            None,
        ),
        Problem::NotReading if health.is_running(v.now) => (
            "warn",
            "is slow or has just stopped".to_owned(),
            "It called the bus within the last two minutes. If its program still works, raise its concurrency, or start more instances.",
            None,
        ),
        Problem::NotReading => (
            "bad",
            health.last_receive_at.map_or_else(
                || "is not receiving".to_owned(),
                |at| format!("has not received since {}", time(at)),
            ),
            "Check that the consumer's program runs and can reach the bus. Messages wait for 14 days.",
            None,
        ),
        Problem::NotAcknowledging => match failing {
            Some(message) => (
                "bad",
                format!(
                    "has received one message {} without acknowledging it",
                    text::count(message.attempts, "time")
                ),
                message.pattern.advice(),
                open_failing,
            ),
            None => (
                "bad",
                health.last_acknowledge_at.map_or_else(
                    || "receives but does not acknowledge".to_owned(),
                    |at| format!("receives but has not acknowledged since {}", time(at)),
                ),
                "Look in the consumer's log. It may need a longer visibility timeout.",
                None,
            ),
        },
        Problem::PushGone => (
            "bad",
            "has an endpoint that answered 410 Gone".to_owned(),
            "The bus sends nothing until you resume the consumer or change its endpoint.",
            step(v.may_operate(), "Resume", "resume"),
        ),
        Problem::PushStalled if health.is_endpoint_slow() => (
            "warn",
            format!("is behind: {}", health.why_pushes_wait()),
            "Raise its push concurrency if the endpoint can take more requests at a time, or make the endpoint faster.",
            step(true, "Show the attempts", "push-attempts"),
        ),
        Problem::PushStalled => {
            let mut cause = format!("is behind: {}", health.why_pushes_wait());
            if let Some(last) = health.push.as_ref().and_then(|push| push.last_failure.as_ref()) {
                cause += &format!(" (last failure: {last})");
            }
            let pattern = failing.map(|it| it.pattern);
            let advice = pattern.map_or(
                "Messages wait for 14 days. The attempts show what the endpoint answers.",
                FailurePattern::advice,
            );
            let blamed = open_failing.filter(|_| pattern == Some(FailurePattern::AmongSuccesses));
            (
                "bad",
                cause,
                advice,
                blamed.or(step(true, "Show the attempts", "push-attempts")),
            )
        }
        Problem::DeadLetters => {
            return Finding {
                label,
                class: "bad",
                sentence: format!(
                    "{name} could not process {}{}.",
                    queue.dead_letter_bound(),
                    text::count(queue.dead_lettered, "message")
                ),
                advice: "Read the reason, fix the cause, then redrive.",
                step: step(true, "Open dead letters", "dead-letters"),
            };
        }
    };
    let mut sentence = format!("{name} {cause}; {waiting}.");
    let lags = matches!(
        problem,
        Problem::NotReading | Problem::NotAcknowledging | Problem::PushStalled
    );
    if let Some(trend) = health.trend(v.now).filter(|_| lags) {
        sentence.push_str(&format!(" Its queue {trend}."));
    }
    if let Some(limit) = health.push.as_ref().and_then(|push| push.concurrency_limit)
        && problem == Problem::PushStalled
    {
        sentence.push_str(&format!(" Its pushes at a time are {limit}."));
    }
    Finding {
        label,
        class,
        sentence,
        advice,
        step,
    }
}
