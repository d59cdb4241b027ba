//! PostgreSQL restarts, or a connection goes silent, while a relay stores its partner's answers. Each seed
//! draws the settings, the answers and the fault together.
//!
//! `STORYBUS_SEEDS` sets the number of runs.

mod proxy;
mod round_trips;

use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use http::Response;
use sqlx::{Connection as _, PgConnection};
use storybus_edi::{Store, now};
use storybus_sender::ports::{Clock as _, SystemClock};
use storybus_sender::{Key, Message, Outbox};
use tokio::time::timeout;

use self::proxy::{Effect, Fault, Proxy, pass_a_minute};
use crate::as4::AS4;
use crate::fixture::Fixture;
use crate::simulation::Dice;
use crate::support::{Database, PATIENCE, acme, edifact};

const QUICK_SEEDS: u64 = 16;
/// With its end, since a `BEGIN` has `READ COMMITTED`.
const COMMIT: &str = "COMMIT\0";
/// An answer is stored with at least so many requests. A fault that is drawn for a later one may find none.
const FEWEST_REQUESTS: u32 = 4;

#[derive(Debug)]
struct Scenario {
    table: (&'static str, &'static str),
    dedupes: bool,
    /// For each invoice, whether the partner takes it. Otherwise it answers 429.
    takes: Vec<bool>,
    fault: Fault,
}

impl Scenario {
    fn draw(seed: u64) -> Self {
        let dice = Dice::new(seed);
        let (request, after) = match dice.one_in(2) {
            true => (COMMIT, 0),
            false => ("", dice.pick(&[0, 1, 2, 3, 4, 5, 6])),
        };
        let dedupes = dice.one_in(2);
        // Otherwise the relay begins with one request at a time.
        let count = if dedupes { dice.pick(&[1, 2, 4]) } else { 1 };
        Self {
            table: dice.pick(&[("as2", ""), ("as2", "compress = true"), AS4]),
            dedupes,
            takes: (0..count).map(|_| !dice.one_in(3)).collect(),
            fault: Fault {
                connection: "edi_requests",
                request,
                after,
                reaches_server: dice.one_in(2),
                effect: dice.pick(&[
                    Effect::Restart { refusals: 0 },
                    Effect::Restart { refusals: 3 },
                    Effect::Silence,
                ]),
            },
        }
    }
}

async fn behind_proxy() -> (String, Proxy, Database) {
    let url = storybus_testpg::database().await;
    let proxy = Proxy::before(&url).await;
    let mut database = Database::new(Some(proxy.url.clone())).await;
    database.outbox = database.outbox.unattended();
    database.store = Store::new(database.outbox.clone());
    (url, proxy, database)
}

#[test]
fn no_seed_loses_a_receipt_or_counts_an_attempt_twice() {
    let count = std::env::var("STORYBUS_SEEDS").map_or(QUICK_SEEDS, |text| text.parse().unwrap());
    let failed = Vec::from_iter((0..count).filter(|seed| {
        let scenario = Scenario::draw(*seed);
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let violations = runtime.enable_all().build().unwrap().block_on(run(&scenario));
        println!("seed {seed}: {violations:?} {scenario:?}");
        !violations.is_empty()
    }));
    assert!(failed.is_empty(), "these seeds break a rule: {failed:?}");
}

#[tokio::test]
async fn a_commit_without_an_answer_is_not_repeated_for_an_attempt_that_did_not_arrive() {
    let mut scenario = Scenario::draw(0);
    scenario.takes = vec![false];
    scenario.fault = Fault {
        connection: "edi_requests",
        request: COMMIT,
        after: 0,
        reaches_server: true,
        effect: Effect::Restart { refusals: 0 },
    };
    assert_eq!(run(&scenario).await, [""; 0]);
}

async fn run(scenario: &Scenario) -> Vec<String> {
    let (url, proxy, database) = behind_proxy().await;
    let general = format!(
        "timeout = '30m'\ndedupes = {}\nedi.ack.within = '24h'",
        scenario.dedupes
    );
    let fixture = Fixture::without_checks(database, scenario.table, &general).await;
    let invoice = |number| {
        edifact(
            ("hub", "acme"),
            number,
            "INVOIC",
            &format!("BGM+380+INV-{number}"),
        )
    };
    let mut answers = Vec::new();
    for (number, takes) in (1..).zip(&scenario.takes) {
        let request = fixture.send(&number.to_string(), &invoice(number)).await;
        let answer = match takes {
            true => fixture.receipt(&request).await,
            false => Response::builder().status(429).body(Bytes::new()).unwrap(),
        };
        answers.push((request, answer));
    }
    let struck = proxy.arm(scenario.fault);
    for (request, answer) in &mut answers {
        request.answer(answer).await;
    }
    let struck = tokio::select! {
        biased;
        struck = struck => Some(struck.unwrap()),
        _ = settled(&url) => None,
    };
    let (is_struck, is_at_commit) = (struck.is_some(), struck.is_some_and(|it| it.contains(COMMIT)));
    assert!(
        is_struck || scenario.fault.after >= FEWEST_REQUESTS,
        "the fault has not struck: {scenario:?}"
    );
    if is_struck && scenario.fault.effect == Effect::Silence {
        pass_a_minute().await;
    }

    let mut violations = Vec::new();
    for ((state, arrivals, receipts), takes) in settled(&url).await.into_iter().zip(&scenario.takes) {
        let is_right = match (takes, is_at_commit) {
            (true, _) => (&*state, arrivals, receipts) == ("delivered", 1, 1),
            (false, false) => (&*state, arrivals) == ("pending", 0),
            // The relay cannot know whether the 429 is stored, so the message may stay in doubt.
            (false, true) => state != "delivered" && (0..=1).contains(&arrivals),
        };
        if !is_right {
            violations.push(format!(
                "taken {takes}: {state}, {arrivals} arrivals, {receipts} receipts"
            ));
        }
    }
    violations
}

/// The state, the counted arrivals and the stored receipts of each message, once no attempt is under way.
async fn settled(url: &str) -> Vec<(String, i64, i64)> {
    let mut direct = PgConnection::connect(url).await.unwrap();
    let end = SystemClock.elapsed() + PATIENCE;
    let under_way = "SELECT 1 FROM sender_log WHERE lease_owner IS NOT NULL";
    while sqlx::query(under_way)
        .fetch_optional(&mut direct)
        .await
        .unwrap()
        .is_some()
    {
        assert!(SystemClock.elapsed() < end, "an attempt does not end");
        SystemClock.sleep(Duration::from_millis(10)).await;
    }
    let select = "SELECT state, CAST(arrivals AS BIGINT),
            (SELECT count(*) FROM edi_evidence AS e WHERE e.message_id = id AND kind NOT IN ('request', 'signed'))
        FROM sender_log JOIN edi_requests ON message_id = id ORDER BY id";
    sqlx::query_as(select).fetch_all(&mut direct).await.unwrap()
}

const SILENT_STATEMENT: Fault = Fault {
    connection: "",
    request: COMMIT,
    after: 0,
    reaches_server: false,
    effect: Effect::Silence,
};

/// The calls of a relay's spool, watchers and metrics. The resend shares the connection of the first three.
#[tokio::test]
async fn each_call_of_a_side_task_ends_on_a_silent_connection_and_then_works() {
    let (_, proxy, database) = behind_proxy().await;
    let (outbox, store) = (&database.outbox, &database.store);
    let message = Message {
        target: acme(),
        key: Key::new("1").unwrap(),
        group: None,
        body: b"x".to_vec(),
        content_type: None,
    };
    let (message, contrl) = (&message, crate::support::CONTRL.as_bytes());
    let call = |index: usize| -> Pin<Box<dyn Future<Output = bool>>> {
        Box::pin(async move {
            match index {
                0 => outbox
                    .enqueue_together(std::slice::from_ref(message))
                    .await
                    .is_ok(),
                1 => outbox.show(&message.target, &message.key).await.is_ok(),
                2 => outbox.stats().await.is_ok(),
                3 => outbox.row_security_warning().await.is_ok(),
                4 => store.overdue(now(&SystemClock)).await.is_ok(),
                5 => store.rejections().await.is_ok(),
                6 => store.unmatched_rejections().await.is_ok(),
                _ => store.acknowledge(None, contrl).await.is_ok(),
            }
        })
    };
    for index in 0..8 {
        let struck = proxy.arm(SILENT_STATEMENT);
        let (has_worked, ()) = tokio::join!(timeout(PATIENCE * 2, call(index)), async {
            struck.await.unwrap();
            pass_a_minute().await;
        });
        assert_eq!(has_worked, Ok(false), "call {index}");
        assert!(call(index).await, "call {index}");
    }
}

#[tokio::test]
async fn a_command_keeps_waiting() {
    let (_, proxy, _database) = behind_proxy().await;
    let outbox = Outbox::open(&proxy.url).unwrap();
    let struck = proxy.arm(SILENT_STATEMENT);
    tokio::select! {
        biased;
        migrated = outbox.migrate() => panic!("it has given up: {migrated:?}"),
        () = async {
            struck.await.unwrap();
            pass_a_minute().await;
            pass_a_minute().await;
            SystemClock.sleep(Duration::from_millis(1)).await;
        } => {}
    }
}

/// Otherwise each retry during a long lock would leave a connection waiting on the server, and
/// the transaction of a silent connection would keep its locks.
#[tokio::test]
async fn the_server_ends_a_statement_before_its_client_gives_up() {
    use storybus_sender::outbox::extension::{Session, Sql};
    let (url, _proxy, database) = behind_proxy().await;
    for (outbox, limit) in [(database.outbox, "54s 54s"), (Outbox::open(&url).unwrap(), "0 0")] {
        let mut session = Session::open(&outbox).await.unwrap();
        let select = Sql::new(
            "SELECT current_setting('statement_timeout') || ' ' || current_setting('idle_in_transaction_session_timeout')",
        );
        let row = session.conn().row(&select, &[]).await.unwrap().unwrap();
        assert_eq!(row.text(0).unwrap(), limit);
    }
}
