//! `storybus send`: enqueue, send, end.
//!
//! What is given is checked, then written into the outbox, and only then sent. So whatever ends this command, a message that it has begun
//! with is in the outbox, and the same command again goes on with it.

mod input;
mod maker;
mod printer;
mod report;
mod route;
mod watch;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow};
use clap::Args;
use storybus_edi::{Partner, Store};
use storybus_host::signals::Stop;
use storybus_outbox_admin::{OutboxAdmin, Resubmitter};
use storybus_sender::message::Key;
use storybus_sender::outbox::{EnqueueError, Enqueued, Outbox, State};
use storybus_sender::ports::{SystemClock, SystemRandom};
use storybus_sender::relay::{Fate, Policy, RESTORE_CHECK, Relay, Rounds};

use self::input::{Input, Portion};
use self::maker::Maker;
use self::printer::Printer;
use self::report::Report;
use self::route::Route;
use self::watch::Watch;
use super::settings::{self, BUS, CallArgs, Missing, OutboxArgs, not_enqueued};
use super::{edi, stop};
use crate::exit::{self, Failure};
use crate::output::times::{Span, patience_span};
use crate::runtime::block_on;
use crate::settings::BusArgs;

/// How many messages are handed to a relay at once.
const AT_ONCE: usize = 1_000;
/// How many are enqueued before the first of them are sent.
const AHEAD: usize = 20_000;
/// Attempts to enqueue a portion that conflicts with another transaction.
const TRIES: usize = 5;
/// Between the rounds of `--patience`.
const PAUSE: Duration = Duration::from_secs(10);

/// `storybus send`.
#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub struct SendArgs {
    /// Send the messages in these files; - reads the standard input
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Set the key of a partner's message, such as send-1042-to-acme. For a bus the key is the envelope's message_id; an EDI interchange has its own
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// Send to this target: the bus, or a partner of --partners
    #[arg(long, value_name = "NAME", default_value = BUS)]
    target: String,
    /// Set the order group of a partner's message: messages of a group are sent one after another. For a bus it is the envelope's correlation_id
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,
    /// Read the REST, AS2 and AS4 partners from this TOML file [default: partners.toml]
    #[arg(long, value_name = "FILE")]
    partners: Option<PathBuf>,
    /// Retry for this long before a message is parked, such as 10m [default: one round of attempts]
    #[arg(long, value_name = "SPAN", value_parser = patience_span)]
    patience: Option<Span>,
    /// After a restore of the bus, send at once, without first resending the messages that the bus has lost
    #[arg(long)]
    no_resend: bool,
    /// Print one line of JSON for each attempt, without payloads, and nothing else
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    outbox: OutboxArgs,
    #[command(flatten)]
    call: CallArgs,
    #[command(flatten)]
    bus: BusArgs,
}

const HELP: &str = "\
Input: a file holds one SOM envelope. The standard input holds one too, or one on each line
(NDJSON). Messages are stored and sent as they are; only a byte-order mark is dropped and UTF-16
converted. All files are checked before the first message is stored. The command keeps the lines
of the standard input in memory, so - is not for tail -f; use storybus relay --spool instead.

Retries: each message is stored in the outbox before it is sent. After a crash, Ctrl-C or an outage,
run the same command again: it sends what is left, and nothing twice. Time-outs, network errors,
408, 5xx and 409 commit.contention are retried with the same bytes, up to --max-attempts; then the
message is parked, and the later messages of its order group wait. A target that answers 429, or 503
with Retry-After, is sent less. Those attempts do not count towards --max-attempts. If the target keeps
asking to wait, or asks for a long wait, the command exits with 4, and the message stays pending.

When the bus rejects the credentials, no message is refused or parked. They stay pending for the next
send or relay.

Partners: name the outbox with --outbox or STORYBUS_OUTBOX, and always use the same one. Only the
outbox remembers what a partner has got.

AS2 and AS4: a file holds one document, sent unchanged; EDIFACT and X12 are verified. The time limit
is the partner's own. A message that awaits an asynchronous MDN is still pending.

Exit codes:
  0  all messages are delivered
  3  some were refused
  4  none was refused, but some are parked or still pending
  2  nothing was sent: a file, flag, key or the credentials cannot be used
  1  another failure, which the message names

Examples:
  storybus send story.json
  storybus send --json - < messages.ndjson
  storybus send --outbox /srv/outbox.db --target acme --partners partners.toml --key order-1042 order.json
  storybus send --outbox /srv/outbox.db --target acme invoice.edi";

/// A message that is in the outbox and to be sent.
#[derive(Debug)]
struct Queued {
    id: i64,
    key: Key,
    /// What it was read from.
    name: String,
    /// What had become of it before, if that is final.
    known: Option<Fate>,
}

/// Runs it.
pub fn run(args: &SendArgs) -> Result<u8, Failure> {
    block_on(send(args))
}

async fn send(args: &SendArgs) -> Result<u8, Failure> {
    let stop = stop()?;
    let printer = Printer::start().context("cannot start a thread")?;
    let sent = send_all(args, &printer, stop.clone()).await;
    let printed = printer.finish(&SystemClock, &stop).await;
    // What became of the messages is more than what became of the text.
    match sent {
        Ok(exit::DONE) => printed.map(|()| exit::DONE),
        sent => sent,
    }
}

async fn send_all(args: &SendArgs, printer: &Printer, stop: Stop) -> Result<u8, Failure> {
    let target = settings::target(&args.target)?;
    let limits = args.call.limits();
    let watch = Arc::new(Watch::new(args.json, printer.clone()));
    // Everything that can be wrong is found before the outbox is touched.
    let outbox = args.outbox.place(|warning| printer.note(warning))?;
    let store = Store::new(outbox.clone());
    let Route { transport, edi } = Route::to(&target, args, &store, printer)?;
    let relay = Relay::new(outbox.clone(), Arc::new(SystemClock), Arc::new(SystemRandom))
        .limits(limits)
        .policy(policy(args))
        .restore_check(if args.no_resend {
            Duration::ZERO
        } else {
            RESTORE_CHECK
        })
        .observer(watch.clone())
        .transport(target.clone(), transport);
    let mut input = Input::open(args, Maker::new(args, &target, edi.clone())?, printer)?;
    if target.as_str() != BUS {
        args.outbox.refuse_new_default(&outbox)?;
    }
    if args.outbox.prepare(&outbox, Missing::Made).await? {
        printer.note(&format!("created a new outbox: {}", outbox.address()));
    }

    if edi.is_some() {
        edi::prepare(&outbox, &store).await?;
    }
    // Before anything is enqueued, which would be in doubt too.
    super::database::check_database(&outbox, &store, |text| printer.note(text)).await?;
    let mut sending = Sending {
        admin: OutboxAdmin::new(outbox.clone()).with_store(store.clone()),
        outbox,
        relay,
        report: Report::new(args, edi.as_deref(), printer.clone()),
        store,
        edi,
        watch,
        stop,
        patience: args.patience.map(Span::duration),
        queue: Vec::new(),
        given_up: false,
    };
    let broken = sending.all(&mut input).await;
    sending.outbox.close().await;
    let Sending { report, .. } = sending;
    match broken {
        Some(failure) if report.is_empty() => Err(failure),
        Some(failure) => {
            report.end();
            Err(Failure::new(
                exit::FAILED,
                failure.error.context(
                    "not everything was read; what came before is in the outbox. Mend it and give all of it again: nothing is sent twice for it",
                ),
            ))
        }
        None => Ok(report.end()),
    }
}

fn policy(args: &SendArgs) -> Policy {
    match args.patience {
        None => Policy::one_round(),
        Some(span) => Policy {
            rounds: Rounds::For {
                span: span.duration(),
                pause: PAUSE,
            },
            ..Policy::default()
        },
    }
}

struct Sending {
    admin: OutboxAdmin,
    store: Store,
    edi: Option<Arc<Partner>>,
    outbox: Outbox,
    relay: Relay,
    report: Report,
    watch: Arc<Watch>,
    stop: Stop,
    patience: Option<Duration>,
    /// Enqueued and not handed to the relay yet.
    queue: Vec<Queued>,
    /// Nobody answers, or the sender is refused: what comes now is only enqueued.
    given_up: bool,
}

impl Sending {
    /// Enqueues and sends everything. What is wrong with the input, if something is.
    async fn all(&mut self, input: &mut Input) -> Option<Failure> {
        loop {
            let portion = tokio::select! {
                biased;
                () = self.stop.requested() => {
                    self.report.interrupted();
                    break;
                }
                portion = input.next() => portion,
            };
            let enqueued = match portion {
                Ok(None) => break,
                Ok(Some(portion)) => self.enqueue(portion).await,
                Err(failure) => Err(failure),
            };
            if let Err(failure) = enqueued {
                let sent = self.send_queued().await;
                return Some(sent.err().unwrap_or(failure));
            }
            if self.queue.len() >= AHEAD
                && let Err(failure) = self.send_queued().await
            {
                return Some(failure);
            }
        }
        self.send_queued().await.err()
    }

    async fn enqueue(&mut self, mut portion: Portion) -> Result<(), Failure> {
        let (mut tries, paths) = (0, portion.paths().to_vec());
        let enqueued = loop {
            let messages = portion.messages_mut();
            let result = match self.edi.as_ref().and_then(|partner| partner.checks()) {
                None => self.outbox.enqueue_together(messages).await,
                Some(checks) => match self.store.enqueue_files(checks, messages, &paths).await {
                    Ok(enqueued) => Ok(enqueued),
                    Err((place, storybus_edi::Error::Enqueue(error))) => Err((place, error)),
                    Err((place, error)) => return Err(edi::failed(portion.name(place), &error)),
                },
            };
            match result {
                Ok(enqueued) => break enqueued,
                Err((_, EnqueueError::Conflict(_))) if tries < TRIES => tries += 1,
                Err((place, EnqueueError::KeyReused { kept, .. })) if portion.mend(place, kept) => {}
                Err((place, error)) => {
                    let checks = self.edi.as_ref().and_then(|partner| partner.checks());
                    if matches!(error, EnqueueError::KeyReused { .. })
                        && let Some(advice) = checks.and_then(|it| it.key_advice(&portion.messages()[place]))
                    {
                        return Err(unusable(portion.name(place), format_args!("{error}. {advice}")));
                    }
                    return Err(not_enqueued(&self.outbox, portion.name(place), &error));
                }
            }
        };
        for (enqueued, (name, message)) in enqueued.into_iter().zip(portion.into_named()) {
            let state = match enqueued {
                Enqueued::New { .. } => State::Pending,
                Enqueued::Known { state, .. } => state,
            };
            if state == State::Parked {
                let resubmitted = self
                    .admin
                    .resubmitted(&message.target, &message.key, Resubmitter::Command);
                resubmitted
                    .await
                    .map_err(|error| settings::action_failed(&self.outbox, &error))?;
            }
            if self.edi.is_some()
                && matches!(
                    enqueued,
                    Enqueued::Known {
                        state: State::Pending,
                        ..
                    }
                )
            {
                self.report.explain_wait(&self.outbox, &message.key).await;
            }
            self.report.enqueued();
            self.queue.push(Queued {
                id: enqueued.id(),
                key: message.key,
                name,
                known: match state {
                    State::Delivered => Some(Fate::Delivered),
                    State::Refused => Some(Fate::Refused),
                    State::Pending | State::Parked => None,
                },
            });
        }
        Ok(())
    }

    /// A relay waits for a restored bus without end, and parks nothing. This command has to end.
    async fn time_to_stop(&self) {
        let Some(patience) = self.patience else {
            return self.stop.requested().await;
        };
        tokio::select! {
            () = self.stop.requested() => {}
            () = self.watch.restore_outlasts(patience) => {}
        }
    }

    /// Sends what was enqueued, and reports it.
    async fn send_queued(&mut self) -> Result<(), Failure> {
        let queue = std::mem::take(&mut self.queue);
        self.watch.expect(self.report.total(), queue.len());
        let mut chunks = queue.chunks(AT_ONCE);
        let result = loop {
            let Some(chunk) = chunks.next() else {
                break Ok(());
            };
            if self.given_up || self.stop.is_requested() {
                for queued in chunk {
                    let fate = queued.known.as_ref().unwrap_or(&Fate::Untried);
                    self.report.record(&self.outbox, queued, fate).await;
                }
                continue;
            }
            let ids: Vec<i64> = chunk.iter().map(|queued| queued.id).collect();
            let sent = match self.relay.send(&ids, self.time_to_stop()).await {
                Ok(sent) => sent,
                Err(error) => break Err(settings::failed(&self.outbox, &error)),
            };
            let mut got_through = false;
            let awaiting = self.report.awaiting();
            for (queued, sent) in chunk.iter().zip(&sent) {
                got_through |= matches!(sent.fate, Fate::Delivered | Fate::Refused);
                self.report.record(&self.outbox, queued, &sent.fate).await;
            }
            got_through |= self.report.awaiting() > awaiting;
            let refused = sent.iter().any(|sent| sent.fate == Fate::Untried);
            self.report.sender_refused(self.watch.sender_refused());
            self.report.put_off(self.watch.put_off());
            self.given_up = !got_through && (refused || !self.watch.has_answered());
        };
        self.watch.rest();
        if self.stop.is_requested() {
            self.report.interrupted();
        }
        result
    }
}

/// What is wrong with what was given.
fn unusable(name: &str, reason: impl std::fmt::Display) -> Failure {
    Failure::new(exit::UNUSABLE, anyhow!("{name}: {reason}"))
}
