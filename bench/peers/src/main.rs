//! The client of `bench/peers/run.py`: `peers-load SYSTEM PORT publish|batches|pull|latency MESSAGES`.
//! The variable `STORIES` says how many stories a publish spreads its messages over.
//!
//! It shares the processors with the server. So it speaks each protocol itself, with a thread for
//! each connection, and no system gets a faster or slower library than another.

#![expect(clippy::print_stdout, reason = "a tool for the terminal")]
#![expect(clippy::disallowed_methods, reason = "it measures real time")]

mod nats;
mod postgres;
mod rabbitmq;
mod redis;
mod snapshots;
mod storybus;
mod wire;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use snapshots::Snapshots;
use wire::{Purpose, Queue, Result, Wire};

const PRODUCERS: usize = 16;
const CONSUMERS: usize = 4;
const STORIES: usize = 2000;
const BATCH: usize = 10;
/// After this time, messages that have not arrived count as lost.
const PATIENCE: Duration = Duration::from_secs(300);

type Connect<'a> = &'a dyn Fn(Purpose) -> Result<Box<dyn Queue>>;

fn main() -> Result<()> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let [system, port, task, messages] = words.as_slice() else {
        return Err("usage: peers-load SYSTEM PORT publish|batches|pull|latency MESSAGES".into());
    };
    let connect = |purpose| -> Result<Box<dyn Queue>> {
        let wire = Wire::connect(port.parse()?)?;
        Ok(match system.as_str() {
            "storybus" => Box::new(storybus::Client::new(wire)?),
            "postgres" => Box::new(postgres::Client::new(wire, purpose)?),
            "rabbitmq" => Box::new(rabbitmq::Client::new(wire, purpose)?),
            "nats" => Box::new(nats::Client::new(wire)?),
            "redis" => Box::new(redis::Client::new(wire)?),
            _ => return Err(format!("unknown system {system}").into()),
        })
    };
    let messages = messages.parse()?;
    let (took, mut times) = match task.as_str() {
        "publish" => publish(&connect, messages, 1)?,
        "batches" => publish(&connect, messages, 100)?,
        "pull" => pull(&connect, messages)?,
        "latency" => latency(&connect, messages)?,
        _ => return Err(format!("unknown task {task}").into()),
    };
    times.sort();
    let ms = |percent: usize| {
        times
            .get(times.len() * percent / 100)
            .map_or(0.0, |time| time.as_secs_f64() * 1e3)
    };
    let rate = messages as f64 / took.as_secs_f64();
    println!(r#"{{"rate": {rate}, "p50": {}, "p99": {}}}"#, ms(50), ms(99));
    Ok(())
}

/// Runs `work` on a thread for each connection.
fn on_each<T: Send>(
    connections: Vec<Box<dyn Queue>>,
    work: impl Fn(&mut dyn Queue) -> Result<T> + Sync,
) -> Result<Vec<T>> {
    thread::scope(|scope| {
        let spawn = |mut queue: Box<dyn Queue>| {
            let work = &work;
            scope.spawn(move || work(&mut *queue))
        };
        let threads: Vec<_> = connections.into_iter().map(spawn).collect();
        threads
            .into_iter()
            .map(|thread| thread.join().map_err(|_| "a thread panicked")?)
            .collect()
    })
}

/// Each connection has one request with so many `lines` in flight. Returns the whole time and that of each request.
fn publish(connect: Connect<'_>, messages: usize, lines: usize) -> Result<(Duration, Vec<Duration>)> {
    let connections = (0..PRODUCERS).map(|_| connect(Purpose::Publish));
    let connections = connections.collect::<Result<_>>()?;
    let stories = std::env::var("STORIES").map_or(Ok(STORIES), |stories| stories.parse())?;
    let (taken, began) = (AtomicUsize::new(0), Instant::now());
    let times = on_each(connections, |queue| {
        let (mut snapshots, mut times) = (Snapshots::new(stories / PRODUCERS), Vec::new());
        while taken.fetch_add(lines, Ordering::Relaxed) < messages {
            let bodies: Vec<String> = (0..lines).map(|_| snapshots.next()).collect();
            let sent = Instant::now();
            match &bodies[..] {
                [body] => queue.publish(body)?,
                bodies => queue.publish_batch(bodies)?,
            }
            times.push(sent.elapsed());
        }
        Ok(times)
    })?;
    Ok((began.elapsed(), times.concat()))
}

/// Receives and acknowledges all messages. Returns the time until the last acknowledgment.
fn pull(connect: Connect<'_>, messages: usize) -> Result<(Duration, Vec<Duration>)> {
    let connections = (0..CONSUMERS).map(|_| connect(Purpose::Receive(BATCH)));
    let connections = connections.collect::<Result<_>>()?;
    let (received, began) = (AtomicUsize::new(0), Instant::now());
    let ends = on_each(connections, |queue| {
        let mut last = Duration::ZERO;
        while received.load(Ordering::Relaxed) < messages && began.elapsed() < PATIENCE {
            let count = queue.receive(BATCH, false)?;
            if count > 0 {
                queue.acknowledge()?;
                received.fetch_add(count, Ordering::Relaxed);
                last = began.elapsed();
            }
        }
        Ok(last)
    })?;
    match received.into_inner() {
        all if all == messages => Ok((ends.into_iter().max().unwrap_or_default(), Vec::new())),
        other => Err(format!("{other} messages arrived instead of {messages}").into()),
    }
}

/// The time from each publish until a waiting consumer has the message, on an idle system.
fn latency(connect: Connect<'_>, messages: usize) -> Result<(Duration, Vec<Duration>)> {
    let mut producer = connect(Purpose::PublishAndNotify)?;
    let mut consumer = connect(Purpose::Receive(1))?;
    let (arrived, arrivals) = mpsc::channel();
    let consuming = thread::spawn(move || -> Result<()> {
        for _ in 0..messages {
            while consumer.receive(1, true)? == 0 {}
            let at = Instant::now();
            consumer.acknowledge()?;
            arrived.send(at)?;
        }
        Ok(())
    });
    let (mut snapshots, mut times, began) = (Snapshots::new(STORIES / PRODUCERS), Vec::new(), Instant::now());
    for _ in 0..messages {
        // Long enough for the consumer to wait again.
        thread::sleep(Duration::from_millis(5));
        let body = snapshots.next();
        let sent = Instant::now();
        producer.publish(&body)?;
        match arrivals.recv_timeout(PATIENCE) {
            Ok(at) => times.push(at - sent),
            Err(mpsc::RecvTimeoutError::Disconnected) => break,
            Err(mpsc::RecvTimeoutError::Timeout) => return Err("a message did not arrive".into()),
        }
    }
    consuming.join().map_err(|_| "the consumer panicked")??;
    Ok((began.elapsed(), times))
}
