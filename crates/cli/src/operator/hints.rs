//! A consumer's problems in words, each with the next step, for `status` and `queue`.

use storybus_protocol::admin::Queue;
use storybus_protocol::health::{FailurePattern, Health, Problem};
use storybus_protocol::rule;

use super::api::Api;
use super::failing::{self, READ_THE_LOG};
use super::queue_access::QueueAccess;
use crate::exit::Failure;
use crate::output;

/// Why a consumer needs attention, and the command to run next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Hint {
    /// The kind of hint, for programs.
    pub(super) code: &'static str,
    pub(super) why: String,
    pub(super) command: Option<String>,
    pub(super) purpose: &'static str,
    /// What to do besides the command.
    pub(super) advice: Option<&'static str>,
}

/// The problems that the bus sees in a consumer, the most urgent first.
pub(super) fn hints(
    api: &Api,
    access: &QueueAccess<'_>,
    queue: &Queue,
    carried: &str,
) -> Result<Vec<Hint>, Failure> {
    let Some(health) = api.optional(access.health(), &[rule::CONSUMER_NOT_FOUND])? else {
        // It was just deleted.
        return Ok(Vec::new());
    };
    let known = (health.problems.iter()).map(|problem| hint(*problem, queue, &health, access, carried));
    let newer = health.unknown_problems().into_iter().map(|name| Hint {
        code: "unknown",
        why: format!("{name}: the bus is newer than this program, which does not know this problem"),
        command: None,
        purpose: "Upgrade this program, or open the console",
        advice: None,
    });
    let mut hints: Vec<_> = known.chain(newer).collect();
    if let Some(count) = queue.expired_dead_letters {
        hints.push(Hint {
            code: "dead_letters_expired",
            why: format!("{} expired", output::count(count, "dead letter", "dead letters")),
            command: None,
            purpose: "Replay the messages while the archive has them, and then the latest snapshots",
            advice: None,
        });
    }
    if queue.holds_archive {
        hints.push(Hint {
            code: "holds_archive",
            why: "its messages keep the archive above --archive-bytes".to_owned(),
            command: None,
            purpose: "Start its client, or purge its queue and its dead letters",
            advice: None,
        });
    }
    Ok(hints)
}

fn hint(problem: Problem, queue: &Queue, health: &Health, access: &QueueAccess<'_>, carried: &str) -> Hint {
    let id = access.id();
    let is_own = matches!(access, QueueAccess::Own(..));
    let oldest = (queue.oldest_age_seconds)
        .map(|age| format!("oldest {}: ", output::span(age)))
        .unwrap_or_default();
    let now = output::times::now();
    let (push, diagnosis) = (
        health.push.as_ref(),
        health.diagnosis(problem, now).to_lowercase(),
    );
    let limit = push.and_then(|push| push.concurrency_limit);
    let failing = health.failing.as_ref();
    let (code, mut why, command, purpose) = match problem {
        Problem::Disabled => (
            "disabled",
            "disabled".to_owned(),
            Some(format!("consumers update {id} --enable")),
            "restore its access",
        ),
        Problem::Paused => (
            "paused",
            "paused".to_owned(),
            Some(format!("consumers update {id} --unpause")),
            "deliver messages again",
        ),
        Problem::NoSecret => (
            "no_secret",
            "no valid secret: it cannot log in".to_owned(),
            Some(format!("secrets create {id}")),
            "create a secret, and configure its client with it",
        ),
        Problem::NotReading if health.behind || health.is_running(now) => (
            "not_reading",
            format!(
                "{diagnosis}, {oldest}slow, or has just stopped; more concurrency or more instances help"
            ),
            None,
            "Check that its client still runs, and does not hang. If it works, raise its concurrency, or start more instances",
        ),
        Problem::NotReading => (
            "not_reading",
            format!("{diagnosis}, {oldest}not reading"),
            None,
            "Check that its client is running: it has to poll the bus",
        ),
        Problem::NotAcknowledging => {
            let named = failing.map(|it| it.message_id);
            let mut why = format!("{diagnosis}, {oldest}receives and does not acknowledge");
            if let Some(message) = named.filter(|_| is_own) {
                why += &format!(" the message {message}");
            }
            why += match failing.map(|it| it.pattern) {
                Some(FailurePattern::AmongSuccesses) => "; one message keeps failing while others succeed",
                Some(FailurePattern::NothingSucceeds) => "; nothing succeeds, so read its log",
                Some(FailurePattern::Held) => "; its handler has had one message for long",
                Some(FailurePattern::AwaitsRetry) => "; others have succeeded lately",
                _ => "",
            };
            let (command, purpose) = match named {
                Some(message)
                    if is_own && failing.is_some_and(|it| it.pattern == FailurePattern::AmongSuccesses) =>
                {
                    (Some(format!("message dead-letter {message}")), failing::GIVE_UP)
                }
                _ if is_own => (None, failing.map_or(READ_THE_LOG, |it| it.pattern.advice())),
                Some(message) => (
                    Some(format!("message show {message}")),
                    "show the message that holds back its story",
                ),
                None => (
                    Some(format!("consumers show {id}")),
                    "show its visibility timeout and its limit of receives",
                ),
            };
            ("not_acknowledging", why, command, purpose)
        }
        Problem::PushGone => (
            "push_gone",
            "its endpoint answered 410 Gone".to_owned(),
            Some(format!("consumers update {id} --unpause")),
            "push again, once the endpoint is back",
        ),
        Problem::PushStalled => (
            "push_stalled",
            format!(
                "{diagnosis}, {oldest}{}{}",
                health.why_pushes_wait(),
                match limit {
                    Some(limit) => format!(" (push_concurrency is {limit})"),
                    None if health.is_endpoint_slow() =>
                        "; more --push-concurrency helps, if the endpoint can take it".to_owned(),
                    None => String::new(),
                }
            ),
            (!push.is_some_and(|push| push.switched_off)).then(|| format!("push attempts {id}")),
            match push.is_some_and(|push| push.switched_off) {
                true => "If this is the live bus, start it with pushes",
                false => "show what the endpoint has answered",
            },
        ),
        Problem::DeadLetters => (
            "dead_letters",
            queue.dead_letter_bound().to_owned()
                + &output::count(queue.dead_lettered, "dead letter", "dead letters"),
            Some(format!("dead-letters list {id}")),
            "list them with their causes",
        ),
    };
    let lags = matches!(
        problem,
        Problem::NotReading | Problem::NotAcknowledging | Problem::PushStalled
    );
    if let Some(trend) = health.trend(now).filter(|_| lags) {
        why += &format!("; its queue {trend}");
    }
    // The command for a message that is to blame has its own condition.
    let is_about_failures = matches!(problem, Problem::NotAcknowledging | Problem::PushStalled);
    let pattern = failing
        .map(|it| it.pattern)
        .filter(|it| is_about_failures && *it != FailurePattern::AmongSuccesses);
    let advice = pattern.map(FailurePattern::advice);
    // A consumer cannot run the commands that read or change its settings.
    let is_for_operators =
        |command: &String| command.starts_with("consumers ") || command.starts_with("secrets ");
    let (command, purpose) = match is_own && command.as_ref().is_some_and(is_for_operators) {
        true => (None, "Ask an operator of the bus"),
        false => (command, purpose),
    };
    Hint {
        code,
        why,
        command: command.map(|c| format!("storybus {c}{carried}")),
        purpose,
        advice: advice.filter(|advice| *advice != purpose),
    }
}
