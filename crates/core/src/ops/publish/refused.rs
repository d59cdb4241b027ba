//! The activity's entry for a refused publish.

use storybus_json::Value;
use storybus_protocol::Violation;
use storybus_protocol::admin::RulePath;

use crate::domain::activity::{MAX_PATHS, MAX_RULES, MAX_SENTENCE, MAX_TEXT, RefusedPublish};
use crate::domain::refusal::Refusal;
use crate::domain::time::Millis;
use crate::ops::Caller;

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
        message: violation.message.chars().take(MAX_SENTENCE).collect(),
        path: (violation.path.as_ref()).map(|path| path.chars().take(MAX_TEXT).collect()),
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
    }
}
