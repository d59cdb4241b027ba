//! What later releases have added to the outbox.
//!
//! These tables, triggers and columns have no version, because a program of an earlier release, which may only enqueue,
//! would refuse a higher one. `migrate`, `missing_parts` and the printed scripts all follow [`ADDITIONS`].

use std::sync::LazyLock;

use super::conn::{Arg, Conn, Sql};
use super::trace;

/// Tables that are added together, with their triggers.
struct Addition {
    /// Whether a relay sends nothing without it.
    is_required: bool,
    tables: &'static [&'static str],
    /// Creates those of the tables that are not there.
    tables_sql: &'static str,
    /// The same for SQLite, if that needs another text.
    sqlite_tables_sql: Option<&'static str>,
    /// The table into which programs insert, as they do into `sender_log`.
    programs_table: Option<&'static str>,
    /// Triggers on `sender_log`.
    triggers: &'static [&'static str],
    /// Creates them on PostgreSQL, and may run again. It locks the application out of `sender_log` for a moment.
    triggers_sql: &'static str,
    /// The same for SQLite. It is empty if SQLite does not need them.
    sqlite_triggers_sql: &'static str,
}

const ADDITIONS: [Addition; 5] = [
    Addition {
        is_required: true,
        tables: &["sender_evidence", "sender_database"],
        tables_sql: include_str!("../../migrations/evidence.sql"),
        sqlite_tables_sql: None,
        programs_table: None,
        triggers: &["sender_log_database", "sender_log_delete", "sender_log_truncate"],
        triggers_sql: include_str!("../../migrations/postgres/triggers.sql"),
        sqlite_triggers_sql: "",
    },
    Addition {
        is_required: true,
        tables: &["sender_buses", "sender_story_epochs"],
        tables_sql: include_str!("../../migrations/resends.sql"),
        sqlite_tables_sql: None,
        programs_table: None,
        triggers: &[],
        triggers_sql: "",
        sqlite_triggers_sql: "",
    },
    Addition {
        is_required: true,
        tables: &["sender_identity"],
        tables_sql: include_str!("../../migrations/identity.sql"),
        sqlite_tables_sql: None,
        programs_table: None,
        triggers: &[],
        triggers_sql: "",
        sqlite_triggers_sql: "",
    },
    Addition {
        is_required: false,
        tables: &[],
        tables_sql: "",
        sqlite_tables_sql: None,
        programs_table: None,
        triggers: &["sender_log_correlate"],
        triggers_sql: include_str!("../../migrations/postgres/order_group.sql"),
        sqlite_triggers_sql: include_str!("../../migrations/sqlite/order_group.sql"),
    },
    Addition {
        is_required: false,
        tables: &SAVE_TABLES,
        tables_sql: concat!(
            include_str!("../../migrations/postgres/saves.sql"),
            include_str!("../../migrations/stories.sql")
        ),
        sqlite_tables_sql: Some(concat!(
            include_str!("../../migrations/sqlite/saves.sql"),
            include_str!("../../migrations/stories.sql")
        )),
        programs_table: Some("storybus_saves"),
        triggers: &[],
        triggers_sql: "",
        sqlite_triggers_sql: "",
    },
];

const SAVE_TABLES: [&str; 2] = ["storybus_saves", "sender_stories"];

/// A condition for PostgreSQL: the `search_path` leads from the column `name` to a table of another outbox.
pub(super) const IS_OF_ANOTHER_OUTBOX: &str = "EXISTS (SELECT 1 FROM pg_class AS part JOIN pg_class AS log USING (relnamespace)
    WHERE part.oid = to_regclass(name) AND log.relname = 'sender_log' AND log.oid <> to_regclass('sender_log'))";

/// The statements for a trigger would lock `sender_log` first against writers, and then against readers too. That
/// deadlocks with a transaction that has read the table and then inserts. A role that is about to be refused locks nothing.
const LOCK_FIRST: &str =
    "IF pg_has_role((SELECT relowner FROM pg_class WHERE oid = 'sender_log'::regclass), 'USAGE') THEN
    LOCK TABLE sender_log IN ACCESS EXCLUSIVE MODE;
END IF;
";

/// The names as an array of PostgreSQL.
fn array<'a>(names: impl IntoIterator<Item = &'a &'a str>) -> String {
    let quoted: Vec<_> = names.into_iter().map(|name| format!("'{name}'")).collect();
    format!("CAST(ARRAY[{}] AS TEXT[])", quoted.join(", "))
}

impl Addition {
    fn has(&self, name: &str) -> bool {
        self.tables.contains(&name) || self.triggers.contains(&name)
    }

    /// Creates the missing tables, and grants rights on those alone: an administrator may have narrowed
    /// the rights on the others.
    fn postgres_script(&self) -> String {
        let Self {
            tables_sql,
            triggers_sql,
            ..
        } = self;
        let tables = array(self.tables);
        let lock = if self.triggers.is_empty() { "" } else { LOCK_FIRST };
        let grant_insert = self.programs_table.map(grant_insert).unwrap_or_default();
        format!(
            "DO $addition$
DECLARE
    callers_path TEXT := current_setting('search_path');
    outbox_schema regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'sender_log'::regclass);
    new_tables TEXT;
    granted record;
BEGIN
-- Another outbox on the search_path has tables of the same names, so this one's schema comes first.
-- The rest of the path stays, because the database's event triggers may need it.
PERFORM set_config('search_path', outbox_schema::text || ', ' || callers_path, true);
{lock}new_tables := (SELECT string_agg(name, ', ') FROM unnest({tables}) AS name
    WHERE NOT EXISTS (SELECT 1 FROM pg_class WHERE relnamespace = outbox_schema AND relname = name));
IF new_tables IS NOT NULL THEN

{tables_sql}
-- Roles that may use sender_log get the matching rights on the new tables.
FOR granted IN
    SELECT CASE WHEN grantee = 0 THEN 'PUBLIC' ELSE grantee::regrole::text END AS role_name,
        CASE privilege_type WHEN 'SELECT' THEN 'SELECT' ELSE 'INSERT, UPDATE, DELETE' END AS rights
    FROM pg_class, aclexplode(COALESCE(relacl, acldefault('r', relowner)))
    WHERE oid = 'sender_log'::regclass AND privilege_type IN ('SELECT', 'UPDATE')
LOOP
    EXECUTE format('GRANT %s ON %s TO %s', granted.rights, new_tables, granted.role_name);
END LOOP;
{grant_insert}END IF;

{triggers_sql}
PERFORM set_config('search_path', callers_path, true);
END
$addition$;
"
        )
    }
}

/// The part of an addition's script that lets the roles that may enqueue insert into this table, if it is new.
fn grant_insert(table: &str) -> String {
    format!(
        "FOR granted IN
    SELECT CASE WHEN grantee = 0 THEN 'PUBLIC' ELSE grantee::regrole::text END AS role_name
    FROM pg_class, aclexplode(COALESCE(relacl, acldefault('r', relowner)))
    WHERE oid = 'sender_log'::regclass AND privilege_type = 'INSERT' AND '{table}' = ANY (string_to_array(new_tables, ', '))
LOOP
    EXECUTE format('GRANT INSERT ON {table} TO %s', granted.role_name);
END LOOP;
"
    )
}

/// Each addition's script for SQLite and for PostgreSQL.
static SCRIPTS: LazyLock<[[String; 2]; ADDITIONS.len()]> = LazyLock::new(|| {
    ADDITIONS.map(|it| {
        [
            [
                it.sqlite_tables_sql.unwrap_or(it.tables_sql),
                it.sqlite_triggers_sql,
            ]
            .concat(),
            it.postgres_script(),
        ]
    })
});

static MISSING: LazyLock<Sql> = LazyLock::new(|| {
    let tables = || ADDITIONS.iter().flat_map(|addition| addition.tables);
    let with_sqlite_triggers = ADDITIONS.iter().filter(|it| !it.sqlite_triggers_sql.is_empty());
    let of_sqlite = tables().chain(with_sqlite_triggers.flat_map(|it| it.triggers));
    let rows: Vec<_> = of_sqlite
        .chain(&trace::COLUMNS)
        .map(|name| format!("('{name}')"))
        .collect();
    let rows = rows.join(", ");
    let tables = array(tables());
    let triggers = array(ADDITIONS.iter().flat_map(|addition| addition.triggers));
    let (columns, in_sqlite, in_postgres) = (array(&trace::COLUMNS), trace::IN_SQLITE, trace::IN_POSTGRES);
    Sql::each(
        &format!("SELECT column1 FROM (VALUES {rows}) WHERE column1 NOT IN (SELECT name FROM sqlite_master UNION ALL {in_sqlite})"),
        &format!(
            "SELECT name FROM unnest({tables}) AS name
                WHERE NOT EXISTS (SELECT 1 FROM pg_class AS part JOIN pg_class AS log USING (relnamespace)
                    WHERE log.oid = to_regclass('sender_log') AND part.relname = name)
            UNION ALL
            SELECT name FROM unnest({triggers}) AS name
                WHERE NOT EXISTS (SELECT 1 FROM pg_trigger WHERE tgrelid = to_regclass('sender_log') AND tgname = name)
            UNION ALL
            SELECT name FROM unnest({columns}) AS name WHERE name NOT IN ({in_postgres})"
        ),
    )
});

/// The names of the tables, triggers and columns that are not there. Reading them needs no rights.
pub(super) async fn missing(conn: &mut Conn<'_>) -> Result<Vec<String>, sqlx::Error> {
    let rows = conn.rows(&MISSING, &[]).await?;
    rows.iter().map(|row| row.text(0)).collect()
}

/// The tables without which a relay sends nothing.
pub(super) fn required_tables() -> Vec<&'static str> {
    let required = ADDITIONS.iter().filter(|it| it.is_required);
    required.flat_map(|it| it.tables).copied().collect()
}

/// Those of the tables `$1` that this role cannot write, or that belong to another outbox.
static UNUSABLE: LazyLock<Sql> = LazyLock::new(|| {
    Sql::each(
        "SELECT value FROM json_each($1) WHERE value NOT IN (SELECT name FROM sqlite_master)",
        &format!(
            "SELECT name FROM json_array_elements_text(CAST($1 AS json)) AS name
            WHERE {IS_OF_ANOTHER_OUTBOX} OR EXISTS (SELECT 1 FROM unnest(ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE']) AS needed
                WHERE NOT COALESCE(has_table_privilege(to_regclass(name), needed), false))"
        ),
    )
});

/// The names of the required tables and triggers that are missing, or that this role cannot use.
pub(super) async fn unusable(conn: &mut Conn<'_>) -> Result<Vec<String>, sqlx::Error> {
    let tables = serde_json::json!(required_tables()).to_string();
    let replies = conn
        .batch(&[(&UNUSABLE, &[Arg::Text(&tables)]), (&MISSING, &[])])
        .await?;
    let is_required_trigger = |name: &str| {
        ADDITIONS
            .iter()
            .any(|it| it.is_required && it.triggers.contains(&name))
    };
    let mut names = Vec::new();
    if let [tables, missing] = &replies[..] {
        for row in &tables.rows {
            names.push(row.text(0)?);
        }
        for row in &missing.rows {
            names.extend(Some(row.text(0)?).filter(|name| is_required_trigger(name)));
        }
    }
    Ok(names)
}

/// Whether the tables for saves are there, and this role can write them.
pub(super) async fn has_save_tables(conn: &mut Conn<'_>) -> Result<bool, sqlx::Error> {
    let tables = serde_json::json!(SAVE_TABLES).to_string();
    Ok(conn.rows(&UNUSABLE, &[Arg::Text(&tables)]).await?.is_empty())
}

/// A table can lie apart from its outbox. Only its foreign key tells whose it is then.
static FOREIGN_PART: LazyLock<Sql> = LazyLock::new(|| {
    Sql::each(
        "SELECT $1 WHERE 0",
        &format!(
            "SELECT name FROM CAST($1 AS TEXT) AS name WHERE {IS_OF_ANOTHER_OUTBOX}
                OR EXISTS (SELECT 1 FROM pg_constraint JOIN pg_class AS log ON log.oid = confrelid
                    WHERE conrelid = to_regclass(name) AND log.relname = 'sender_log'
                        AND log.oid <> to_regclass('sender_log'))"
        ),
    )
});

/// Whether PostgreSQL's `search_path` leads from this name to a table or an index of another outbox.
pub async fn is_of_another_outbox(conn: &mut Conn<'_>, name: &str) -> Result<bool, sqlx::Error> {
    Ok(conn.row(&FOREIGN_PART, &[Arg::Text(name)]).await?.is_some())
}

fn add_column(definition: &str) -> String {
    format!("ALTER TABLE sender_log ADD COLUMN {definition} TEXT")
}

/// Runs each addition that has one of these names.
pub(super) async fn add(conn: &mut Conn<'_>, missing: &[String]) -> Result<(), sqlx::Error> {
    for (addition, [sqlite, postgres]) in ADDITIONS.iter().zip(&*SCRIPTS) {
        if missing.iter().any(|name| addition.has(name)) {
            conn.script(sqlite, postgres).await?;
        }
    }
    for column in missing
        .iter()
        .filter(|name| trace::COLUMNS.contains(&name.as_str()))
    {
        conn.run(&Sql::new(&add_column(column)), &[]).await?;
    }
    Ok(())
}

/// The SQL of all additions for SQLite. It leaves alone what is there.
///
/// SQLite cannot skip a column that exists, so only the script for a new outbox has the columns.
pub(super) fn for_sqlite(is_new: bool) -> String {
    let columns = match is_new {
        true => trace::COLUMNS.map(|name| add_column(name) + ";\n").concat(),
        false => "-- `storybus outbox migrate` also adds the optional columns traceparent and tracestate.\n"
            .to_owned(),
    };
    let scripts = SCRIPTS.each_ref().map(|[sqlite, _]| sqlite.as_str());
    format!("{}\n{columns}", scripts.join("\n"))
}

/// The SQL of all additions for PostgreSQL. It leaves alone what is there.
pub(super) fn for_postgres() -> String {
    let columns = trace::COLUMNS.map(|name| add_column(&format!("IF NOT EXISTS {name}")) + ";\n");
    let scripts = SCRIPTS.each_ref().map(|[_, postgres]| postgres.as_str());
    format!("{}\n{}", scripts.join("\n"), columns.concat())
}
