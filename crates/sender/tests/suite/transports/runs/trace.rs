//! The trace context of a message, from its transaction to the bus.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use storybus_protocol::trace_context::{BATCH_HEADER, read_batch_header};
use storybus_sender::outbox::{EnqueueOptions, Migrated};
use storybus_sender::relay::{Relay, republish_since};
use storybus_sender::transport::Transport as _;
use storybus_sender::{RestTransport, TraceContext, enqueue};

use super::model_bus::{Fault, ModelBus, id_of};
use super::{count, drain, message, relay};
use crate::rights::as_role;
use crate::support::{Db, Seed, on_both, target};
use crate::transports::support::{Server, answer, config, rest_config};

fn context(number: u32, state: Option<&str>) -> Option<TraceContext> {
    TraceContext::of_headers(&format!("00-{number:032x}-5e8a41c07b9d2f63-01"), state)
}

async fn enqueue_traced(db: &Db, number: u32) {
    let (mut caller, trace) = (db.caller().await, context(number, None));
    caller.begin().await;
    enqueue(caller.conn().with_trace(trace.as_ref()), &message(1, number))
        .await
        .unwrap();
    caller.run("COMMIT").await;
}

/// For each message, the context of each request that has had it.
fn sent_contexts(bus: &ModelBus) -> BTreeMap<String, Vec<Option<TraceContext>>> {
    let mut sent = BTreeMap::<_, Vec<_>>::new();
    for seen in bus
        .server
        .seen()
        .iter()
        .filter(|it| it.target.contains("/messages"))
    {
        let lines = Vec::from_iter(serde_json::Deserializer::from_slice(&seen.body).into_iter::<Value>());
        let contexts = match (seen.header(BATCH_HEADER), seen.header("traceparent")) {
            (Some(header), _) => {
                assert!(header.len() <= 4_096);
                read_batch_header(header)
            }
            (None, Some(parent)) => vec![TraceContext::of_headers(parent, seen.header("tracestate"))],
            (None, None) => vec![None; lines.len()],
        };
        assert_eq!(contexts.len(), lines.len());
        for (line, context) in lines.into_iter().zip(contexts) {
            let id = line.unwrap()["message_id"].as_str().unwrap().to_owned();
            sent.entry(id).or_default().push(context);
        }
    }
    sent
}

on_both! {
    async fn each_attempt_and_resend_has_the_context_of_its_own_message(db) {
        let bus = ModelBus::start().await;
        let long = format!("a={0},b={0}", "; ".repeat(100) + "x");
        // A run of one story, and the first messages of many.
        let messages = Vec::from_iter((1..=120).map(|number| message(number.max(60), number)));
        let traces = (1..=120).map(|number| match number % 3 {
            0 => None,
            1 => context(number, None),
            _ => context(number, Some(&long)),
        });
        let options = Vec::from_iter(traces.map(|trace| EnqueueOptions { trace, unsure_since: None }));
        db.outbox.enqueue_with(&messages, &options).await.unwrap();
        bus.fail_at(id_of(60, 20), Fault::AnswerIsLost);
        let relay = relay(&db, &bus, &db.clock).until_empty();
        db.while_time_passes(relay.run(std::future::pending())).await.unwrap();
        assert_eq!(bus.published(60), Vec::from_iter(1..=60));

        let transport = storybus_sender::BusTransport::new(config(&bus.server), Arc::new(db.clock.clone())).unwrap();
        let before = bus.server.seen().len();
        republish_since(&db.outbox, &target(), transport.bus().unwrap(), Default::default(), |_| {}).await.unwrap();
        assert!(bus.server.seen().len() > before);

        let sent = sent_contexts(&bus);
        for (message, options) in messages.iter().zip(options) {
            let contexts = &sent[message.key.as_str()];
            assert!(contexts.len() >= 2 && contexts.iter().all(|it| *it == options.trace), "{}", message.key);
        }
    }

    async fn an_outbox_without_the_columns_takes_and_sends_messages_until_a_migration_adds_them(db) {
        let bus = ModelBus::start().await;
        let drop = "ALTER TABLE sender_log DROP COLUMN traceparent; ALTER TABLE sender_log DROP COLUMN tracestate";
        db.caller().await.run(drop).await;
        enqueue_traced(&db, 1).await;
        let relay = relay(&db, &bus, &db.clock);
        let work = async {
            while count(&db, "state = 'delivered'").await < 1 {}
            assert_eq!(db.outbox.migrate().await, Ok(Migrated::Updated));
            db.advance(Duration::from_secs(10));
            enqueue_traced(&db, 2).await;
            while count(&db, "state = 'delivered'").await < 2 {}
        };
        db.while_time_passes(relay.run(work)).await.unwrap();
        assert_eq!(Vec::from_iter(sent_contexts(&bus).into_values()), [[None], [context(2, None)]]);
    }

    async fn a_value_that_is_no_context_is_dropped(db) {
        let bus = ModelBus::start().await;
        super::enqueue(&db, [message(1, 1)]).await;
        let nonsense = format!("UPDATE sender_log SET traceparent = '{}', tracestate = 7", "é\n".repeat(9_000));
        db.caller().await.run(&nonsense).await;
        drain(&db, &bus).await;
        assert_eq!(Vec::from_iter(sent_contexts(&bus).into_values()), [[None]]);
    }

    async fn a_partner_gets_no_context(db) {
        let partner = Server::start(|_| answer(200, "")).await;
        enqueue_traced(&db, 1).await;
        assert_eq!(count(&db, "traceparent IS NOT NULL").await, 1);
        let clock = Arc::new(db.clock.clone());
        let transport = RestTransport::new(rest_config(partner.url("/orders")), clock.clone()).unwrap();
        let relay = Relay::new(db.outbox.clone(), clock, Arc::new(Seed::new()));
        let relay = relay.transport(target(), Arc::new(transport)).until_empty();
        relay.run(std::future::pending()).await.unwrap();
        let [request] = &partner.seen()[..] else { panic!("one request") };
        assert!(request.headers.keys().all(|name| !name.contains("trace")));
    }
}

#[tokio::test]
async fn a_role_that_may_fill_only_other_columns_enqueues_without_a_context() {
    let db = Db::postgres().await;
    let role = format!("untraced_{}", std::process::id());
    as_role(&db, &role).await.close().await;
    let (mut caller, trace) = (db.caller().await, context(1, None));
    let columns = "target, key, order_group, payload, payload_hash, content_type";
    caller
        .run(&format!(
            "REVOKE ALL ON sender_log FROM {role}; GRANT SELECT, INSERT ({columns}) ON sender_log TO {role};
         GRANT USAGE ON SEQUENCE sender_log_id TO {role}; SET ROLE {role}"
        ))
        .await;
    enqueue(caller.conn().with_trace(trace.as_ref()), &message(1, 1))
        .await
        .unwrap();
    assert_eq!(count(&db, "traceparent IS NULL").await, 1);
    caller
        .run(&format!("RESET ROLE; DROP OWNED BY {role}; DROP ROLE {role}"))
        .await;
}
