//! What a role may do, and what it is told when it may not.

use storybus_sender::outbox::{Database, Migrated, Outbox, OutboxError, upgrade_schema};

use crate::support::{Db, on_both};

on_both! {
    async fn a_migration_tells_what_it_did(db) {
        let again = db.outbox.migrate().await;
        assert_eq!(again, Ok(Migrated::UpToDate));
        let mut caller = db.caller().await;
        caller.run("DROP TABLE sender_log_migrations").await;
        caller.run("DROP TABLE sender_evidence").await;
        caller.run("DROP TABLE sender_log").await;
        if db.is_postgres() {
            caller.run("DROP FUNCTION sender_log_enqueue").await;
            caller.run("DROP FUNCTION sender_log_refuse").await;
        }
        assert_eq!(db.outbox.probe().await, Err(OutboxError::Absent));
        assert_eq!(db.outbox.migrate().await, Ok(Migrated::Made));
        assert_eq!(db.outbox.probe().await, Ok(()));
    }
}

/// The database as a role of its own sees it, which may do nothing but connect until it is granted something.
pub(crate) async fn as_role(db: &Db, role: &str) -> Outbox {
    let mut owner = db.caller().await;
    owner.run(&format!("CREATE ROLE {role} LOGIN PASSWORD 'x'")).await;
    let (_, rest) = db.url.split_once("://").expect("a URL");
    let host = rest.rsplit_once('@').map_or(rest, |(_, host)| host);
    Outbox::open(&format!("postgres://{role}:x@{host}")).expect("an address")
}

fn role() -> String {
    // Roles are the server's, not the database's.
    format!("relay_{}", std::process::id())
}

#[tokio::test]
async fn a_role_that_may_not_is_told_so_and_one_that_need_not_is_let_through() {
    let db = Db::postgres().await;
    let role = role();
    let outbox = as_role(&db, &role).await;
    let mut owner = db.caller().await;
    // It may read no versions, and the table is there: nothing to do.
    assert_eq!(outbox.migrate().await, Ok(Migrated::UpToDate));
    for granted in ["", "GRANT SELECT ON sender_log TO "] {
        if !granted.is_empty() {
            owner.run(&format!("{granted}{role}")).await;
        }
        let error = outbox.probe().await.expect_err("it may not write");
        assert!(matches!(error, OutboxError::Forbidden(_)), "{error:?}");
    }
    owner
        .run(&format!("GRANT UPDATE, DELETE ON sender_log TO {role}"))
        .await;
    assert_eq!(outbox.probe().await, Ok(()));
    owner
        .run(&format!("GRANT SELECT ON sender_log_migrations TO {role}"))
        .await;
    assert_eq!(outbox.migrate().await, Ok(Migrated::UpToDate));
    owner
        .run("DROP TABLE sender_log_migrations, sender_evidence, sender_log")
        .await;
    owner.run("REVOKE CREATE ON SCHEMA public FROM PUBLIC").await;
    let error = outbox.migrate().await.expect_err("it may not create");
    assert!(matches!(error, OutboxError::Forbidden(_)), "{error:?}");
    outbox.close().await;
    owner.run(&format!("DROP OWNED BY {role}")).await;
    owner.run(&format!("DROP ROLE {role}")).await;
}

#[tokio::test]
async fn the_tables_for_resends_bring_back_no_right_that_was_revoked() {
    let db = Db::postgres().await;
    let role = format!("narrow_{}", role());
    let mut owner = db.caller().await;
    owner.run(&format!("CREATE ROLE {role}")).await;
    owner.run(&format!("GRANT SELECT ON sender_log TO {role}")).await;
    owner.run("DROP TABLE sender_buses, sender_story_epochs").await;
    assert_eq!(db.outbox.migrate().await, Ok(Migrated::Updated));
    for (table, expected) in [("sender_buses", 1), ("sender_evidence", 0)] {
        let sql = format!("SELECT count(*) WHERE has_table_privilege('{role}', '{table}', 'SELECT')");
        assert_eq!(owner.int(&sql).await, expected, "{table}");
    }
    owner.run(&format!("DROP OWNED BY {role}")).await;
    owner.run(&format!("DROP ROLE {role}")).await;
}

/// The columns, constraints, triggers and rights of the outbox's tables.
const CATALOGUE: &str = "
    SELECT concat_ws(' ', table_name, column_name, data_type) FROM information_schema.columns
        WHERE table_name LIKE 'sender%'
    UNION ALL SELECT conname::text FROM pg_constraint WHERE conname LIKE 'sender%'
    UNION ALL SELECT tgname::text FROM pg_trigger WHERE tgname LIKE 'sender%'
    UNION ALL SELECT concat_ws(' ', relname, grantee::regrole, privilege_type)
        FROM pg_class, aclexplode(relacl) WHERE relname LIKE 'sender%'
    ORDER BY 1";

#[tokio::test]
async fn a_migration_and_the_printed_upgrade_end_with_the_same_tables_and_rights() {
    let roles = ["reader", "writer"].map(|kind| format!("{kind}_{}", role()));
    let [reader, writer] = &roles;
    let both = roles.join(", ");
    let server = Db::postgres().await;
    let mut admin = server.caller().await;
    admin
        .run(&format!("CREATE ROLE {reader}; CREATE ROLE {writer}"))
        .await;
    for earlier in [
        "SELECT 1",
        "DROP TABLE sender_buses, sender_story_epochs",
        "DROP TABLE sender_database",
        "DROP TRIGGER sender_log_delete ON sender_log",
        "DROP TABLE sender_evidence, sender_database, sender_buses, sender_story_epochs;
         DROP FUNCTION sender_log_database, sender_log_forget CASCADE;
         ALTER TABLE sender_log DROP COLUMN enqueued_on",
    ] {
        let mut catalogues = Vec::new();
        for way in ["migrate", "script"] {
            let db = Db::postgres().await;
            let mut owner = db.caller().await;
            owner.run(earlier).await;
            owner.run(&format!("GRANT SELECT ON sender_log TO {both}")).await;
            owner
                .run(&format!("GRANT UPDATE, DELETE ON sender_log TO {writer}"))
                .await;
            match way {
                "migrate" => drop(db.outbox.migrate().await.expect("a migration")),
                _ => owner.run(&upgrade_schema(Database::Postgres)).await,
            }
            assert_eq!(
                db.outbox.missing_parts().await,
                Ok(Vec::new()),
                "{way}: {earlier}"
            );
            catalogues.push(owner.texts(CATALOGUE).await);
            owner.run(&format!("DROP OWNED BY {both}")).await;
        }
        assert_eq!(catalogues[0], catalogues[1], "{earlier}");
        let may_write = catalogues[0].contains(&format!("sender_buses {writer} INSERT"));
        assert_eq!(may_write, earlier.contains("sender_buses"), "{earlier}");
    }
    admin.run(&format!("DROP ROLE {both}")).await;
}

#[tokio::test]
async fn row_level_security_is_reported_unless_the_role_gets_every_row() {
    let db = Db::postgres().await;
    let role = format!("hidden_{}", std::process::id());
    let outbox = as_role(&db, &role).await;
    let mut owner = db.caller().await;
    owner
        .run(&format!(
            "CREATE ROLE {role}_team ROLE {role}; GRANT ALL ON sender_log TO {role}"
        ))
        .await;
    assert_eq!(outbox.row_security_warning().await, Ok(None));
    owner
        .run("ALTER TABLE sender_log ENABLE ROW LEVEL SECURITY")
        .await;
    assert_eq!(
        db.outbox.row_security_warning().await,
        Ok(None),
        "the owner sees every row"
    );
    for (policies, is_reported) in [
        (&[][..], true),
        (&["USING (true)"], false),
        (&["TO THIS USING (true)"], false),
        (&["TO THIS_team USING (true)"], false),
        (&["TO pg_monitor USING (true)"], true),
        (&["USING (target = 'bus')"], true),
        (&["USING (target = 'bus')", "USING (true)"], false),
        (&["FOR SELECT USING (true)"], true),
        (&["FOR UPDATE USING (true)"], true),
        (&["FOR SELECT USING (true)", "FOR UPDATE USING (true)"], false),
        (&["AS RESTRICTIVE USING (true)"], true),
        (&["USING (true)", "AS RESTRICTIVE USING (target = 'bus')"], true),
        (
            &["USING (true)", "AS RESTRICTIVE TO pg_monitor USING (false)"],
            false,
        ),
        (
            &["USING (true)", "AS RESTRICTIVE FOR INSERT WITH CHECK (false)"],
            false,
        ),
    ] {
        for (number, policy) in policies.iter().enumerate() {
            let policy = policy.replace("THIS", &role);
            owner
                .run(&format!("CREATE POLICY p{number} ON sender_log {policy}"))
                .await;
        }
        let warning = outbox.row_security_warning().await.expect("read");
        assert_eq!(warning.is_some(), is_reported, "{policies:?}");
        owner
            .run("DROP POLICY IF EXISTS p0 ON sender_log; DROP POLICY IF EXISTS p1 ON sender_log")
            .await;
    }
}
