//! How the databases carry the relay's statements out: by the indexes that are made for them, so that what waits costs nothing.

use super::conn::{Arg, Conn, Sql};
use super::lock::{self, Lock};
use super::{Filter, Outbox, State, operator};
use super::{step, write};

/// The statements, with parameters, and the index that each has to use for what it looks for.
fn statements() -> Vec<(&'static Sql, Vec<Arg<'static>>, &'static str)> {
    const IDS: Arg<'static> = Arg::Text(r#"[{"id": 1}]"#);
    vec![
        (
            &step::DUE,
            vec![Arg::Text("bus"), Arg::Int(64), Arg::Int(1)],
            "sender_log_due",
        ),
        (
            &step::NEWEST_UNTRIED,
            vec![Arg::Text("bus"), Arg::Int(1)],
            "sender_log_due",
        ),
        (
            &step::RELEASE,
            vec![Arg::Text("bus"), Arg::Int(1)],
            "sender_log_due",
        ),
        (
            &step::PLACE_AHEAD,
            vec![Arg::Text("bus"), Arg::Int(256), Arg::Int(1)],
            "sender_log_new",
        ),
        (
            &step::DUE_UNPLACED,
            vec![Arg::Text("bus"), Arg::Int(64), Arg::Int(1)],
            "sender_log_new",
        ),
        (
            &step::DUE_UNPLACED,
            vec![Arg::Text("bus"), Arg::Int(64), Arg::Int(1)],
            "sender_log_line",
        ),
        (
            &step::FOLLOWERS,
            vec![
                Arg::Text(r#"[[1, "1"]]"#),
                Arg::Text("bus"),
                Arg::Int(1),
                Arg::Int(4),
                Arg::Int(49),
            ],
            "sender_log_line",
        ),
        (&step::NEXT_DUE, vec![Arg::Text("bus")], "sender_log_due"),
        (&step::TARGETS, vec![], "sender_log_new"),
        (&step::TARGETS, vec![], "sender_log_due"),
        (
            &step::BEYOND_HORIZON,
            vec![Arg::Text("bus"), Arg::Int(1), Arg::Int(256)],
            "sender_log_due",
        ),
        (
            &step::MOVE_EARLIER,
            vec![IDS, Arg::Int(1), Arg::Int(2), Arg::Int(3)],
            BY_ID,
        ),
        (&step::NEXT_DUE_AMONG, vec![IDS, Arg::Text("bus")], BY_ID),
        (
            &step::PLACE,
            vec![Arg::Text("bus"), Arg::Int(256)],
            "sender_log_new",
        ),
        (
            &step::PLACE,
            vec![Arg::Text("bus"), Arg::Int(256)],
            "sender_log_first",
        ),
        (
            &step::PLACE,
            vec![Arg::Text("bus"), Arg::Int(256)],
            "sender_log_line",
        ),
        (
            &step::CLAIM,
            vec![IDS, Arg::Int(1), Arg::Text("me"), Arg::Int(2)],
            BY_ID,
        ),
        (&step::SETTLED_BEFORE, vec![IDS], BY_ID),
        (&step::PLACE_SELECTED, vec![IDS], BY_ID),
        (&step::SELECTED_PROGRESS, vec![IDS], "sender_log_first"),
        (
            &step::DUE_AMONG,
            vec![IDS, Arg::Text("bus"), Arg::Int(1), Arg::Int(64)],
            BY_ID,
        ),
        (&write::WRITE, vec![IDS], BY_ID),
        (&write::MOVE_UP, vec![Arg::Text("[[1]]")], "sender_log_line"),
        (&write::MOVE_UP, vec![Arg::Text("[[1]]")], "sender_log_first"),
    ]
}

/// Another name for the table's primary key.
const BY_ID: &str = "";

/// SQLite's plans speak of searches and scans.
fn outbox_is_file(plan: &[String]) -> bool {
    plan.iter()
        .any(|line| line.starts_with("SEARCH ") || line.starts_with("SCAN "))
}

/// From version 18 on, PostgreSQL can skip an index's first column. The index of the states then finds
/// an id with one search for each state.
async fn has_skip_scan(conn: &mut Conn<'_>) -> bool {
    let version = Sql::each("SELECT '0'", "SELECT current_setting('server_version_num')");
    let rows = conn.rows(&version, &[]).await.expect("the version");
    rows[0].text(0).expect("text").parse::<u32>().expect("a number") >= 180_000
}

async fn check_plans(conn: &mut Conn<'_>) {
    let has_skip_scan = has_skip_scan(conn).await;
    lock::begin(conn, Lock::Relays).await.expect("begun");
    for (sql, args, index) in statements() {
        let mut plan = conn.explain(sql, &args).await.expect("a plan");
        for n in 1..plan.len() {
            if has_skip_scan && plan[n].contains("Index Cond: (id = ") {
                plan[n - 1] = plan[n - 1].replace("sender_log_state", "sender_log_pkey");
            }
        }
        let index = match (index, outbox_is_file(&plan)) {
            (BY_ID, true) => "sender_log USING INTEGER PRIMARY KEY",
            (BY_ID, false) => "sender_log_pkey",
            (index, _) => index,
        };
        // By that, and by nothing that grows with the backlog: reading it whole, or the index of the states, which holds every row.
        assert!(plan.iter().any(|line| line.contains(index)), "{index}: {plan:#?}");
        let bad = plan.iter().any(|line| {
            line.contains("Seq Scan on sender_log")
                || line.starts_with("SCAN sender_log")
                || line.contains("sender_log_state")
        });
        assert!(!bad, "{plan:#?}");
        // PostgreSQL must use the primary key to look rows up, and never to walk through them.
        let walks = plan
            .windows(2)
            .any(|lines| lines[0].contains("sender_log_pkey") && !lines[1].contains("id = "));
        assert!(!walks, "{plan:#?}");
    }
    conn.roll_back().await.expect("rolled back");
}

async fn by_their_indexes(outbox: &Outbox) {
    outbox.migrate().await.expect("migrated");
    let mut own = outbox.connect().await.expect("connected");
    let mut conn = own.conn();
    // A backlog that no statistics know of yet.
    conn.script(
        "WITH RECURSIVE s(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < 20000)
         INSERT INTO sender_log (target, key, order_group, payload) SELECT 'bus', n, n % 100, 'x' FROM s",
        "INSERT INTO sender_log (target, key, order_group, payload) SELECT 'bus', n, n % 100, 'x' FROM generate_series(1, 20000) AS n",
    )
    .await
    .expect("a backlog");
    check_plans(&mut conn).await;
    // An operator's lists read a part of an index, and of the table what they show.
    let group = Some(String::from("7"));
    let target = Some(String::from("bus"));
    for (filter, index) in [
        (
            Filter {
                group: group.clone(),
                ..Filter::default()
            },
            "sender_log_line",
        ),
        (
            Filter {
                group,
                target: target.clone(),
                ..Filter::default()
            },
            "sender_log_line",
        ),
        (
            Filter {
                state: Some(State::Parked),
                ..Filter::default()
            },
            "sender_log_state",
        ),
        (
            Filter {
                target,
                ..Filter::default()
            },
            "sender_log_state",
        ),
        (Filter::default(), "sender_log_state"),
    ] {
        let (sql, args) = operator::listing(&filter, 50);
        let plan = conn.explain(&sql, &args).await.expect("a plan");
        assert!(
            plan.iter().any(|line| line.contains(index)),
            "{filter:?}: {plan:#?}"
        );
        let whole = |line: &String| line.contains("Seq Scan on sender_log") || *line == "SCAN sender_log";
        assert!(!plan.iter().any(whole), "{filter:?}: {plan:#?}");
    }
}

#[tokio::test]
async fn on_sqlite() {
    let dir = tempfile::tempdir().expect("a directory");
    let outbox =
        Outbox::open(&format!("sqlite:{}", dir.path().join("outbox.db").display())).expect("an address");
    by_their_indexes(&outbox).await;
}

#[tokio::test]
async fn on_postgres() {
    let outbox = Outbox::open(&storybus_testpg::database().await).expect("an address");
    by_their_indexes(&outbox).await;
}

/// With these statistics, the primary key looks like the quickest way to a target's or a group's oldest message.
#[tokio::test]
async fn on_postgres_after_analyze() {
    let one_story = "INSERT INTO sender_log (target, key, order_group, payload) SELECT 'bus', n, '1', 'x' FROM generate_series(1, 600) AS n;
        UPDATE sender_log SET turn = CASE id WHEN 1 THEN 'first' ELSE 'waiting' END WHERE id < 257; ANALYZE sender_log";
    let import = "INSERT INTO sender_log (target, key, payload, state, turn) SELECT 'bus', -n, 'x', 'delivered', NULL FROM generate_series(1, 15000) AS n;
        INSERT INTO sender_log (target, key, order_group, payload) SELECT 'bus', n, n % 1000, 'x' FROM generate_series(1, 6000) AS n; ANALYZE sender_log";
    for rows in [one_story, import] {
        let outbox = Outbox::open(&storybus_testpg::database().await).expect("an address");
        outbox.migrate().await.expect("migrated");
        let mut own = outbox.connect().await.expect("connected");
        own.conn().script("", rows).await.expect("the rows");
        check_plans(&mut own.conn()).await;
    }
}
