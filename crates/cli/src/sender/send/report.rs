//! What became of the messages, for people, and the exit code.

use storybus_edi::Partner;
use storybus_protocol::rule;
use storybus_sender::message::{Key, Target};
use storybus_sender::outbox::{AWAITING_ORIGINAL, Entry, MessageStatus, Outbox, State};
use storybus_sender::ports::{Clock, SystemClock};
use storybus_sender::relay::Fate;

use super::printer::Printer;
use super::{Queued, SendArgs};
use crate::exit;
use crate::output;
use crate::output::json::plain;
use crate::output::quoted;
use crate::sender::outbox::time;
use crate::sender::settings::BUS;
use crate::sender::{partners, rules};

/// The most undelivered messages that are listed one by one.
const MOST: usize = 100;

/// Prints and counts the outcomes.
#[derive(Debug)]
pub(super) struct Report {
    printer: Printer,
    json: bool,
    /// Whether delivered messages are listed too.
    one_by_one: bool,
    target: String,
    /// The flags that a command to go on with needs.
    carried: String,
    /// The command that sends what is left.
    relay: String,
    interrupted: bool,
    total: usize,
    delivered: usize,
    /// Of those, the ones that were delivered before this command.
    delivered_before: usize,
    refused: usize,
    parked: usize,
    held: usize,
    held_by_parked: bool,
    untried: usize,
    is_edi: bool,
    /// Sent, and not yet confirmed by a receipt.
    awaiting: usize,
    /// A message is parked that must not be resent unseen.
    needs_inquiry: bool,
    unreachable: bool,
    /// Why the partner refuses this sender itself, if it does.
    sender_refused: Option<String>,
    /// With what words it asks to wait, if it does.
    put_off: Option<String>,
}

impl Report {
    pub(super) fn new(args: &SendArgs, edi: Option<&Partner>, printer: Printer) -> Self {
        let target = match args.target.as_str() {
            BUS => String::new(),
            other => format!(" --target {}", quoted(other)),
        };
        Self {
            printer,
            json: args.json,
            one_by_one: args.files.iter().all(|file| file.as_os_str() != "-"),
            target: args.target.clone(),
            relay: relay_command(args),
            is_edi: edi.is_some(),
            awaiting: 0,
            needs_inquiry: false,
            carried: format!("{target}{}", args.outbox.carried()),
            interrupted: false,
            total: 0,
            delivered: 0,
            delivered_before: 0,
            refused: 0,
            parked: 0,
            held: 0,
            held_by_parked: false,
            untried: 0,
            unreachable: false,
            sender_refused: None,
            put_off: None,
        }
    }

    /// One more is in the outbox.
    pub(super) fn enqueued(&mut self) {
        self.total += 1;
    }

    pub(super) fn total(&self) -> usize {
        self.total
    }

    pub(super) fn awaiting(&self) -> usize {
        self.awaiting
    }

    pub(super) fn is_empty(&self) -> bool {
        self.total == 0
    }

    pub(super) fn interrupted(&mut self) {
        self.interrupted = true;
    }

    pub(super) fn sender_refused(&mut self, why: Option<String>) {
        self.sender_refused = why;
    }

    pub(super) fn put_off(&mut self, why: Option<String>) {
        self.put_off = why;
    }

    /// Tells what became of one.
    pub(super) async fn record(&mut self, outbox: &Outbox, queued: &Queued, fate: &Fate) {
        let (key, name) = (queued.key.as_str(), plain(&queued.name));
        let line = match fate {
            Fate::Delivered => {
                self.delivered += 1;
                self.delivered_before += usize::from(queued.known == Some(Fate::Delivered));
                if !self.one_by_one {
                    return;
                }
                let entry = if self.is_edi {
                    self.entry(outbox, queued).await
                } else {
                    None
                };
                let before = if queued.known.is_some() {
                    "not sent again; "
                } else {
                    ""
                };
                match entry.and_then(|entry| entry.last.detail) {
                    Some(receipt) => format!("delivered  {key}  {name}: {before}{}", plain(&receipt)),
                    None => format!("delivered  {key}  {name}"),
                }
            }
            Fate::Refused => {
                self.refused += 1;
                let entry = self.entry(outbox, queued).await;
                let said = entry.as_ref().map(said).unwrap_or_default();
                let rule = entry.and_then(|entry| entry.last.rule);
                let advice =
                    match rule.filter(|rule| rule::about(rule).is_some() || rules::page(rule).is_some()) {
                        Some(rule) => format!("\n  -> storybus explain {}", quoted(&rule)),
                        None => String::new(),
                    };
                format!("refused    {key}  {name}: {said}{advice}")
            }
            Fate::Parked => {
                self.parked += 1;

                let entry = self.entry(outbox, queued).await;
                let now = storybus_edi::now(&SystemClock);
                self.needs_inquiry |= entry
                    .as_ref()
                    .is_some_and(|it| MessageStatus::of(it, None, now).needs_inquiry);
                self.unreachable |= entry.as_ref().is_some_and(|entry| entry.last.status.is_none());
                let said = entry.as_ref().map(said).unwrap_or_default();
                format!("parked     {key}  {name}: {said}")
            }
            Fate::Held { by, parked } => {
                self.held += 1;
                self.held_by_parked |= *parked;
                let why = match parked {
                    true => ", which is parked".to_owned(),
                    false => self.due(outbox, by).await,
                };
                let entry = self.entry(outbox, queued).await;
                let is_correction =
                    entry.is_some_and(|it| it.last.rule.as_deref() == Some(AWAITING_ORIGINAL));
                let behind = match is_correction {
                    true => format!("its original {by}"),
                    false => format!("{by} of the same order group"),
                };
                format!("waits      {key}  {name}: behind {behind}{why}")
            }
            Fate::Untried
                if self.is_edi
                    && let Some(due) = self.receipt_due(outbox, queued).await =>
            {
                self.awaiting += 1;
                format!("sent       {key}  {name}: awaiting receipt until {}", time(due))
            }
            Fate::Untried => {
                self.untried += 1;
                let entry = self.entry(outbox, queued).await;
                match entry.as_ref().filter(|entry| entry.attempts > 0).map(said) {
                    Some(said) => format!("kept       {key}  {name}: {said}"),
                    None => format!("not tried  {key}  {name}: it stays in the outbox"),
                }
            }
            Fate::Unknown => {
                self.untried += 1;
                format!("gone       {key}  {name}: somebody took it out of the outbox meanwhile")
            }
        };
        let bad = self.refused + self.parked + self.held + self.untried;
        if self.json || (*fate != Fate::Delivered && bad > MOST) {
            return;
        }
        self.printer
            .result(format!("{}\n", line.trim_end_matches([':', ' '])));
    }

    /// The lease of an AS2 message lasts minutes, also when its process was killed.
    pub(super) async fn explain_wait(&self, outbox: &Outbox, key: &Key) {
        let claimed = self.shown(outbox, key).await.filter(|entry| entry.under_way);
        if let Some(until) = claimed.and_then(|entry| entry.due_at) {
            self.printer.note(&format!(
                "{key}: another process has claimed it; waiting for its result until {}",
                time(until)
            ));
        }
    }

    async fn receipt_due(&self, outbox: &Outbox, queued: &Queued) -> Option<i64> {
        self.entry(outbox, queued)
            .await
            .filter(Entry::awaits_receipt)?
            .due_at
    }

    async fn entry(&self, outbox: &Outbox, queued: &Queued) -> Option<Entry> {
        self.shown(outbox, &queued.key).await
    }

    async fn shown(&self, outbox: &Outbox, key: &Key) -> Option<Entry> {
        if self.json && !self.is_edi {
            return None;
        }
        let target = Target::new(self.target.as_str()).ok()?;
        // It is for people: without it the rest still holds.
        outbox.show(&target, key).await.ok()
    }

    /// When the message with this key, which is pending, is tried again.
    async fn due(&self, outbox: &Outbox, key: &str) -> String {
        let entry = match Key::new(key) {
            Ok(key) => self.shown(outbox, &key).await,
            Err(_) => None,
        };
        let due = entry
            .filter(|entry| entry.state == State::Pending)
            .and_then(|entry| entry.due_at);
        due.map_or_else(String::new, |due| {
            let now = SystemClock.since_epoch().as_millis();
            let left = u64::try_from(due)
                .unwrap_or(0)
                .saturating_sub(u64::try_from(now).unwrap_or(u64::MAX));
            format!(
                ", which is tried again at {} (in {})",
                time(due),
                output::span(left.div_ceil(1000))
            )
        })
    }

    /// The sum, what to do next, and the exit code.
    pub(super) fn end(&self) -> u8 {
        let bad = self.refused + self.parked + self.held + self.untried;
        let counts = [
            (self.delivered, "delivered"),
            (self.awaiting, "awaiting receipt"),
            (self.refused, "refused"),
            (self.parked, "parked"),
            (self.held, "waiting behind another"),
            (self.untried, "kept for the next send or relay"),
        ];
        let counts: Vec<String> = counts
            .iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, what)| format!("{count} {what}"))
            .collect();
        if self.interrupted {
            self.printer.lines(
                "interrupted: what was enqueued is kept in the outbox, and the same command again goes on with it",
            );
        }
        if self.total > 1 || bad > 0 || !self.one_by_one {
            self.printer.lines(&counts.join(", "));
        }
        // The line of an EDI message says so itself.
        if self.delivered_before > 0 && !self.json && !(self.is_edi && self.one_by_one) {
            let messages = output::count(self.delivered_before as u64, "message was", "messages were");
            let mut note = format!("{messages} delivered before, and not sent again");
            if self.target == BUS {
                note += ". After a restore of the bus: storybus outbox resend --delivered-since TIME";
                note += &self.carried;
            }
            self.printer.note(&note);
        }
        if bad > MOST && !self.json {
            self.printer.lines(&format!(
                "{} more were not delivered than are listed above: storybus outbox list{} shows them",
                bad - MOST,
                self.carried
            ));
        }
        let kept = self.parked + self.held + self.untried;
        if self.needs_inquiry {
            self.printer.lines(&format!("Ask the partner what arrived before you confirm or resend a parked message:\n  storybus outbox show KEY{}", self.carried));
        } else if kept > 0 {
            let why = match &self.sender_refused {
                Some(why) if self.untried > 0 => format!(
                    "This sender itself is refused, so the messages wait: {}. Correct that, then send again.\n{}",
                    plain(why),
                    match self.is_edi {
                        true =>
                            "A request that may have arrived keeps the ids and certificates that it was built with: see storybus outbox show KEY.\n",
                        false => "",
                    }
                ),
                _ if self.untried > 0 && self.put_off.is_some() => {
                    let why = self.put_off.as_deref().unwrap_or_default();
                    format!(
                        "The target takes no more messages for now: {}. Send the rest later. ",
                        plain(why)
                    )
                }
                _ if self.unreachable && self.delivered == 0 => {
                    "No answer came. After a time-out a message may have arrived, so do not rebuild it.\n"
                        .to_owned()
                }
                _ => String::new(),
            };
            let (carried, relay) = (&self.carried, &self.relay);
            let resend = if self.parked > 0 || self.held_by_parked {
                format!("storybus outbox resend --all-parked{carried}    once the cause is mended\n  ")
            } else {
                String::new()
            };
            self.printer.lines(&format!(
                "{why}What is not delivered is kept in the outbox:\n  \
                 storybus outbox list{carried}    what is there, and why\n  {resend}\
                 {relay}    sends what is pending, and whatever is enqueued later\n\
                 Or repeat this storybus send: it sends all that is not delivered."
            ));
        }
        if self.refused > 0 {
            exit::REFUSED
        } else if kept + self.awaiting > 0 || self.interrupted {
            exit::GAVE_UP
        } else {
            exit::DONE
        }
    }
}

/// The command that sends what is left.
fn relay_command(args: &SendArgs) -> String {
    let outbox = args.outbox.carried();
    if args.target == BUS {
        return format!("storybus relay{outbox}{}", args.bus.carried());
    }
    let file = args
        .partners
        .as_deref()
        .unwrap_or(partners::DEFAULT_FILE.as_ref());
    format!(
        "storybus relay --partners {} --no-bus{outbox}",
        quoted(&file.to_string_lossy())
    )
}

/// The last answer, in words.
fn said(entry: &Entry) -> String {
    let last = &entry.last;
    let parts = [
        last.status.map(|status| status.to_string()),
        last.rule.clone(),
        last.detail.clone().map(|detail| format!("({detail})")),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().map(|part| plain(&part)).collect();
    parts.join(" ")
}
