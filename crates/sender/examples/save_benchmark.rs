//! The Rust part of `clients/bench-saves`: prints the seconds of an enqueue and of a save, for each state.

#![expect(clippy::print_stdout, reason = "the benchmark reads the output")]

use std::error::Error;

use serde_json::Value;
use sqlx::{Connection as _, PgConnection, SqliteConnection};
use storybus_sender::envelope::Draft;
use storybus_sender::outbox::Conn;
use storybus_sender::ports::{Clock as _, SystemClock, SystemRandom};
use storybus_sender::{StoryOutbox, Target, enqueue};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let address = std::env::args().nth(1).ok_or("give the address of an outbox")?;
    if address.contains("://") {
        measure(Conn::from(&mut PgConnection::connect(&address).await?)).await
    } else {
        measure(Conn::from(&mut SqliteConnection::connect(&address).await?)).await
    }
}

async fn measure(conn: Conn<'_>) -> Result<(), Box<dyn Error>> {
    let mut conn = conn.in_transaction();
    let input: Vec<Value> = serde_json::from_slice(&std::fs::read("states.json")?)?;
    let (system, states) = input.split_first().ok_or("states.json is empty")?;
    let target = Target::new("bus")?;
    let stories = StoryOutbox::new(target.clone(), system.clone());
    for state in states {
        let began = SystemClock.elapsed();
        conn.script("BEGIN", "BEGIN").await?;
        let draft = Draft::new("story.context")
            .originating_system(system)
            .payload(state);
        let built = draft.build(&SystemClock, &SystemRandom)?;
        enqueue(conn.reborrow(), &built.into_message(target.clone())?).await?;
        conn.script("COMMIT", "COMMIT").await?;
        let enqueued = SystemClock.elapsed();
        conn.script("BEGIN", "BEGIN").await?;
        stories
            .save(conn.reborrow(), state)
            .await?
            .ok_or("nothing was enqueued")?;
        conn.script("COMMIT", "COMMIT").await?;
        let saved = SystemClock.elapsed();
        println!(
            "{} {}",
            (enqueued - began).as_secs_f64(),
            (saved - enqueued).as_secs_f64()
        );
    }
    Ok(())
}
