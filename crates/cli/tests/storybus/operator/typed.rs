//! Every typed method of the client's `Operator`, against a real bus.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use storybus_client::protocol::admin::{
    Cause, ConsumerMembers, JobKind, OperatorMembers, ProducerMembers, RedriveMembers, ReplayMembers,
    TenantMembers, TimelineStory,
};
use storybus_client::protocol::health::Problem;
use storybus_client::protocol::time::Millis;
use storybus_client::{BusConfig, ClientRef, Error, Named as _, Operator, Producer, Secret};

use crate::bus::{Bus, wait_for};
use crate::client::snapshot;
use crate::verbs::with_bus;

const OPENAPI: &str = include_str!("../../../../../docs/openapi.json");
/// It has characters that mean something in a path and in a query.
const STORY: &str = "harbour/fire?a=b&c d#%";

/// Runs requests, and notes their operations.
struct Calls {
    runtime: tokio::runtime::Runtime,
    operations: BTreeSet<String>,
}

impl Calls {
    fn run<T>(&mut self, operation: &str, request: impl Future<Output = Result<T, Error>>) -> T {
        self.operations.insert(operation.to_owned());
        let answer = self.runtime.block_on(request);
        answer.unwrap_or_else(|error| panic!("{operation}: {error}"))
    }

    fn secrets(&mut self, operator: &Operator, kind: &str, client: ClientRef<'_>) {
        let new = self.run(&format!("{kind}_secret_create"), operator.create_secret(client));
        assert!(!format!("{new:?}").contains(&new.client_secret.0));
        let all = self.run(&format!("{kind}_secret_list"), operator.secrets(client).all());
        assert_eq!(all.entries.len(), 2);
        self.run(
            &format!("{kind}_secret_delete"),
            operator.delete_secret(client, new.secret_id.as_str()),
        );
    }
}

fn config(bus: &Bus, who: &str) -> BusConfig {
    let secret = Secret::new(bus.text(&format!("/{who}/client_secret")));
    BusConfig::new(
        bus.text("/base_url"),
        bus.text(&format!("/{who}/client_id")),
        secret,
    )
}

fn members<M: serde::de::DeserializeOwned>(json: &str) -> M {
    serde_json::from_str(json).unwrap()
}

#[test]
fn every_operation_of_the_operator_api_has_a_typed_method() {
    let (_home, bus) = with_bus(&["--demo", "--push-allow", "127.0.0.1/32"]);
    let operator = Operator::new(config(&bus, "operator")).unwrap();
    let mut calls = Calls {
        runtime: tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap(),
        operations: BTreeSet::new(),
    };
    workspaces_and_clients(&mut calls, &operator, &bus);
    operators_and_the_console(&mut calls, &operator);
    messages_and_jobs(&mut calls, &operator, &bus);

    let openapi: Value = serde_json::from_str(OPENAPI).unwrap();
    let documented: BTreeSet<String> = (openapi["paths"].as_object().unwrap().iter())
        .filter(|(path, _)| path.starts_with("/admin/"))
        .flat_map(|(_, methods)| methods.as_object().unwrap().values())
        .filter_map(|operation| Some(operation.get("operationId")?.as_str()?.to_owned()))
        .collect();
    assert_eq!(calls.operations, documented);
}

fn workspaces_and_clients(calls: &mut Calls, operator: &Operator, bus: &Bus) {
    let new: TenantMembers = members(r#"{"name": "wires"}"#);
    let workspace = calls.run("tenant_create", operator.create_workspace(&new));
    let w = workspace.id();
    let strict = members(r#"{"strict_message_types": true}"#);
    calls.run("tenant_update", operator.update_workspace(w, &strict));
    assert!(
        calls
            .run("tenant_get", operator.workspace(w))
            .strict_message_types
    );
    for text in [w, "wires"] {
        let found = calls.run("tenant_list", operator.workspaces().find(text));
        assert_eq!(found.only().unwrap().id(), w);
    }
    let first = calls.run("tenant_list", operator.workspaces().limit(1).all());
    let rest = calls.run(
        "tenant_list",
        operator.workspaces().resume(&first.next.unwrap()).all(),
    );
    assert!(first.entries.len() == 1 && rest.entries.len() == 1 && rest.next.is_none());
    assert_ne!(first.entries[0].id(), rest.entries[0].id());

    let new: ProducerMembers = members(r#"{"name": "agency", "system_ids": [], "message_types": []}"#);
    let producer = calls.run("producer_create", operator.create_producer(w, &new));
    let p = producer.client.id();
    let rate = members(r#"{"rate": {"per_second": 5, "burst": 9}}"#);
    calls.run("producer_update", operator.update_producer(w, p, &rate));
    assert_eq!(
        calls
            .run("producer_get", operator.producer(w, p))
            .rate
            .unwrap()
            .burst,
        9
    );
    let missing = calls.run("producer_list", operator.producers(w).find("planning"));
    assert!(missing.matches.is_empty() && missing.others[0].id() == p);
    calls.secrets(operator, "producer", ClientRef::Producer(w, p));
    calls.run("producer_delete", operator.delete_producer(w, p));

    let new: ConsumerMembers = members(r#"{"name": "web"}"#);
    let consumer = calls.run("consumer_create", operator.create_consumer(w, &new));
    let twin = calls.run("consumer_create", operator.create_consumer(w, &new));
    let c = consumer.client.id();
    assert!(
        calls
            .run("consumer_list", operator.consumers(w).find("web"))
            .only()
            .is_none()
    );
    // The bus itself is the endpoint, and does not speak TLS.
    let endpoint = bus.text("/base_url").replace("http://", "https://");
    let push = members(&format!(r#"{{"push_url": "{endpoint}", "paused": true}}"#));
    calls.run("consumer_update", operator.update_consumer(w, c, &push));
    assert!(calls.run("consumer_get", operator.consumer(w, c)).paused);
    assert!(
        calls
            .run("health_get", operator.health(w, c))
            .problems
            .contains(&Problem::Paused)
    );
    assert_eq!(
        calls
            .run("health_list", operator.workspace_health(w).all())
            .entries
            .len(),
        2
    );
    calls.secrets(operator, "consumer", ClientRef::Consumer(w, c));
    let signing = calls.run("push_secret_create", operator.create_push_secret(w, c));
    let all = calls.run("push_secret_list", operator.push_secrets(w, c).all());
    assert!(all.json().contains(&signing.secret.0) && !format!("{all:?}").contains(&signing.secret.0));
    calls.run(
        "push_secret_delete",
        operator.delete_push_secret(w, c, signing.secret_id.as_str()),
    );
    let tested = calls.run("push_test", operator.test_push(w, c));
    let id = tested.message_id.to_string();
    let attempts = calls.run("push_attempt_list", operator.push_attempts(w, c, Some(&id)).all());
    assert!(tested.error.is_some() && attempts.entries.len() == 1);
    let not_waiting = |ordered: Result<(), Error>| match ordered {
        Err(error) if error.to_string().contains("no failed push") => Ok(()),
        other => Err(other.expect_err("a test request does not wait")),
    };
    calls.run("push_retry", async {
        not_waiting(operator.retry_push(w, c, &id).await)
    });
    calls.run("push_dead_letter", async {
        not_waiting(operator.dead_letter_push(w, c, &id).await)
    });
    let restore = calls.run("restore_status", operator.restore_status(w));
    assert_eq!(restore.open, None);
    calls.run("restore_resume", operator.resume_after_restore());
    calls.run("restore_close", operator.close_restore(w));
    for id in [c, twin.client.id()] {
        calls.run("consumer_delete", operator.delete_consumer(w, id));
    }
    calls.run("tenant_delete", operator.delete_workspace(w));
    let audit = calls.run("audit_list", operator.audit().search("tenant.delete").all());
    assert_eq!(audit.entries[0].subject, [w]);
}

fn operators_and_the_console(calls: &mut Calls, operator: &Operator) {
    let new: OperatorMembers = members(r#"{"name": "night desk", "role": "viewer"}"#);
    let created = calls.run("operator_create", operator.create_operator(&new));
    let o = created.client.id();
    calls.run(
        "operator_update",
        operator.update_operator(o, &members(r#"{"disabled": true}"#)),
    );
    assert!(calls.run("operator_get", operator.operator(o)).disabled);
    assert_eq!(
        calls
            .run("operator_list", operator.operators().all())
            .entries
            .len(),
        2
    );
    calls.secrets(operator, "operator", ClientRef::Operator(o));
    calls.run("operator_delete", operator.delete_operator(o));
    assert_eq!(
        calls.run("operator_self", operator.me()).id(),
        operator.client_id()
    );
    assert_eq!(calls.run("limits_get", operator.limits()).max_tenants, None);
    assert!(calls.run("ticket_create", operator.create_ticket()).expires_in > 0);
    calls.run("sessions_delete", operator.sign_out_everyone());
}

fn messages_and_jobs(calls: &mut Calls, operator: &Operator, bus: &Bus) {
    let (w, p, c) = (
        bus.text("/tenant"),
        bus.text("/producer/client_id"),
        bus.text("/consumer/client_id"),
    );
    let envelopes = [1, 2].map(|number| format!(" {}\n", snapshot(STORY, number)));
    calls.run("producer_validate", operator.validate_as(w, p, &envelopes[0]));
    let [first, second] = calls.runtime.block_on(async {
        let producer = Producer::new(config(bus, "producer")).unwrap();
        let first = producer.publish(&envelopes[0]).await.unwrap();
        let second = producer.publish(&envelopes[1]).await.unwrap();
        producer
            .publish(snapshot(STORY, 1).to_string())
            .await
            .unwrap_err();
        [first.message_id, second.message_id]
    });
    let mut consumer = bus.connect();
    consumer.log_in(c, bus.text("/consumer/client_secret"));
    let base = format!("/v1/tenants/{w}/consumers/{c}");
    let handle = consumer.get(&format!("{base}/messages?max=1")).body["messages"][0]["receipt_handle"].take();
    let rejected = consumer.post(
        &format!("{base}/reject"),
        &json!({"receipt_handles": [handle], "reason": "no"}),
    );
    assert_eq!(rejected.status, 200, "{rejected:?}");

    let activity = operator.activity(w).producer(p).message_type("story.*");
    let activity = activity
        .since(Millis(0))
        .until(Millis(i64::from(u32::MAX) * 1000));
    wait_for("the activity", || {
        let all = calls.run("activity_list", activity.clone().all());
        (all.entries.len() == 3).then_some(())
    });
    assert_eq!(
        calls
            .run("activity_list", activity.clone().accepted(true).all())
            .entries
            .len(),
        2
    );
    let counts = calls.run("refusal_counts", operator.rejection_counts(w, Some(p)));
    assert_eq!(
        calls
            .run("activity_list", activity.rule(&counts.rules[0].rule).all())
            .entries
            .len(),
        1
    );

    let stories = calls.run("story_list", operator.stories(w).search(STORY).all());
    assert_eq!(stories.entries[0].story_id.as_deref(), Some(STORY));
    let status = calls.run("story_status", operator.story_status(w, STORY));
    assert_eq!(status.refusals.len(), 1);
    let producers = calls.run("producer_health_list", operator.producer_health(w).all());
    assert!(producers.entries[0].last_accepted_at.is_some());
    assert!(
        !calls
            .run("bus_health", operator.bus_health())
            .certificate_expiring
    );
    let timeline = calls.run("story_get", operator.story_timeline(w, STORY).all());
    assert!(matches!(timeline.story(), Ok(TimelineStory::Known(story)) if story.head.to_string() == second));
    assert_eq!(
        calls
            .run("story_history", operator.story_history(w, STORY).all())
            .entries
            .len(),
        2
    );
    assert!(
        calls
            .run("message_way", operator.message_trace(w, &first))
            .archived
    );
    assert_eq!(
        calls.run("message_envelope", operator.envelope(w, &first)),
        envelopes[0].as_bytes()
    );
    assert!(
        !calls
            .run("message_difference", operator.difference(w, &second, &first))
            .changes
            .is_empty()
    );

    assert_eq!(calls.run("queue_show", operator.queue(w, c)).dead_lettered, 1);
    let found = calls.run("finding_list", operator.findings(Some(w), None));
    assert!(
        found
            .findings
            .iter()
            .any(|it| it.cause.problem() == Some(Problem::DeadLetters))
    );
    assert_eq!(
        calls.run("purge_preview", operator.preview_purge(w, c)).messages,
        1
    );
    assert_eq!(calls.run("queue_purge", operator.purge(w, c)).purged, 1);
    let letters = calls.run(
        "dead_letter_list",
        operator.dead_letters(w, c).message(&first).all(),
    );
    assert_eq!(letters.entries[0].envelope.get(), envelopes[0].trim());
    assert!(
        calls
            .run("message_dead_letter", operator.dead_letter_message(w, c, &first))
            .done
    );
    let groups = calls.run("dead_letter_groups", operator.dead_letter_groups(w, c).all());
    assert_eq!(groups.entries[0].cause, Cause::Rejected);
    let all = RedriveMembers::default();
    assert_eq!(
        calls
            .run(
                "dead_letters_delete",
                operator.delete_dead_letters(w, c, &all, None)
            )
            .deleted,
        1
    );

    let range = ReplayMembers {
        from: Some(timeline.entries[0].published_at.to_rfc3339()),
        to: Some("9999-01-01T00:00:00Z".to_owned()),
        ..Default::default()
    };
    let archived = calls.run("message_list", operator.messages(w, &range).all());
    assert_eq!(archived.entries[0].envelope.get(), envelopes[0].trim());
    assert_eq!(
        calls
            .run("replay_preview", operator.preview_replay(w, c, &range))
            .count,
        2
    );
    assert_eq!(
        calls
            .run("redrive_preview", operator.preview_redrive(w, c, &all))
            .count,
        0
    );
    calls.run("redrive_create", operator.redrive(w, c, &all));
    let job = calls.run("replay_create", operator.replay(w, c, &range));
    calls.run("job_cancel", operator.cancel_job(w, job.job_id.as_str()));
    assert_eq!(
        calls.run("job_get", operator.job(w, job.job_id.as_str())).kind,
        JobKind::Replay
    );
    assert_eq!(calls.run("job_list", operator.jobs(w).all()).entries.len(), 2);

    let last = calls.run("story_snapshot_get", operator.snapshot(w, STORY));
    assert_eq!(last.as_ref(), Some(&envelopes[1]));
    calls.run("story_hand_over", operator.hand_over_story(w, STORY, p));
    calls.run("story_dismiss_refusals", operator.dismiss_refusals(w, STORY));
    calls.run(
        "takedowns_dismiss",
        operator.dismiss_takedowns(w, c, &Default::default()),
    );
    calls.run("story_reset", operator.reset_story(w, STORY));
    assert!(
        calls
            .run("erasure_preview", operator.preview_erasure(w, STORY))
            .complete
    );
    let job = calls.run("story_erase", operator.erase_story(w, STORY));
    assert_eq!(
        calls
            .run("job_get", operator.erasure(w, job.job_id.as_str()))
            .story_id,
        STORY
    );
    assert_eq!(
        calls
            .run("erasure_list", operator.erasures(w).all())
            .entries
            .len(),
        1
    );
}
