//! Prints the bus's findings about a consumer: each cause as a sentence, and each next step as a link.

use storybus_protocol::finding::{Finding, FindingCause as Cause, NextStep, Severity};
use storybus_protocol::health::{Health, Problem};
use storybus_protocol::push::LastAnswer;
use storybus_protocol::rights::Action;

use crate::chart::Chart;
use crate::link::Link;
use crate::text;
use crate::visit::Visit;

/// One finding, or the statement that there is none.
pub(super) struct Note {
    pub(super) label: &'static str,
    pub(super) class: &'static str,
    pub(super) sentence: String,
    /// The next steps that the person may take, with their buttons.
    pub(super) buttons: Vec<(&'static str, Link)>,
    pub(super) advice: String,
    /// Whether the first button is for the first step.
    pub(super) starts_with_button: bool,
}

pub(super) struct Diagnosis {
    pub(super) health: Health,
    /// At least one, in the order of the findings.
    pub(super) notes: Vec<Note>,
    pub(super) chart: Chart,
}

/// The class of a badge or a note.
pub(super) fn class(severity: Severity) -> &'static str {
    match severity {
        Severity::Critical | Severity::Error => "bad",
        Severity::Warning | Severity::Intended => "warn",
        Severity::Notice => "info",
    }
}

impl Diagnosis {
    pub(super) fn of(v: &Visit, health: Health) -> Self {
        let mut notes = Vec::from_iter(health.findings.iter().map(|finding| note(v, &health, finding)));
        if notes.is_empty() {
            notes.push(fine(v, &health));
        }
        Self {
            chart: Chart::of(v, &health),
            notes,
            health,
        }
    }

    /// That of its most urgent finding.
    pub(super) fn severity(&self) -> Severity {
        self.health
            .findings
            .iter()
            .map(|finding| finding.severity)
            .min()
            .unwrap_or(Severity::Notice)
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

fn link(health: &Health, page: &str) -> Link {
    Link::to(page).with("w", &health.tenant).id(&health.client_id)
}

fn fine(v: &Visit, health: &Health) -> Note {
    let name = &health.name;
    let is_held = v.is_held(health.tenant.as_str());
    let sentence = match (&health.push, health.last_receive_at) {
        _ if is_held => format!("{name} gets nothing until an admin resumes the restored bus."),
        (Some(push), _) if push.failures > 0 => {
            format!("The last push to {name} failed. No message has waited for a minute.")
        }
        (Some(_), _) => format!("The bus pushes to the endpoint of {name}."),
        (None, Some(at)) => format!("{name} last asked for messages at {}.", v.zone.short(at, v.now)),
        (None, None) => format!("{name} has not asked the bus for messages yet."),
    };
    Note {
        label: if is_held { Cause::BusHeld.label() } else { "Fine" },
        class: if is_held { "warn" } else { "good" },
        sentence,
        buttons: Vec::new(),
        advice: String::new(),
        starts_with_button: false,
    }
}

fn note(v: &Visit, health: &Health, finding: &Finding) -> Note {
    let buttons = Vec::from_iter(
        finding
            .next
            .iter()
            .map(|step| button(v, health, &finding.cause, *step)),
    );
    Note {
        label: finding.cause.label(),
        class: class(finding.severity),
        sentence: sentence(v, health, finding),
        starts_with_button: buttons.first().is_some_and(Option::is_some),
        buttons: buttons.into_iter().flatten().collect(),
        advice: Vec::from_iter(finding.next.iter().filter_map(|step| step.advice())).join(" "),
    }
}

/// `None` for a step that has no page, or that the person may not take.
fn button(v: &Visit, health: &Health, cause: &Cause, step: NextStep) -> Option<(&'static str, Link)> {
    let may = |action| v.principal.may(action, health.tenant.as_str());
    let (may_operate, is_admin) = (may(Action::ControlQueue), may(Action::ManageWorkspace));
    let to = |page| link(health, page);
    Some(match step {
        NextStep::Enable if is_admin => ("Enable", to("enable")),
        NextStep::CreateSecret if is_admin => ("Create a secret", to("consumer-secret-new")),
        NextStep::Resume | NextStep::ResumePushes if may_operate => ("Resume", to("resume")),
        NextStep::SendWaiting if may_operate => ("Send all waiting messages now", to("push-retry-all")),
        NextStep::Replay if may_operate => ("Replay", to("replay")),
        NextStep::ShowMessage { message_id } => ("Open the message", to("message").id(message_id)),
        NextStep::GiveUp { message_id } if may_operate => (
            "Move to the dead letters",
            to("dead-letter").with("m", message_id),
        ),
        NextStep::ReplayTakedowns if may_operate => {
            let Cause::TakedownMissing { stories, .. } = cause else {
                return None;
            };
            let ids = Vec::from_iter(stories.iter().map(|it| it.story_id.as_str())).join("\n");
            (
                "Replay the takedowns",
                to("replay").with("latest", "yes").with("story_ids", ids),
            )
        }
        NextStep::DismissTakedowns if may_operate => ("Dismiss", to("dismiss-takedowns")),
        NextStep::ShowAttempts => ("Show the attempts", to("push-attempts")),
        NextStep::ListDeadLetters => ("Open dead letters", to("dead-letters")),
        _ => return None,
    })
}

fn sentence(v: &Visit, health: &Health, finding: &Finding) -> String {
    let Health { name, queue, .. } = health;
    let time = |at| v.zone.short(at, v.now);
    let stalled = |why: &str, last: &Option<LastAnswer>| match last {
        Some(last) => format!("is behind: {why} (last failure: {last})"),
        None => format!("is behind: {why}"),
    };
    let cause = match &finding.cause {
        Cause::Disabled => "is disabled".to_owned(),
        Cause::Paused {
            by: Some(by),
            since: Some(at),
        } => format!("was paused by {by} at {}", time(*at)),
        Cause::Paused { .. } => "is paused".to_owned(),
        Cause::NoSecret => "has no secret and cannot log in".to_owned(),
        Cause::NotReading { since: Some(at) } => format!("has not received since {}", time(*at)),
        Cause::NotReading { since: None } => "is not receiving".to_owned(),
        Cause::Behind {
            failing,
            last_failure,
            ..
        } => match (failing, last_failure) {
            (Some(failing), _) => {
                let attempts = text::count(failing.attempts, "attempt");
                stalled(&format!("its oldest message has had {attempts}"), last_failure)
            }
            (None, Some(last)) => format!("is behind (last failure: {last})"),
            (None, None) => "is behind".to_owned(),
        },
        Cause::CatchingUp => "is catching up".to_owned(),
        Cause::BusHeld => "gets nothing until an admin resumes the restored bus".to_owned(),
        Cause::WaitsForDemo => "belongs to the demo, which has ended".to_owned(),
        Cause::NothingSucceeds {
            failing: Some(failing),
        } => {
            let times = text::count(failing.attempts, "time");
            format!("receives messages, and nothing succeeds. It has received the oldest {times}")
        }
        Cause::NothingSucceeds { failing: None } => "receives messages, and nothing succeeds".to_owned(),
        Cause::MessageFails { failing } if failing.attempts <= 1 => {
            "has held one message for too long without acknowledging it".to_owned()
        }
        Cause::MessageFails { failing } => {
            let times = text::count(failing.attempts, "time");
            format!("has received one message {times} without acknowledging it")
        }
        Cause::EndpointGone => "has an endpoint that answered 410 Gone".to_owned(),
        Cause::PushesSwitchedOff => stalled("the bus was started without pushes", &None),
        Cause::EndpointAskedToWait { until } => {
            let until = until.map(|at| format!(" until {}", time(at))).unwrap_or_default();
            stalled(&format!("its endpoint has asked the bus to wait{until}"), &None)
        }
        Cause::EndpointDown { last_failure } | Cause::EndpointFails { last_failure, .. }
            if let Some(why) = finding.cause.why_nothing_is_sent() =>
        {
            stalled(why, last_failure)
        }
        Cause::EndpointDown { last_failure } => stalled("its endpoint takes no message at all", last_failure),
        Cause::EndpointFails {
            failing,
            last_failure,
        } => stalled(Cause::why_pushes_fail(failing.as_ref()), last_failure),
        Cause::DeadLetters => {
            return format!(
                "{name} could not process {}{}.",
                queue.dead_letter_bound(),
                text::count(queue.dead_lettered, "message")
            );
        }
        Cause::TakedownMissing { .. } => return format!("{name} {}.", finding.summary),
        Cause::DeadLettersExpired => {
            return format!(
                "{} of {name} expired.",
                text::count(queue.expired_dead_letters.unwrap_or_default(), "dead letter")
            );
        }
        _ => return format!("{name}: {}.", finding.summary),
    };
    let mut sentence = match (queue.visible, queue.in_flight) {
        (0, 0) => format!("{name} {cause}; no message waits"),
        (0, in_flight) => format!("{name} {cause}; {} in flight", text::count(in_flight, "message")),
        (1, _) => format!("{name} {cause}; 1 message waits"),
        (waiting, _) => format!("{name} {cause}; {} messages wait", text::number(waiting)),
    };
    if queue.visible > 0 && queue.in_flight > 0 {
        sentence += &format!(", with {} more in flight", text::number(queue.in_flight));
    }
    sentence.push('.');
    if let Cause::Behind {
        counts: Some(counts), ..
    } = finding.cause
    {
        sentence += &format!(" {}.", text::capitalised(&counts.to_string()));
    }
    if let Some(trend) = finding.trend {
        sentence += &format!(" Its queue {trend}.");
    }
    let limit = health.push.as_ref().and_then(|push| push.concurrency_limit);
    if let Some(limit) = limit.filter(|_| finding.cause.problem() == Some(Problem::PushStalled)) {
        sentence += &format!(" Its pushes at a time are {limit}.");
    }
    sentence
}
