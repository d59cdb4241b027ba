//! What the database's side does between two uses of an outbox, and how its address is read.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use sqlx::postgres::PgConnectOptions;
use sqlx::{ConnectOptions as _, Connection as _, PgConnection};
use storybus_sender::answer::Answer;
use storybus_sender::outbox::{Enqueued, Outbox, OutboxError, State, enqueue};
use storybus_sender::ports::{Clock as _, SystemClock};
use storybus_sender::transport::{Attempt, Claimed, Delivery, Outgoing, Transport};
use tokio::sync::Notify;

use crate::relay::Running;
use crate::support::clock::HandClock;
use crate::support::recorder::Told;
use crate::support::{Db, Partner, Recorder, SOON, message};

/// Ends the outbox's connections, as a restart of the server does.
async fn cut_off(db: &Db) {
    let cut = "SELECT count(pg_terminate_backend(pid, 10000)) FROM pg_stat_activity WHERE application_name = 'storybus' AND datname = current_database()";
    assert!(db.caller().await.int(cut).await > 0, "there was a connection");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restart_of_the_database_is_no_failure_of_what_comes_after_it() {
    let db = Db::postgres().await;
    db.enqueue(&message("before")).await;
    for name in ["after", "later"] {
        cut_off(&db).await;
        let enqueued = db.outbox.enqueue(&message(name)).await;
        assert!(matches!(enqueued, Ok(Enqueued::New { .. })), "{enqueued:?}");
    }
    cut_off(&db).await;
    assert_eq!(db.state("before").await, State::Pending);
}

/// Waits for the database as long as its relay lets it, as a transport does that has a receipt to store.
struct Storing(HandClock, Notify);

#[async_trait]
impl Transport for Storing {
    async fn attempt(&self, message: Outgoing<'_>, how: Attempt) -> Answer {
        Partner::new().attempt(message, how).await
    }

    async fn deliver(&self, claimed: Claimed<'_>, how: Attempt) -> Delivery {
        self.1.notify_one();
        while claimed.relay_awaits_database() {
            self.0.sleep(Duration::from_secs(1)).await;
        }
        Delivery::Answered(self.attempt(claimed.message, how).await)
    }

    fn attempt_timeout(&self) -> Option<Duration> {
        Some(Duration::from_mins(20))
    }

    fn memory(&self) -> Duration {
        Duration::ZERO
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stop_does_not_wait_for_a_transport_that_waits_for_the_database() {
    let db = Db::sqlite().await;
    let sent = message("a");
    db.enqueue(&sent).await;
    let (transport, recorder) = (
        Arc::new(Storing(db.clock.clone(), Notify::new())),
        Recorder::new(),
    );
    let relay = db
        .relay(&Partner::new(), &recorder)
        .transport(sent.target, transport.clone());
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let outage = async {
        transport.1.notified().await;
        db.caller()
            .await
            .run("ALTER TABLE sender_log RENAME TO away")
            .await;
        drop(stop);
        loop {
            SystemClock.sleep(Duration::from_millis(1)).await;
            db.clock.advance(Duration::from_millis(200));
        }
    };
    let began = db.clock.elapsed();
    tokio::select! {
        ended = relay.run(async { drop(stopped.await) }) => assert!(ended.is_err()),
        () = outage => {}
    }
    assert!(
        db.clock.elapsed() - began < Duration::from_mins(10),
        "the attempt ran into its time limit"
    );
}

#[tokio::test]
async fn a_server_that_says_nothing_is_not_waited_for_without_end() {
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0")
        .await
        .expect("a port");
    let address = silent.local_addr().expect("an address");
    let outbox = Outbox::open(&format!("postgres://me@{address}/app?connect_timeout=1")).expect("an address");
    let error = tokio::time::timeout(SOON, outbox.migrate())
        .await
        .expect("it ends")
        .expect_err("nobody answers");
    assert!(error.to_string().contains("no connection within 1 s"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_relay_leaves_a_database_that_takes_no_writes() {
    let db = Db::postgres().await;
    let mut owner = db.caller().await;
    let name = owner.texts("SELECT current_database()").await.remove(0);
    let read_only = format!("ALTER DATABASE {name} SET default_transaction_read_only");
    owner.run(&format!("{read_only} = on")).await;
    let outbox = Outbox::open(&db.address).expect("an address");
    let error = outbox.probe().await.expect_err("it takes no writes");
    assert!(matches!(&error, OutboxError::Database(_)), "{error:?}");
    assert!(error.to_string().contains("a failover is under way"), "{error}");
    outbox.stats().await.expect("it can be read");
    let (partner, recorder) = (Partner::new(), Recorder::new());
    let relay = Running::start(db.relay_on(&outbox, &partner, &recorder));
    let troubled =
        |told: &Told| matches!(told, Told::Troubled(text) if text.contains("a failover is under way"));
    recorder.until(|told| told.iter().any(troubled)).await;
    // A setting of the database counts for new connections, as a change of its address does.
    owner.run("SET default_transaction_read_only = off").await;
    owner.run(&format!("{read_only} = off")).await;
    outbox
        .enqueue(&message("a"))
        .await
        .expect("it has a new connection");
    db.while_time_passes(recorder.ended(1)).await;
    relay.stop().await;
    assert_eq!(db.state("a").await, State::Delivered);
}

/// A caller's own connections may go through a pooler, too: in a transaction that sqlx knows of, in one that it does not, and in none.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PgBouncer: apt-get install pgbouncer, then cargo test --no-default-features --test suite -- --ignored pooled"]
async fn pooled_callers_enqueue_in_whatever_transaction() {
    let db = Db::pooled().await;
    let options: PgConnectOptions = db.address.parse().expect("a URL");
    let options = options.extra_float_digits(None);
    let callers = (0..8).map(|caller| {
        let options = options.clone();
        tokio::spawn(async move {
            let mut conn: PgConnection = options.connect().await.expect("a connection");
            for n in 0..20 {
                let name = format!("c{caller}-{n}");
                let enqueued = match n % 3 {
                    0 => enqueue(&mut conn, &message(&name)).await,
                    1 => {
                        let mut tx = conn.begin().await.expect("begun");
                        let enqueued = enqueue(&mut *tx, &message(&name)).await;
                        tx.commit().await.expect("committed");
                        enqueued
                    }
                    _ => {
                        sqlx::raw_sql("BEGIN").execute(&mut conn).await.expect("begun");
                        let enqueued = enqueue(&mut conn, &message(&name)).await;
                        sqlx::raw_sql("COMMIT")
                            .execute(&mut conn)
                            .await
                            .expect("committed");
                        enqueued
                    }
                };
                assert!(
                    matches!(enqueued, Ok(Enqueued::New { .. })),
                    "{name}: {enqueued:?}"
                );
            }
        })
    });
    for caller in callers.collect::<Vec<_>>() {
        caller.await.expect("enqueued");
    }
    assert_eq!(
        db.caller().await.int("SELECT count(*) FROM sender_log").await,
        160
    );
}

#[test]
fn settings_without_effect_are_refused_or_told_of() {
    for schema in ["schema", "currentSchema", "search_path"] {
        let error = Outbox::open(&format!("postgres://me@127.0.0.1/app?{schema}=planning"));
        let error = error.expect_err(schema).to_string();
        assert!(
            error.contains(schema) && error.contains("options=-c%20search_path%3Dplanning"),
            "{error}"
        );
    }
    let error = Outbox::open("sqlite:outbox.db?mode=rwc").expect_err("it is no file");
    assert!(error.to_string().contains("takes no settings"), "{error}");
    let error =
        Outbox::open("postgres://me@127.0.0.1/app?connect_timeout=soon").expect_err("it is no number");
    assert!(error.to_string().contains("a number of seconds"), "{error}");
    let warnings = |address: &str| {
        let outbox = Outbox::open(address).expect(address);
        outbox.warnings().join("\n")
    };
    assert_eq!(
        warnings("postgres://me@127.0.0.1/app?sslcrl=x&channel_binding=require&sslmode=disable"),
        "sslcrl in the outbox's address has no effect\nchannel_binding in the outbox's address has no effect"
    );
    for verified in [
        "outbox.db",
        "postgres:///app?host=/run/postgresql",
        "postgres://me@localhost/app",
        "postgres://me@[::1]:5432/app",
        "postgres://me@db.example/app?sslmode=verify-full&sslrootcert=ca.pem",
        "postgres://me@db.example/app?sslrootcert=system",
        "postgres://me@db.example/app",
        "postgres:///app?hostaddr=192.0.2.7",
    ] {
        assert_eq!(warnings(verified), "", "{verified}");
    }
    for (mode, risk) in [
        ("?sslmode=prefer", "may be unencrypted"),
        ("?sslmode=disable", "is not encrypted"),
        ("?sslmode=require", "its certificate is not verified"),
        ("?sslmode=verify-ca", "may be another host's"),
    ] {
        let told = warnings(&format!("postgres://me:s3cret@db.example/app{mode}"));
        assert!(
            told.contains("db.example") && told.contains(risk) && told.contains("sslmode=verify-full"),
            "{told}"
        );
        assert!(!told.contains("s3cret"), "{told}");
    }
    let told = warnings("postgres:///app?hostaddr=192.0.2.7&sslmode=require");
    assert!(told.contains("192.0.2.7"), "{told}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_schema_of_its_own_holds_the_table() {
    let db = Db::postgres().await;
    let mut owner = db.caller().await;
    owner.run("CREATE SCHEMA planning").await;
    let outbox =
        Outbox::open(&format!("{}&options=-c%20search_path%3Dplanning", db.url)).expect("an address");
    outbox.migrate().await.expect("migrated");
    outbox.enqueue(&message("a")).await.expect("enqueued");
    assert_eq!(owner.texts("SELECT key FROM planning.sender_log").await, ["a"]);
    assert_eq!(owner.int("SELECT count(*) FROM public.sender_log").await, 0);
}

/// A later version of this program has changed the table: neither relays nor operators of this one know what it means.
async fn of_a_later_version(db: &Db) {
    db.outbox.close().await;
    let insert = "INSERT INTO sender_log_migrations (version, applied_at) VALUES (1000, 0)";
    db.caller().await.run(insert).await;
    let newer = |error: &OutboxError| matches!(error, OutboxError::Newer { found: 1000, .. });
    for result in [
        db.outbox.migrate().await.map(drop),
        db.outbox.probe().await,
        db.outbox.stats().await.map(drop),
    ] {
        assert!(result.as_ref().is_err_and(newer), "{result:?}");
    }
    let relay = db.relay(&Partner::new(), &Recorder::new());
    let ended = tokio::time::timeout(SOON, relay.run(std::future::pending())).await;
    let ended = ended.expect("no waiting mends that");
    assert!(ended.as_ref().is_err_and(newer), "{ended:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outbox_of_a_later_version_is_refused_by_all() {
    of_a_later_version(&Db::sqlite().await).await;
    of_a_later_version(&Db::postgres().await).await;
}
