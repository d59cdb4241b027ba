//! The pages of `docs/errors`, for programs that explain a rule.

use super::about::SCHEMAS;

/// Pages of a folder by their names.
macro_rules! pages {
    ($folder:literal, $($name:literal),* $(,)?) => {
        &[$(($name, include_str!(concat!("../../../../docs/errors/", $folder, $name, ".md")))),*]
    };
}

/// Each rule's page.
const RULES: &[(&str, &str)] = pages!(
    "",
    "assertion.review_regressed",
    "asset.type_changed",
    "batch.not_attempted",
    "batch.too_large",
    "bus.held",
    "bus.internal_error",
    "bus.publish_failed",
    "bus.restored",
    "bus.unavailable",
    "commit.contention",
    "consumer.limit",
    "consumer.not_found",
    "consumer.not_registered",
    "consumer.push_enabled",
    "consumer.self_service_disabled",
    "consumer.unauthenticated",
    "correlation_id.changed",
    "idempotency_key.mismatch",
    "job.finished",
    "job.limit",
    "job.not_found",
    "message.duplicate_member",
    "message.illegal_character",
    "message.in_flight",
    "message.not_archived",
    "message.not_found",
    "message.not_json",
    "message.superseded",
    "message.too_deep",
    "message.too_large",
    "message_id.reused",
    "message_type.prefixed",
    "message_type.unknown",
    "method.not_allowed",
    "operator.not_found",
    "operator.not_registered",
    "operator.unauthenticated",
    "payload.message_type_mismatch",
    "payload.unvalidated",
    "producer.message_type_not_allowed",
    "producer.not_found",
    "producer.not_registered",
    "producer.system_id_not_allowed",
    "producer.unauthenticated",
    "rate.exceeded",
    "receipt_handle.invalid",
    "request.invalid",
    "request.unsupported",
    "route.not_found",
    "secret.limit",
    "secret.not_found",
    "sequence_number.gap",
    "sequence_number.not_increasing",
    "snapshot.assets_dropped",
    "snapshot.members_missing",
    "som_version.pre_1_0",
    "som_version.unsupported_major",
    "story.erased",
    "story.not_found",
    "story.not_owner",
    "story_type.left_terminal",
    "system_id.taken",
    "tenant.not_empty",
    "tenant.not_found",
    "updated_at.backwards",
    "updated_at.future",
);

/// The page of each keyword of the schemas.
const KEYWORDS: &[(&str, &str)] = pages!(
    "schema/",
    "additionalProperties",
    "anyOf",
    "const",
    "enum",
    "false_schema",
    "format.date-time",
    "format.uuid",
    "maxLength",
    "maximum",
    "minLength",
    "minimum",
    "not",
    "pattern",
    "required",
    "type",
    "uniqueItems",
);

/// A rule's page in Markdown, without the lines before it that are for tools.
#[must_use]
pub fn page(wanted: &str) -> Option<&'static str> {
    let (pages, name) = match wanted.split_once('.') {
        Some((schema, keyword)) if SCHEMAS.contains(&schema) => (KEYWORDS, keyword),
        _ => (RULES, wanted),
    };
    let (_, page) = pages.iter().find(|(known, _)| *known == name)?;
    Some(page.splitn(3, "---\n").nth(2).unwrap_or(page).trim_start())
}
