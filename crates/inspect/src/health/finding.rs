//! What follows from each cause: its severity, its next steps, and its summary.

use storybus_protocol::admin::{MissingReason, Queue, RefusedSnapshot};
use storybus_protocol::finding::{
    Finding, FindingCause as Cause, NextStep as Step, QueueTrend, Severity, Subject,
};
use storybus_protocol::health::{FailingMessage, FailurePattern};
use storybus_protocol::push::ConcurrencyLimit;
use storybus_protocol::words::{count, span};

/// The most characters of a story's id in a summary.
const MAX_NAMED_ID: usize = 100;

/// The facts besides its cause that shape the summary and the steps of a consumer's finding.
pub(super) struct ConsumerFacts<'a> {
    pub(super) queue: &'a Queue,
    pub(super) concurrency_limit: Option<ConcurrencyLimit>,
    /// Whether each of the last minutes had successes, so that more concurrency would help.
    pub(super) works_steadily: bool,
}

pub(super) fn finding(
    subject: Subject,
    cause: Cause,
    trend: Option<QueueTrend>,
    facts: Option<&ConsumerFacts<'_>>,
) -> Finding {
    let mut summary = summary(&cause, facts);
    if let Some(trend) = trend {
        summary += &format!("; its queue {trend}");
    }
    Finding {
        subject,
        severity: severity(&cause),
        next: next_steps(&cause, facts),
        cause,
        summary,
        trend,
    }
}

fn severity(cause: &Cause) -> Severity {
    match cause {
        Cause::CatchingUp => Severity::Notice,
        Cause::Disabled | Cause::Paused { .. } => Severity::Intended,
        Cause::Behind { failing: None, .. }
        | Cause::BusHeld
        | Cause::WaitsForDemo
        | Cause::EndpointAskedToWait { .. }
        | Cause::HoldsArchive
        | Cause::NoticesFail { .. }
        | Cause::Silent { .. } => Severity::Warning,
        Cause::DeadLetters | Cause::DeadLettersExpired => Severity::Error,
        _ => Severity::Critical,
    }
}

/// The steps for a backlog without a cause. None of them can do harm.
fn steps_when_behind(failing: Option<&FailingMessage>, is_pushed: bool, works_steadily: bool) -> Vec<Step> {
    let mut steps = Vec::from_iter(is_pushed.then_some(Step::ShowAttempts));
    if let Some(&FailingMessage { message_id, .. }) = failing {
        steps.extend([Step::ShowMessage { message_id }, Step::AwaitRetry]);
    }
    match (works_steadily, is_pushed) {
        (true, true) => steps.push(Step::RaisePushConcurrency),
        (true, false) => steps.push(Step::AddCapacity),
        (false, false) if failing.is_none() => steps.extend([Step::CheckProgram, Step::CheckVisibility]),
        (false, _) => {}
    }
    steps
}

fn next_steps(cause: &Cause, facts: Option<&ConsumerFacts<'_>>) -> Vec<Step> {
    match cause {
        _ if cause.why_nothing_is_sent().is_some() => vec![Step::ShowAttempts],
        Cause::Disabled => vec![Step::Enable],
        Cause::Paused { .. } => vec![Step::Resume],
        Cause::NoSecret => vec![Step::CreateSecret],
        Cause::NotReading { .. } => vec![Step::CheckProgram],
        Cause::Behind { failing, pushed, .. } => steps_when_behind(
            failing.as_ref(),
            *pushed,
            facts.is_some_and(|it| it.works_steadily),
        ),
        Cause::CatchingUp | Cause::Unknown => Vec::new(),
        Cause::WaitsForDemo => vec![Step::RunDemo],
        // In an outage the oldest message is only one of many.
        Cause::NothingSucceeds {
            failing: Some(FailingMessage { message_id, .. }),
        } => vec![
            Step::ReadLog,
            Step::ShowMessage {
                message_id: *message_id,
            },
        ],
        Cause::NothingSucceeds { failing: None } => {
            match facts.is_some_and(|it| it.queue.dead_lettered > 0) {
                true => vec![Step::ListDeadLetters, Step::ReadLog],
                false => vec![Step::ReadLog],
            }
        }
        Cause::MessageFails { failing } => {
            let message_id = failing.message_id;
            vec![Step::ShowMessage { message_id }, failing.next_step()]
        }
        Cause::DeadLetters => vec![Step::ListDeadLetters],
        Cause::EndpointGone => vec![Step::ResumePushes],
        Cause::PushesSwitchedOff => vec![Step::StartWithPushes],
        Cause::EndpointAskedToWait { .. } => vec![Step::ShowAttempts, Step::SendWaiting],
        Cause::EndpointDown { .. } | Cause::EndpointFails { failing: None, .. } => {
            vec![Step::ShowAttempts, Step::ReadLog]
        }
        Cause::EndpointFails {
            failing: Some(failing),
            ..
        } => match failing.next_step() {
            give_up @ Step::GiveUp { message_id } => {
                vec![Step::ShowAttempts, Step::ShowMessage { message_id }, give_up]
            }
            other => vec![Step::ShowAttempts, other],
        },
        Cause::TakedownMissing { stories, .. } => {
            match stories.iter().all(|it| it.reason == MissingReason::Waiting) {
                true => vec![Step::AwaitTakedowns, Step::DismissTakedowns],
                false => vec![Step::ReplayTakedowns, Step::DismissTakedowns],
            }
        }
        Cause::DeadLettersExpired => vec![Step::Replay],
        Cause::HoldsArchive => vec![Step::EmptyQueue],
        Cause::Refused { .. } | Cause::Silent { .. } => vec![Step::ShowActivity],
        Cause::KillRefused { .. } | Cause::InterruptedAndRefused { .. } => vec![Step::ShowStory],
        Cause::RestoreOpen | Cause::BusHeld => vec![Step::ShowRestore],
        Cause::CertificateExpiring { .. } => vec![Step::RenewCertificate],
        Cause::BackupOverdue { .. } => vec![Step::TakeBackup],
        Cause::NoticesFail { .. } => vec![Step::CheckNoticeUrl],
    }
}

fn summary(cause: &Cause, facts: Option<&ConsumerFacts<'_>>) -> String {
    let queue = facts.map(|facts| facts.queue);
    let limit = facts.and_then(|facts| facts.concurrency_limit);
    let backlog = |why: &str| {
        let oldest = queue
            .and_then(|queue| queue.oldest_age_seconds)
            .map(|age| format!("oldest {}: ", span(age)));
        let limit = limit.map(|limit| format!(" (push_concurrency is {limit})"));
        format!(
            "{}, {}{why}{}",
            cause.label().to_lowercase(),
            oldest.unwrap_or_default(),
            limit.unwrap_or_default()
        )
    };
    let letters = |number: Option<u64>| count(number.unwrap_or_default(), "dead letter", "dead letters");
    let refused = |refused: &RefusedSnapshot, state: &str| {
        let what = refused.ending_in_words().unwrap_or("newest snapshot");
        format!("its {what} was refused by {}, and {state}", refused.rule)
    };
    match cause {
        _ if let Some(why) = cause.why_nothing_is_sent() => backlog(why),
        Cause::Disabled => "disabled".to_owned(),
        Cause::Paused { .. } => "paused".to_owned(),
        Cause::NoSecret => "no valid secret: it cannot log in".to_owned(),
        Cause::NotReading { .. } => backlog("not reading"),
        Cause::Behind { counts, failing, .. } => {
            let counts = counts.map_or_else(|| "its pace is not known yet".to_owned(), |it| it.to_string());
            backlog(&match failing {
                Some(failing) => format!("{counts}; message {} has failed", failing.message_id),
                None => counts,
            })
        }
        Cause::CatchingUp => "catching up".to_owned(),
        Cause::BusHeld => backlog("the bus is held after a restore, until an admin resumes it"),
        Cause::WaitsForDemo => backlog("not reading while the demo does not run"),
        Cause::NothingSucceeds { .. } => backlog("nothing succeeds, so read its log"),
        Cause::MessageFails { failing } => backlog(match failing.pattern {
            FailurePattern::Held => "its handler has had one message for long",
            _ => "one message keeps failing while others succeed",
        }),
        Cause::EndpointGone => "its endpoint answered 410 Gone".to_owned(),
        Cause::PushesSwitchedOff => backlog("the bus was started without pushes"),
        Cause::EndpointAskedToWait { until } => backlog(&format!(
            "its endpoint has asked the bus to wait{}",
            until
                .map(|at| format!(", with a Retry-After until {}", at.to_rfc3339()))
                .unwrap_or_default()
        )),
        Cause::EndpointDown { .. } => backlog("its endpoint takes no message at all"),
        Cause::EndpointFails { failing, .. } => backlog(Cause::why_pushes_fail(failing.as_ref())),
        Cause::DeadLetters => {
            queue.map_or("", Queue::dead_letter_bound).to_owned() + &letters(queue.map(|it| it.dead_lettered))
        }
        Cause::DeadLettersExpired => letters(queue.and_then(|it| it.expired_dead_letters)) + " expired",
        Cause::TakedownMissing { count: all, stories } => {
            let named = stories.iter().map(|it| {
                let id = String::from_iter(it.story_id.chars().take(MAX_NAMED_ID));
                format!("{id} ({})", it.in_words())
            });
            let more = (*all > stories.len() as u64).then(|| "and more".to_owned());
            format!(
                "may still show {} taken down: {}",
                count(*all, "story that was", "stories that were"),
                Vec::from_iter(named.chain(more)).join(", ")
            )
        }
        Cause::HoldsArchive => "its messages keep the archive above --archive-bytes".to_owned(),
        Cause::Refused { refusals } => format!(
            "{} refused since {}, last by {}",
            count(refusals.count, "message", "messages"),
            refusals.first_at.to_rfc3339(),
            refusals.rule
        ),
        Cause::Silent { .. } => "silent for twice its longest pause".to_owned(),
        Cause::KillRefused { refused_snapshot } => refused(refused_snapshot, "it is still live"),
        Cause::InterruptedAndRefused { refused_snapshot } => {
            refused(refused_snapshot, "its last publish was interrupted")
        }
        Cause::RestoreOpen => "it was restored from a backup, and that restore is still open".to_owned(),
        Cause::CertificateExpiring { until } => format!(
            "its TLS certificate is valid only until {}: renew it",
            until.to_rfc3339()
        ),
        Cause::BackupOverdue { last_backup_at } => format!(
            "it has had no backup since {}: look at the job that runs storybus backup",
            last_backup_at.to_rfc3339()
        ),
        Cause::NoticesFail { error } => format!("its notices do not arrive: {error}"),
        Cause::Unknown => String::new(),
    }
}
