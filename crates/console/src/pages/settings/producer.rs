//! The settings of a producer.

use storybus_core::domain::connection::Producer;
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::{ProducerMembers, RateMembers};

use super::{Facts, aws_role_fact, aws_role_field, joined, notices};
use crate::form::{Edits, Field};
use crate::visit::Visit;

pub(super) fn facts(producer: &Producer) -> Facts {
    let Producer {
        system_ids,
        message_types,
        role_arn,
        rate,
        notices: address,
    } = producer;
    let rate = rate.map(|rate| format!("{} a second, bursts of {}", rate.per_second, rate.burst));
    let mut facts = vec![
        ("System ids", joined(system_ids, "None")),
        ("Message types", joined(message_types, "None")),
        ("Rate limit", joined(rate, "None")),
    ];
    facts.extend(notices::fact(address.as_deref()));
    facts.extend(aws_role_fact(role_arn.as_ref()));
    facts
}

pub(crate) fn fields(v: &Visit, old: Option<&Producer>) -> Vec<Field> {
    let old = old.cloned().unwrap_or_default();
    // A burst of one second shows as empty, so that it follows the rate.
    let own_burst = old.rate.filter(|rate| rate.burst != rate.per_second);
    let mut fields = vec![
        Field::lines("system_ids", "System ids", &old.system_ids)
            .help("The systems that it publishes for, one on each line."),
        Field::lines("message_types", "Message types", &old.message_types)
            .help("One on each line, such as story.context or telling.*. Write * for all. Empty: none."),
        Field::number(
            "per_second",
            "Publishes a second",
            old.rate.map(|rate| rate.per_second),
        )
        .help("Empty: no limit."),
        Field::number("burst", "Largest burst", own_burst.map(|rate| rate.burst))
            .help("Empty: the publishes of one second."),
    ];
    fields.extend(notices::fields(old.notices.as_deref()));
    fields.extend(aws_role_field(
        v,
        "role_arn",
        "AWS role that publishes",
        old.role_arn.as_deref(),
    ));
    fields
}

pub(crate) fn members(edits: &Edits) -> Result<ProducerMembers, Refusal> {
    let (per_second, burst) = (
        edits.present_number("per_second")?,
        edits.present_number("burst")?,
    );
    if per_second.is_none() && burst.is_some() && edits.has("burst") {
        let why = "it is part of a rate limit. Fill in the publishes a second too, or empty this field";
        return Err(Refusal::request_invalid("/burst", why));
    }
    let rate = per_second.map(|per_second| RateMembers::new(per_second, burst.unwrap_or(per_second)));
    Ok(ProducerMembers {
        name: edits.text("name"),
        system_ids: edits.list("system_ids"),
        message_types: edits.list("message_types"),
        role_arn: edits.optional("role_arn"),
        rate: (edits.has("per_second") || edits.has("burst")).then_some(rate),
        notice_url: edits.optional("notice_url"),
        notice_format: edits.optional("notice_format"),
        notice_secret: edits.optional("notice_secret"),
        disabled: edits.ticked("disabled"),
    })
}
