//! The settings of a consumer.

use storybus_core::domain::connection::{Consumer, Push};
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::ConsumerMembers;
use storybus_core::ops::admin::push_settings::trust_in_words;
use storybus_protocol::skills::Registration;

use super::{Facts, aws_role_fact, aws_role_field, joined, notices, oauth2};
use crate::form::{Edits, Field};
use crate::text;
use crate::visit::Visit;

pub(super) fn facts(consumer: &Consumer) -> Facts {
    let Consumer {
        push_ended_at: _,
        filter,
        max_receives,
        visibility_seconds,
        reader_role_arn,
        reader_renewals: _,
        paused: _,
        pause: _,
        former_filters: _,
        push,
        self_service,
        registrations,
        notices: address,
    } = consumer;
    let mut facts = vec![
        ("Message types", joined(&filter.message_types, "All")),
        ("Source systems", joined(&filter.sources, "All")),
        ("Topic prefixes", joined(&filter.topic_prefixes, "All")),
        ("Dead letter after", text::count(*max_receives, "receive")),
        ("Visibility timeout", text::count(*visibility_seconds, "second")),
        (
            "Own replays and redrives",
            if *self_service { "Allowed" } else { "Turned off" }.to_owned(),
        ),
    ];
    let skills = registrations
        .iter()
        .map(|it| format!("{} ({})", it.skill_id, it.instance_label));
    facts.extend((!registrations.is_empty()).then(|| ("Skills", joined(skills, ""))));
    facts.extend(push.as_ref().map(|push| ("Push endpoint", push.url.clone())));
    if let Some(push) = push {
        facts.extend(
            (!push.headers.is_empty()).then(|| ("Push headers", header_names(Some(push)).join(", "))),
        );
        facts.extend(
            push.concurrency
                .map(|most| ("Pushes at a time", most.to_string())),
        );
        facts.extend(
            push.trust
                .as_deref()
                .map(|pem| ("Trusted certificates", trust_in_words(pem))),
        );
        facts.extend(oauth2::fact(push));
    }
    facts.extend(notices::fact(address.as_deref()));
    facts.extend(aws_role_fact(reader_role_arn.as_ref()));
    facts
}

fn header_names(push: Option<&Push>) -> Vec<&str> {
    let headers = push.into_iter().flat_map(|push| &push.headers);
    headers.map(|header| header.name.as_str()).collect()
}

pub(crate) fn fields(v: &Visit, old: Option<&Consumer>) -> Vec<Field> {
    let filter = old.map(|old| old.filter.clone()).unwrap_or_default();
    let push = old.and_then(|old| old.push.as_deref());
    let endpoint = push.map(|push| push.url.as_str());
    let trust: Vec<_> = push.and_then(|push| push.trust.as_ref()).into_iter().collect();
    let registrations = old.iter().flat_map(|old| &old.registrations);
    let registrations: Vec<_> = registrations
        .filter_map(|it| serde_json::to_string(it).ok())
        .collect();
    let revision = push.map_or(0, |push| push.revision);
    let mut fields = vec![
        Field::lines("message_types", "Message types", &filter.message_types)
            .help("One on each line, such as story.context or telling.*. Empty: all."),
        Field::lines("sources", "Source systems", &filter.sources)
            .help("One system id on each line. Empty: all."),
        Field::lines("topic_prefixes", "Topic prefixes", &filter.topic_prefixes)
            .help("One on each line. Empty: all."),
        Field::number(
            "max_receives",
            "Receives before a dead letter",
            old.map(|old| old.max_receives),
        )
        .help("1 to 1,000. Empty: 5."),
        Field::number(
            "visibility_seconds",
            "Visibility timeout in seconds",
            old.map(|old| old.visibility_seconds),
        )
        .help("1 to 43,200. Empty: 60."),
        Field::text("push_url", "Push endpoint", endpoint)
            .help("An https:// URL that the bus posts each message to. Empty: the consumer pulls."),
        Field::checkbox(
            "no_self_service",
            "Own replays and redrives",
            "Only operators may start them",
            old.is_some_and(|old| !old.self_service),
        ),
        Field::lines("registrations", "Skill registrations", &registrations)
            .help(r#"One on each line, as JSON: {"skill_id": "…", "instance_label": "…", "values": {}}"#),
        Field::lines("push_headers", "Push headers", &header_names(push)).with_revision(revision).help(
            "One on each line, such as Authorization: Bearer abc. Values are never shown again; a name alone keeps its value.",
        ),
        Field::number("push_concurrency", "Pushes at a time", push.and_then(|push| push.concurrency))
            .help("1 to 50. Empty: 16, on AWS 50."),
        Field::lines("push_trust", "Trusted certificates of the endpoint", &trust)
            .help("In PEM: the endpoint's own certificate, or its authority. Empty: the public authorities."),
    ];
    fields.extend(oauth2::fields(push));
    fields.extend(notices::fields(old.and_then(|old| old.notices.as_deref())));
    if push.is_some() {
        let meaning = "Delete the endpoint's signing secrets, headers and certificates with it";
        let after_endpoint = fields
            .iter()
            .position(|field| field.name == "push_url")
            .map_or(0, |at| at + 1);
        fields.insert(
            after_endpoint,
            Field::checkbox("remove_push", "If you empty the endpoint", meaning, false),
        );
    }
    let reader = old.and_then(|old| old.reader_role_arn.as_deref());
    fields.extend(aws_role_field(
        v,
        "reader_role_arn",
        "AWS role that reads the queue",
        reader,
    ));
    fields
}

pub(crate) fn members(edits: &Edits, old: Option<&Consumer>) -> Result<ConsumerMembers, Refusal> {
    let removes_endpoint =
        edits.optional("push_url") == Some(None) && old.is_some_and(|old| old.push.is_some());
    if removes_endpoint && edits.ticked("remove_push") != Some(true) {
        let why = "emptying it deletes its signing secrets and headers, so the vendor would need new ones. \
                   To confirm that, tick the box below it. To stop the pushes for a while, pause the consumer instead";
        return Err(Refusal::request_invalid("/push_url", why));
    }
    Ok(ConsumerMembers {
        name: edits.text("name"),
        message_types: edits.list("message_types"),
        topic_prefixes: edits.list("topic_prefixes"),
        sources: edits.list("sources"),
        max_receives: edits.number("max_receives")?,
        visibility_seconds: edits.number("visibility_seconds")?,
        reader_role_arn: edits.optional("reader_role_arn"),
        push_url: edits.optional("push_url"),
        self_service: edits.ticked("no_self_service").map(|is_off| Some(!is_off)),
        registrations: edits
            .list("registrations")
            .as_deref()
            .map(registrations)
            .transpose()?,
        push_headers: edits.list("push_headers"),
        push_concurrency: edits.number("push_concurrency")?,
        push_trust: (edits.list("push_trust"))
            .map(|lines| (!lines.is_empty()).then(|| lines.join("\n") + "\n")),
        push_oauth2: oauth2::member(edits)?,
        notice_url: edits.optional("notice_url"),
        notice_format: edits.optional("notice_format"),
        notice_secret: edits.optional("notice_secret"),
        paused: None,
        disabled: edits.ticked("disabled"),
    })
}

fn registrations(lines: &[String]) -> Result<Vec<Registration>, Refusal> {
    let read = |(n, line): (usize, &String)| {
        serde_json::from_str(line)
            .map_err(|error| Refusal::request_invalid(format!("/registrations/{n}"), error.to_string()))
    };
    lines.iter().enumerate().map(read).collect()
}
