//! A relay that is stopped, and goes on after another took its messages over, changes nothing.

use std::time::Duration;

use rustix::process::Signal;

use crate::bus::Home;
use crate::chaos::consumer;
use crate::chaos::desk::Desk;
use crate::chaos::dice::Dice;
use crate::chaos::processes::{Bus, Log, PATIENCE, RelaySetup};
use crate::chaos::proxy::{Fate, Mode, Proxy};
use crate::chaos::{SOON, until};

const STORIES: u32 = 12;

/// Half of what the stopped relay sends has reached the bus, whose answers wait for it; the other half reaches the bus only after the relay
/// that took over is done.
pub(crate) async fn wakes_up_after_another_took_over(home: &Home, url: &str) {
    let mut dice = Dice::of_this_run();
    let mut desk = Desk::found(url, STORIES).await;
    let bus = Bus::first(home).await;
    let proxy = Proxy::start(&bus.address, PATIENCE, Mode::Hold, dice.fork()).await;
    desk.run("BEGIN").await;
    for story in 0..STORIES {
        for _ in 0..3 {
            desk.tell(i64::from(story), &mut dice).await;
        }
    }
    desk.run("COMMIT").await;
    let start = |name| {
        let mut setup = RelaySetup::new(home, name, url, proxy.url.clone(), &bus);
        // On a busy machine, a shorter attempt can end before the relay is stopped.
        setup.timeout = Duration::from_mins(10);
        setup.start(Log::Kept)
    };
    let stopped = start("stopped");
    proxy
        .until(|tally| {
            tally
                .get(&Fate::Held)
                .is_some_and(|held| *held >= u64::from(STORIES))
        })
        .await;
    stopped.signal(Signal::STOP);
    proxy.set(Mode::Fair);
    let claims = "SELECT count(*) FROM sender_log WHERE lease_owner IS NOT NULL";
    let claims = usize::try_from(desk.number(claims).await).expect("a count");
    let end_leases = "UPDATE sender_log SET lease_until = last_attempt_at, due_at = last_attempt_at
        WHERE state = 'pending' AND lease_owner IS NOT NULL";
    desk.run(end_leases).await;
    let other = start("other");
    let delivered = "SELECT count(*) FROM sender_log WHERE state = 'delivered'";
    let expected = i64::from(STORIES) * 3;
    until("a delivery by the other", SOON, async || {
        (desk.number(delivered).await == expected).then_some(())
    })
    .await;
    let rows = desk.rows().await;
    proxy.let_go();
    stopped.signal(Signal::CONT);
    // It learns what became of its attempts, and wants to write that down before it ends.
    assert!(stopped.stop().await.success());
    assert_eq!(desk.rows().await, rows);
    let told = std::fs::read_to_string(home.path("stopped.log")).expect("its log");
    let taken_over = told.matches("has taken this message over").count();
    // Until it notices the stop, it also sends the followers of its runs.
    assert!(
        (STORIES as usize..=claims).contains(&taken_over),
        "it found that {taken_over} of {claims} leases were over"
    );
    assert!(other.stop().await.success());
    assert_eq!(desk.rows().await, rows);
    consumer::assert_delivered_once(&bus, &desk.written().await).await;
}
