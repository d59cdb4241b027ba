use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::*;

/// Reads an answer of the bus and writes it again, member for member.
fn is_kept<T: Serialize + DeserializeOwned>(json: &str) {
    let json: String = json.lines().map(str::trim).collect();
    let read: T = serde_json::from_str(&json).unwrap_or_else(|error| panic!("{error}: {json}"));
    assert_eq!(serde_json::to_string(&read).unwrap(), json);
}

#[test]
fn answers_are_written_as_they_were_read() {
    is_kept::<Tenant>(
        r#"{"tenant":"w1","name":"News","strict_message_types":false,"snapshot_days":null,"enforce_story_owner":false,
        "created_at":"2026-09-11T16:41:00.000Z"}"#,
    );
    is_kept::<Issued<Producer>>(
        r#"{"client_secret":"x","secret_id":"s1","client_id":"p1","tenant":"w1","name":"Planning","system_ids":["ncs-1"],
        "message_types":["story.*"],"role_arn":null,"rate":{"per_second":50,"burst":100},"disabled":false,
        "created_at":"2026-09-11T16:41:00.000Z","warnings":[{"path":"/message_types/0","message":"matches no message"}]}"#,
    );
    is_kept::<Issued<Consumer>>(
        r#"{"client_secret":"x","secret_id":"s1","client_id":"c1","tenant":"w1","name":"Playout","message_types":[],
        "topic_prefixes":[],"sources":[],"max_receives":5,"visibility_seconds":60,"reader_role_arn":null,
        "push_url":null,"self_service":true,"registrations":[],"push_headers":[],"push_concurrency":null,"push_trust":null,
        "paused":false,"disabled":false,"created_at":"2026-09-11T16:41:00.000Z","settled_by":"2026-09-11T16:42:00.000Z"}"#,
    );
    is_kept::<Operator>(
        r#"{"client_id":"o1","name":"Night","role":"admin","tenants":[],
        "disabled":true,"created_at":"2026-09-11T16:41:00.000Z"}"#,
    );
    is_kept::<Queue>(r#"{"visible":3,"in_flight":1,"dead_lettered":0,"oldest_age_seconds":7}"#);
    is_kept::<DeadLetter<Value>>(
        r#"{"message_id":"0199a1c4-7a2e-7b31-8c55-4d2f9e6a1b07","message_type":"story.updated",
        "correlation_id":"0199A1C4-7A2E-7B31-8C55-4D2F9E6A1B08","topic":"som.story.updated","producer_id":"p1",
        "receive_count":5,"enqueued_at":"2026-09-11T16:41:00.000Z","dead_lettered_at":"2026-09-11T16:46:00.000Z",
        "cause":"max_receives","reason":"received 5 times and never acknowledged","redelivery":"replay:j1","outdated":false,
        "envelope":{}}"#,
    );
    is_kept::<Job>(
        r#"{"job_id":"j1","kind":"redrive","tenant":"w1","consumer":"c1","state":"done","moved":1,"scanned":1,"progress":1.0,
        "message_ids":["0199a1c4-7a2e-7b31-8c55-4d2f9e6a1b07"],"missing":[],"created_at":"2026-09-11T16:41:00.000Z",
        "started_at":"2026-09-11T16:41:00.100Z","finished_at":"2026-09-11T16:41:00.200Z","created_by":"o1",
        "cancel_requested":false}"#,
    );
    is_kept::<Job>(
        r#"{"job_id":"j1","kind":"replay","tenant":"w1","consumer":"c1","state":"queued","moved":0,"scanned":0,"progress":0.0,
        "from":"2026-09-10T00:00:00.000Z","to":"2026-09-11T00:00:00.000Z","message_types":["story.*"],"story_ids":[],
        "correlation_ids":[],"created_at":"2026-09-11T16:41:00.000Z","started_at":null,"finished_at":null,"created_by":"o1",
        "cancel_requested":false}"#,
    );
    is_kept::<Activity>(
        r#"{"time":"2026-09-11T16:41:00.000Z","status":400,"producer_id":"p1","rule":"envelope.required",
        "rules":["envelope.required","payload.required"]}"#,
    );
    is_kept::<AuditEntry<Value>>(
        r#"{"at":"2026-09-11T16:41:00.000Z","actor":"o1","action":"consumer.update","subject":["w1","c1"],
        "details":{"paused":true}}"#,
    );
}

#[test]
fn a_timeline_has_its_story_as_far_as_it_is_known() {
    let messages = r#""messages":[{"message_id":"0199a1c4-7a2e-7b31-8c55-4d2f9e6a1b07","message_type":"story.updated",
        "published_at":"2026-09-11T16:41:00.000Z","producer_id":"p1","system_id":"ncs-1","correlation_id":"c"}],"next":"7""#;
    is_kept::<StoryTimeline>(&format!(r#"{{"story_id":"s-1",{messages}}}"#));
    let known = r#""story_id":"s-1","head":"0199a1c4-7a2e-7b31-8c55-4d2f9e6a1b07","sequence_number":"12",
        "updated_at":"2026-09-11T16:41:00+02:00","story_type":null,"correlation_id":"c","begun_at":null"#;
    is_kept::<StoryTimeline>(&format!("{{{known},{messages}}}"));
}

#[test]
fn a_trace_names_each_consumer() {
    is_kept::<MessageTrace>(
        r#"{"message_id":"0199a1c4-7a2e-7b31-8c55-4d2f9e6a1b07","state":"published",
        "published_at":"2026-09-11T16:41:00.000Z","archived":true,"producer_id":"p1","consumers":[{"client_id":"c1",
        "name":"Playout","deliveries":[{"state":"in_flight","receive_count":2,"at":"2026-09-11T16:41:00.000Z"}]}]}"#,
    );
}

#[test]
fn a_secret_is_not_shown_by_debug() {
    assert!(!format!("{:?}", ClientSecret("hunter2".to_owned())).contains("hunter2"));
}
