//! Interchanges that share a transaction get the results that they would get one after the other.

use std::time::Duration;

use sqlx::{Connection as _, PgConnection};
use storybus_edi::{Checks, Error, enqueue, rule};
use storybus_sender::outbox::extension::Session;
use storybus_sender::outbox::{Filter, RowChanges, State};
use storybus_sender::ports::{Clock as _, SystemClock};
use storybus_sender::{Key, Message, Target};
use tokio::time::timeout;

use crate::fixture::Fixture;
use crate::simulation::Dice;
use crate::support::{Database, PATIENCE, Request, acme, edifact, on_both};

const QUICK_SEEDS: u64 = 24;

fn order(control: u32, number: u32, function: &str) -> String {
    edifact(
        ("hub", "acme"),
        control,
        "ORDERS",
        &format!("BGM+220+PO-{number}+{function}"),
    )
}

/// Originals, changes and cancellations, of which some repeat a number.
fn draw(seed: u64) -> Vec<String> {
    let dice = Dice::new(seed);
    let one = |index| {
        let control = if dice.one_in(12) { 1 } else { index };
        let function = dice.pick(&["9", "9", "5'CNT+7:1", "5'CNT+7:2", "1"]);
        order(control, dice.pick(&[1, 2, 3, 4, 5, 6]), function)
    };
    (1..=dice.pick(&[2, 4, 8])).map(one).collect()
}

fn messages(target: &str, texts: &[String]) -> Vec<Message> {
    let message = |(index, text): (usize, &String)| {
        let (target, key) = (Target::new(target).unwrap(), Key::new(format!("k{index}")).ok());
        Checks::default()
            .message(target, key, text.clone().into())
            .unwrap()
    };
    texts.iter().enumerate().map(message).collect()
}

async fn stored_keys(database: &Database, target: &str) -> Vec<String> {
    let filter = Filter {
        target: Some(target.to_owned()),
        ..Filter::default()
    };
    let entries = database.outbox.list(&filter, 100).await.unwrap();
    entries.into_iter().map(|entry| entry.key).collect()
}

on_both!(
    no_seed_gives_a_batch_another_result_than_its_messages_alone,
    |database| {
        let count = std::env::var("STORYBUS_SEEDS").map_or(QUICK_SEEDS, |text| text.parse().unwrap());
        let (store, checks, mut refused) = (&database.store, Checks::default(), 0);
        for seed in 0..count {
            let (texts, alone, batch) = (draw(seed), format!("alone{seed}"), format!("batch{seed}"));
            let mut expected = None;
            for (index, message) in messages(&alone, &texts).into_iter().enumerate() {
                if let Err((_, error)) = store.enqueue_together(&checks, &mut [message]).await {
                    expected = Some((index, error.to_string().replace(&alone, &batch)));
                    break;
                }
            }
            let result = store
                .enqueue_together(&checks, &mut messages(&batch, &texts))
                .await;
            let refusal = result.err().map(|(index, error)| (index, error.to_string()));
            assert_eq!(refusal, expected, "seed {seed}");
            let keys = match refusal {
                Some(_) => Vec::new(),
                None => stored_keys(&database, &alone).await,
            };
            assert_eq!(stored_keys(&database, &batch).await, keys, "seed {seed}");
            refused += u64::from(refusal.is_some());
        }
        assert!(
            0 < refused && refused < count,
            "{refused} of {count} seeds are refused"
        );
    }
);

on_both!(
    of_inserted_rows_that_are_attempted_together_a_rebuilt_one_is_not_sent,
    |database| {
        let fixture = Fixture::without_checks(database, ("as2", ""), "dedupes = true\nedi = {}").await;
        let texts = [
            order(1, 1, "9"),
            order(2, 2, "9"),
            order(3, 1, "9"),
            order(4, 4, "9"),
        ];
        let outbox = &fixture.database.outbox;
        outbox.enqueue_together(&messages("acme", &texts)).await.unwrap();
        for _ in 0..3 {
            let mut request = Request::accept(&fixture.socket).await;
            request.answer(&fixture.receipt(&request).await).await;
        }
        let mut ends = Vec::new();
        for key in ["k0", "k1", "k2", "k3"] {
            ends.push(fixture.until(key, |entry| entry.state != State::Pending).await);
        }
        let parked = Vec::from_iter(ends.iter().filter(|entry| entry.state != State::Delivered));
        assert_eq!(parked.len(), 1, "{ends:?}");
        assert_eq!(parked[0].last.rule.as_deref(), Some(rule::REFERENCE_REUSED));
        // It has reserved nothing, so its control number is free for another order.
        let control = if parked[0].key == "k0" { 1 } else { 3 };
        let other = Checks::default().message(acme(), Key::new("other").ok(), order(control, 9, "9").into());
        let enqueued = fixture
            .database
            .store
            .enqueue_together(&Checks::default(), &mut [other.unwrap()])
            .await;
        assert_eq!(enqueued.map(|all| all.len()), Ok(1));
    }
);

#[tokio::test]
async fn an_intake_does_not_need_the_lock_of_the_relays() {
    let database = Database::new(Some(storybus_testpg::database().await)).await;
    let mut relay = Session::open(&database.outbox).await.unwrap();
    relay.begin().await.unwrap();
    let stay = "SET LOCAL idle_in_transaction_session_timeout = 0";
    relay.transaction().script("", stay).await.unwrap();
    let mut batch = messages("acme", &[order(1, 1, "9"), order(2, 2, "9")]);
    let enqueued = timeout(
        PATIENCE,
        database.store.enqueue_together(&Checks::default(), &mut batch),
    )
    .await;
    assert_eq!(enqueued.unwrap().map(|all| all.len()), Ok(2));
    relay.commit().await.unwrap();
}

#[tokio::test]
async fn two_batches_with_the_same_numbers_in_opposite_orders_do_not_deadlock() {
    let database = Database::new(Some(storybus_testpg::database().await)).await;
    let texts = Vec::from_iter((1..=300).map(|number| order(number, number, "9")));
    let mut first = messages("acme", &texts);
    let mut second = Vec::from_iter(first.iter().rev().cloned());
    for message in &mut second {
        message.key = Key::new(format!("again-{}", message.key)).unwrap();
    }
    let (store, checks) = (&database.store, Checks::default());
    let results = tokio::join!(
        store.enqueue_together(&checks, &mut first),
        store.enqueue_together(&checks, &mut second)
    );
    let is_reused = |error: &Error| {
        matches!(
            error,
            Error::Refused {
                rule: rule::REFERENCE_REUSED,
                ..
            }
        )
    };
    assert!(
        matches!(&results, (Ok(_), Err((0, error))) | (Err((0, error)), Ok(_)) if is_reused(error)),
        "{:?}",
        (results.0.as_ref().err(), results.1.as_ref().err())
    );
}

#[tokio::test]
async fn an_attempt_that_loses_a_number_to_an_open_transaction_keeps_none_of_its_others() {
    let database = Database::new(Some(storybus_testpg::database().await)).await;
    let mut application = PgConnection::connect(&database.url).await.unwrap();
    let mut watch = PgConnection::connect(&database.url).await.unwrap();
    let fixture = Fixture::without_checks(database, ("as2", ""), "dedupes = true\nedi = {}").await;
    let (checks, all) = (
        Checks::default(),
        messages("acme", &[order(1, 1, "9"), order(2, 1, "9"), order(2, 2, "9")]),
    );
    let mut open = application.begin().await.unwrap();
    enqueue(&mut *open, &checks, &all[0]).await.unwrap();
    fixture.database.outbox.enqueue(&all[1]).await.unwrap();
    let waiting =
        "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'transactionid'";
    let end = SystemClock.elapsed() + PATIENCE;
    while sqlx::query(waiting)
        .fetch_optional(&mut watch)
        .await
        .unwrap()
        .is_none()
    {
        assert!(
            SystemClock.elapsed() < end,
            "the attempt does not wait for the number"
        );
        SystemClock.sleep(Duration::from_millis(10)).await;
    }
    open.commit().await.unwrap();
    fixture.until("k1", |entry| entry.last.detail.is_some()).await;
    // Its next attempt would be an hour away.
    RowChanges(&fixture.database.outbox)
        .resend(&acme(), &all[1].key, None)
        .await
        .unwrap();
    let parked = fixture.until("k1", |entry| entry.state == State::Parked).await;
    assert_eq!(parked.last.rule.as_deref(), Some(rule::REFERENCE_REUSED));
    let enqueued = fixture
        .database
        .store
        .enqueue_together(&checks, &mut all[2..].to_vec())
        .await;
    assert_eq!(enqueued.map(|all| all.len()), Ok(1));
}
