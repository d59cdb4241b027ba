//! The Rust part of `clients/bench-saves`: prints the seconds of an enqueue, of a save and of a save with
//! validation, for each pair of states.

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
    let validating = StoryOutbox::new(target.clone(), system.clone());
    let stories = validating.clone().without_validation();
    for pair in states.as_chunks::<2>().0 {
        let began = SystemClock.elapsed();
        conn.script("BEGIN", "BEGIN").await?;
        let draft = Draft::new("story.context")
            .originating_system(system)
            .payload(&pair[0]);
        let built = draft.build(&SystemClock, &SystemRandom)?;
        enqueue(conn.reborrow(), &built.into_message(target.clone())?).await?;
        conn.script("COMMIT", "COMMIT").await?;
        let enqueued = (SystemClock.elapsed() - began).as_secs_f64();
        let saved = time_save(conn.reborrow(), &stories, &pair[0]).await?;
        let validated = time_save(conn.reborrow(), &validating, &pair[1]).await?;
        println!("{enqueued} {saved} {validated}");
    }
    Ok(())
}

async fn time_save(mut conn: Conn<'_>, stories: &StoryOutbox, state: &Value) -> Result<f64, Box<dyn Error>> {
    let began = SystemClock.elapsed();
    conn.script("BEGIN", "BEGIN").await?;
    stories
        .save(conn.reborrow(), state)
        .await?
        .ok_or("nothing was enqueued")?;
    conn.script("COMMIT", "COMMIT").await?;
    Ok((SystemClock.elapsed() - began).as_secs_f64())
}
