//! The activity's entry for a refused publish.

use storybus_json::Value;
use storybus_protocol::admin::RulePath;
use storybus_protocol::{StoryType, Violation, rule};

use crate::domain::activity::{MAX_PATHS, MAX_RULES, MAX_SENTENCE, MAX_TEXT, RefusedPublish};
use crate::domain::refusal::Refusal;
use crate::domain::time::Millis;
use crate::ops::Caller;

/// A sentence that may be stored and logged. Only these two have a value of a payload.
fn sentence(violation: &Violation) -> &str {
    match &*violation.rule {
        rule::SEQUENCE_NUMBER_NOT_INCREASING => {
            "the number must be greater than that of the story's last snapshot"
        }
        rule::STORY_TYPE_LEFT_TERMINAL => "the story has ended, and does not come back; begin another story",
        _ => &violation.message,
    }
}

/// The entry; `root` is the message, if it could be read.
pub(super) fn of(caller: &Caller, root: Option<Value<'_>>, refusal: &Refusal, at: Millis) -> RefusedPublish {
    let text = |value: Option<Value<'_>>| {
        value
            .and_then(Value::as_str)
            .map(|text| text.chars().take(MAX_TEXT).collect::<String>())
    };
    let member = |name| root.and_then(|root| root.get(name));
    let within = |name, inner| member(name).and_then(|value| value.get(inner));
    let paths = refusal.violations.iter().filter_map(|violation| {
        Some(RulePath {
            rule: violation.rule.to_string(),
            path: violation.path.as_ref()?.chars().take(MAX_TEXT).collect(),
        })
    });
    let violations = refusal.violations.iter().map(|violation| Violation {
        source: violation.source,
        rule: violation.rule.clone(),
        message: sentence(violation).chars().take(MAX_SENTENCE).collect(),
        path: (violation.path.as_ref()).map(|path| path.chars().take(MAX_TEXT).collect()),
    });
    // A kill that was refused for its letter case is still meant as a kill.
    let story_type = within("payload", "story_type").and_then(Value::as_str);
    let ending = story_type.and_then(|sent| {
        StoryType::ALL
            .into_iter()
            .find(|it| it.name().eq_ignore_ascii_case(sent))
    });
    RefusedPublish {
        violations: violations.take(MAX_PATHS).collect(),
        at,
        workspace: caller.workspace.id.clone(),
        producer: caller.connection.id.clone(),
        kind: refusal.kind,
        rules: refusal.rules().take(MAX_RULES).map(str::to_owned).collect(),
        paths: paths.take(MAX_PATHS).collect(),
        message_id: text(member("message_id")),
        message_type: text(member("message_type")),
        correlation_id: text(member("correlation_id")),
        system_id: text(within("originating_system", "system_id")),
        story_id: text(within("payload", "story_id")),
        is_outdated: refusal.is_outdated,
        ending: ending.filter(|it| it.is_terminal()),
        has_more_violations: refusal.violations.len() > MAX_PATHS,
        folded: 0,
    }
}
