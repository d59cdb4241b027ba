//! `storybus pull`: receives, prints and acknowledges messages.

use std::io::{self, Write};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use storybus_client::{Consumer, Error, Message, Retrying};
use storybus_host::signals::Stop;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::exit::{self, Failure};
use crate::output::json::{Layout, layout, plain};
use crate::output::times::patience;
use crate::output::{self, refusals};
use crate::runtime::block_on;
use crate::settings::{BusArgs, Who};

/// How long one receive waits with `--follow`.
const LONG_POLL: Duration = Duration::from_secs(20);
/// How long to retry without `--follow`.
const PATIENCE: Duration = Duration::from_secs(60);
/// After Ctrl-C: how long the reader may take for messages that are being printed, and the bus for their acknowledgement.
const LAST_PRINT: Duration = Duration::from_secs(1);
const LAST_ACK: Duration = Duration::from_secs(5);
/// The most messages of one receive.
const BATCH: u8 = 10;

/// `storybus pull`.
#[derive(Debug, Args)]
#[command(
    after_help = "A message is acknowledged after it was printed. An unacknowledged message is delivered again after its visibility timeout (60 s by
default); until then it holds back the later messages of its story. Without --follow the command ends when no message is available.

Exit codes: 0 done, also after Ctrl-C; 3 refused by the bus; 4 gave up; 2 a flag or the credentials cannot be used.

Examples:
  storybus pull
  storybus pull --follow --json"
)]
pub struct PullArgs {
    /// Wait for new messages until Ctrl-C, also while the bus is unreachable
    #[arg(long)]
    follow: bool,
    /// Stop after N messages
    #[arg(long, value_name = "N", value_parser = parse_max)]
    max: Option<u64>,
    /// How long to retry when the bus is unreachable, in seconds or as 90s, 10m or 1h30m [default: 60; with --follow: no limit]
    #[arg(long, value_name = "SPAN", value_parser = patience)]
    patience: Option<Duration>,
    /// Do not acknowledge the messages: they are delivered again. Each time uses one of a message's attempts
    #[arg(long)]
    no_ack: bool,
    /// Acknowledge the printed messages (the default)
    #[arg(long, conflicts_with = "no_ack")]
    ack: bool,
    /// Move the printed messages to the dead letters with this reason, of 1 to 1,000 characters, so that they do not hold back
    /// their stories. An operator can redrive them
    #[arg(long, value_name = "REASON", conflicts_with_all = ["no_ack", "ack"], value_parser = parse_reason)]
    reject: Option<String>,
    /// Print one line of JSON per message, with its receipt handle
    #[arg(long)]
    json: bool,
    /// The bus.
    #[command(flatten)]
    bus: BusArgs,
}

fn parse_reason(text: &str) -> Result<String, &'static str> {
    if (1..=1000).contains(&text.chars().count()) {
        Ok(text.to_owned())
    } else {
        Err("give a reason of 1 to 1,000 characters")
    }
}

fn parse_max(text: &str) -> Result<u64, &'static str> {
    match text.parse() {
        Ok(max) if max > 0 => Ok(max),
        _ => Err("give a number from 1 up"),
    }
}

/// Runs it.
pub fn pull(args: PullArgs) -> Result<u8, Failure> {
    let (config, authorities) = args.bus.config(Who::Consumer)?;
    let consumer_id = config.client_id.clone();
    let consumer = Consumer::with_authorities(config, &authorities)
        .map_err(|error| Failure::new(exit::UNUSABLE, error))?;
    if args.follow {
        output::note("waiting for messages; Ctrl-C stops");
    }
    block_on(async {
        let stop = Stop::listen().context("cannot listen for signals")?;
        let puller = Puller::new(args, consumer, consumer_id, stop.clone());
        // In a task of its own: a reader that takes nothing can hold it up, and must not hold up a signal.
        let task = tokio::spawn(puller.run());
        let too_late = async {
            stop.requested().await;
            let _ = timeout(LAST_PRINT + LAST_ACK, stop.requested_again()).await;
        };
        tokio::select! {
            ended = task => ended.context("the receiver ended unexpectedly")?,
            () = too_late => Ok(exit::DONE),
        }
    })
}

/// On SQS, a receive that does not wait may find nothing although messages wait.
const LAST_POLL: Duration = Duration::from_secs(1);

struct Puller {
    args: PullArgs,
    consumer_id: String,
    receiver: Consumer,
    /// The same client for acknowledgements.
    settler: Consumer,
    stop: Stop,
    /// Whether the bus was unreachable in the current receive.
    lost: Arc<AtomicBool>,
    received: u64,
    settled: u64,
    /// Whether the last line is left out.
    quiet: bool,
}

impl Puller {
    fn new(args: PullArgs, consumer: Consumer, consumer_id: String, stop: Stop) -> Self {
        let wait = if args.follow { LONG_POLL } else { LAST_POLL };
        let patience = match args.patience {
            Some(patience) => patience,
            None if args.follow => Duration::MAX,
            None => PATIENCE,
        };
        let lost = Arc::new(AtomicBool::new(false));
        let noted = lost.clone();
        let again = |retry: &Retrying<'_>| output::again(retry.reason, retry.pause);
        Self {
            args,
            consumer_id,
            settler: consumer.clone().patience(PATIENCE).on_retry(again),
            receiver: consumer.wait(wait).patience(patience).on_retry(move |retry| {
                noted.store(true, Ordering::Relaxed);
                again(retry);
            }),
            stop,
            lost,
            received: 0,
            settled: 0,
            quiet: false,
        }
    }

    async fn run(mut self) -> Result<u8, Failure> {
        let result = self.pull().await;
        if !self.quiet {
            let (received, settled) = (self.received, self.settled);
            let how = self.args.reject.as_ref().map_or("acknowledged", |_| "rejected");
            let last = if received == settled {
                format!("{received} received and {how}")
            } else {
                format!("{received} received, {settled} {how}")
            };
            let _ = timeout(LAST_PRINT, spawn_blocking(move || output::note(&last))).await;
        }
        result
    }

    async fn pull(&mut self) -> Result<u8, Failure> {
        loop {
            let left = self
                .args
                .max
                .map_or(u64::MAX, |max| max.saturating_sub(self.received));
            if left == 0 {
                return Ok(exit::DONE);
            }
            let receiver = self
                .receiver
                .clone()
                .max(u8::try_from(left).unwrap_or(BATCH).min(BATCH));
            let messages = tokio::select! {
                biased;
                () = self.stop.requested() => return Ok(exit::DONE),
                messages = receiver.receive() => messages.map_err(|error| self.failed(error))?,
            };
            if self.lost.swap(false, Ordering::Relaxed) {
                output::note("connected again");
            }
            if messages.is_empty() && !self.args.follow {
                self.quiet = self.received == 0;
                output::note(&if self.quiet {
                    format!(
                        "nothing to receive: the queue is empty, the consumer is paused, or earlier messages of the same stories are in flight; `storybus queue {}` shows which",
                        self.consumer_id
                    )
                } else {
                    "nothing more to receive for now".to_owned()
                });
                return Ok(exit::DONE);
            }
            let messages = Arc::new(messages);
            let (printing, json) = (messages.clone(), self.args.json);
            let printed = spawn_blocking(move || print(&printing, json));
            // Messages that were not printed, or that nobody has read, are delivered again.
            match self.finish(LAST_PRINT, printed).await {
                None => return Ok(exit::DONE),
                Some(Ok(Err(error))) if error.kind() == io::ErrorKind::BrokenPipe => {
                    self.quiet = true;
                    return Ok(exit::DONE);
                }
                Some(printed) => printed
                    .context("the printer ended unexpectedly")?
                    .context("cannot write")?,
            }
            self.received += messages.len() as u64;
            if self.args.no_ack || messages.is_empty() {
                continue;
            }
            match self.finish(LAST_ACK, self.settle(&messages)).await {
                None => return Ok(exit::DONE),
                Some(settled) => self.settled += settled.map_err(|error| self.failed(error))?,
            }
        }
    }

    /// The result of the work. After a signal it may take this much longer, and a second signal ends it at once.
    async fn finish<T>(&self, longer: Duration, work: impl Future<Output = T>) -> Option<T> {
        let mut work = pin!(work);
        tokio::select! {
            biased;
            done = &mut work => return Some(done),
            () = self.stop.requested() => {}
        }
        tokio::select! {
            done = timeout(longer, work) => done.ok(),
            () = self.stop.requested_again() => None,
        }
    }

    /// Acknowledges or rejects the messages. Returns how many.
    async fn settle(&self, messages: &[Message]) -> Result<u64, Error> {
        let (failed, how) = match &self.args.reject {
            Some(reason) => (self.settler.reject(messages, reason).await?, "rejected"),
            None => (self.settler.ack(messages).await?, "acknowledged"),
        };
        if !failed.is_empty() {
            output::note(&format!(
                "{} of {} could not be {how}: they may be delivered again",
                failed.len(),
                messages.len()
            ));
        }
        Ok(messages.len().saturating_sub(failed.len()) as u64)
    }

    fn failed(&self, error: Error) -> Failure {
        refusals::failed(error, &self.receiver.client_id(), "")
    }
}

fn print(messages: &[Message], json: bool) -> io::Result<()> {
    let mut out = output::stdout();
    for message in messages {
        if json {
            writeln!(out, "{}", layout(message.json(), Layout::Line))?;
            continue;
        }
        let (kind, topic) = (&message.message_type, plain(&message.topic));
        let at = message.enqueued_at.to_rfc3339();
        write!(out, "{kind}  {topic}  {at}")?;
        if message.receive_count > 1 {
            write!(out, "  received {} times", message.receive_count)?;
        }
        if let Some(redelivery) = &message.redelivery {
            write!(out, "  {redelivery}")?;
        }
        writeln!(out, "\n{}\n", layout(message.envelope(), Layout::Indented))?;
    }
    out.flush()
}
