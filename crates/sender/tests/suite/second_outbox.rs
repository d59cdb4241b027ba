//! Two outboxes in one PostgreSQL database, where the first is on the `search_path` of the second.

use storybus_sender::outbox::{Database, Migrated, Outbox, schema, upgrade_schema};

use crate::support::{Db, message};

const PARTS: &str = "sender_evidence, sender_database, sender_buses, sender_story_epochs";

fn tables_in(schema: &str) -> String {
    format!(
        "SELECT tablename::text FROM pg_tables WHERE schemaname = '{schema}' AND tablename LIKE 'sender%' ORDER BY 1"
    )
}

#[tokio::test]
async fn it_gets_tables_of_its_own_and_leaves_those_of_the_first_alone() {
    let db = Db::postgres().await;
    db.outbox.enqueue(&message("a")).await.expect("enqueued");
    let mut owner = db.caller().await;
    let setup = r#"INSERT INTO sender_evidence (message_id, number, kind, recorded_at) VALUES (1, 1, 'answer', 0);
        INSERT INTO sender_story_epochs VALUES ('bus', 'a', 7);
        CREATE SCHEMA "Radio's"; SET search_path = "Radio's", public"#;
    owner.run(setup).await;
    let all = owner.texts(&tables_in("public")).await;
    let second = format!("{}&options=-c%20search_path%3D%22Radio%27s%22,public", db.url);
    let second = Outbox::open(&second).expect("an address");
    for script in [schema(Database::Postgres), upgrade_schema(Database::Postgres)] {
        owner.run(&script).await;
        assert_eq!(owner.texts(&tables_in("Radio''s")).await, all);
        // As the SQL of release 0.8.0 has left it.
        owner.run(&format!("DROP TABLE {PARTS}")).await;
    }
    second.purge(std::time::Duration::ZERO).await.expect("purged");
    assert_eq!(second.migrate().await, Ok(Migrated::Updated));
    assert_eq!(owner.texts(&tables_in("Radio''s")).await, all);
    for table in ["sender_evidence", "sender_story_epochs"] {
        assert_eq!(
            owner.int(&format!("SELECT count(*) FROM public.{table}")).await,
            1,
            "{table}"
        );
    }
}

#[tokio::test]
async fn an_upgrade_adds_its_tables_next_to_the_outbox_and_keeps_the_callers_path() {
    let db = Db::postgres().await;
    let mut owner = db.caller().await;
    let all = owner.texts(&tables_in("public")).await;
    owner
        .run(&format!(
            "DROP TABLE {PARTS}; CREATE SCHEMA tool; SET search_path = tool, public"
        ))
        .await;
    // A migration tool goes on in the same transaction.
    owner
        .run(&upgrade_schema(Database::Postgres).replace("COMMIT;", ""))
        .await;
    assert_eq!(owner.texts(&tables_in("public")).await, all);
    assert_eq!(owner.texts("SHOW search_path").await, ["tool, public"]);
}

#[tokio::test]
async fn an_event_trigger_finds_its_table_on_the_callers_path() {
    let db = Db::postgres().await;
    let mut owner = db.caller().await;
    let all = owner.texts(&tables_in("public")).await;
    let setup = "CREATE SCHEMA audit; CREATE TABLE audit.changes (tag TEXT); SET search_path = public, audit;
        CREATE FUNCTION log_change() RETURNS event_trigger LANGUAGE plpgsql
            AS $$ BEGIN INSERT INTO changes VALUES (tg_tag); END $$;
        CREATE EVENT TRIGGER log_change ON ddl_command_end EXECUTE FUNCTION log_change()";
    owner.run(setup).await;
    owner.run(&format!("DROP TABLE {PARTS}")).await;
    owner.run(&upgrade_schema(Database::Postgres)).await;
    owner.run(&format!("DROP TABLE {PARTS}")).await;
    let outbox =
        Outbox::open(&format!("{}&options=-c%20search_path%3Dpublic,audit", db.url)).expect("an address");
    assert_eq!(outbox.migrate().await, Ok(Migrated::Updated));
    assert_eq!(owner.texts(&tables_in("public")).await, all);
}
