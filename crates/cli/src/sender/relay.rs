//! `storybus relay`: sends what is in an outbox, for as long as it runs.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::anyhow;
use clap::{Args, ValueEnum};
use storybus_edi::{EdiTransport, Receipts, Store};
use storybus_protocol::rule;
use storybus_sender::Target;
use storybus_sender::outbox::{Outbox, SaveCount, State};
use storybus_sender::ports::{SystemClock, SystemRandom};
use storybus_sender::relay::Limits;
use storybus_sender::relay::{OnNo, Policy, RESTORE_CHECK, Relay, Rounds};
use storybus_sender::transport::Transport;
use tokio::net::TcpListener;

use storybus_host::listener::Socket;
use storybus_relay::relay::table::UnsentRows;
use storybus_relay::relay::{self, Options, RelayError, Setup};

use super::partners::Partners;
use super::settings::{self, BUS, CallArgs, Missing, OutboxArgs};
use super::table::TableArgs;
use super::{edi, partners, stop};
use crate::exit::{self, Failure};
use crate::logging::{self, LogArgs, NonBlockingWriter};
use crate::output::times::{Span, patience_span};
use crate::runtime::block_on;
use crate::serve::TlsArgs;
use crate::settings::{BusArgs, NoBusGiven};

/// Between a message's rounds.
const PAUSE: Duration = Duration::from_secs(60);

/// `storybus relay`.
#[derive(Debug, Args)]
#[command(after_help = HELP, mut_arg("tls_cert", |arg| arg.requires("receipts_listen").help(TLS_CERT)))]
pub struct RelayArgs {
    /// Send up to this many order groups at once to each target. A message without a group counts as one
    #[arg(long, value_name = "N", default_value_t = 64, value_parser = clap::value_parser!(u16).range(1..=1000))]
    concurrency: u16,
    /// Retry a message for this long before it is parked
    #[arg(long, value_name = "SPAN", default_value = "24h", value_parser = patience_span)]
    patience: Span,
    /// Hold or release the order group of a parked message
    #[arg(long, value_name = "WHAT", value_enum, default_value_t = OnGroup::Hold)]
    on_parked: OnGroup,
    /// Release the order group of a refused message, or hold it: then the message is parked instead
    #[arg(long, value_name = "WHAT", value_enum, default_value_t = OnGroup::Release)]
    on_refused: OnGroup,
    /// Park a message that is refused by this rule, such as sequence_number.not_increasing; repeatable
    #[arg(long, value_name = "RULE")]
    park: Vec<String>,
    /// Serve /healthz and /metrics at this address; port 0 lets the system choose one
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:9464", value_parser = parse_addr)]
    listen: SocketAddr,
    /// Allow --listen with an address that other machines reach, although there is no login
    #[arg(long)]
    listen_beyond_loopback: bool,
    /// Do not serve /healthz and /metrics
    #[arg(long, conflicts_with = "listen")]
    no_listen: bool,
    /// Send the files that are renamed into this directory, and move them to done/ or failed/ with their answers
    #[arg(long, value_name = "DIR")]
    spool: Option<PathBuf>,
    /// Send the files in DIR/PARTNER/ to that AS2 or AS4 partner, and move them to its done/ or failed/
    #[arg(long, value_name = "DIR", requires = "partners")]
    partner_spool: Option<PathBuf>,
    #[command(flatten)]
    table: TableArgs,
    /// Also send to the REST, AS2 and AS4 partners in this TOML file: [partners.NAME] with url, headers…
    #[arg(long, value_name = "FILE")]
    partners: Option<PathBuf>,
    /// Receive the asynchronous MDNs of AS2 partners at this address
    #[arg(long, value_name = "ADDR", requires = "partners", value_parser = parse_addr)]
    receipts_listen: Option<SocketAddr>,
    #[command(flatten)]
    tls: TlsArgs,
    /// Do not warn of plain HTTP at --receipts-listen, because a reverse proxy with TLS is in front
    #[arg(long, requires = "receipts_listen")]
    proxy: bool,
    /// Send to the partners only, and leave messages for the bus to another relay
    #[arg(long, requires = "partners", conflicts_with = "spool")]
    no_bus: bool,
    /// End when nothing more can be sent now, for a scheduled job
    #[arg(long, conflicts_with_all = ["spool", "partner_spool"])]
    until_empty: bool,
    /// Ask the bus whether it was restored from a backup after so many idle seconds; 0 turns off the resend after a restore
    #[arg(long, value_name = "N", default_value_t = RESTORE_CHECK.as_secs(), value_parser = clap::value_parser!(u64).range(0..=86_400))]
    restore_check_seconds: u64,
    /// Accept row-level security that hides messages from this relay, such as those of other targets
    #[arg(long)]
    accept_row_security: bool,
    /// Print one line of JSON for each attempt, without payloads
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    log: LogArgs,
    #[command(flatten)]
    outbox: OutboxArgs,
    #[command(flatten)]
    call: CallArgs,
    #[command(flatten)]
    bus: BusArgs,
}

/// What happens to an order group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum OnGroup {
    /// Keep its next messages until an operator decides
    Hold,
    /// Send its next messages
    Release,
}

pub(super) fn parse_addr(text: &str) -> Result<SocketAddr, &'static str> {
    text.parse().map_err(|_| "give IP:PORT, such as 127.0.0.1:9464")
}

const TLS_CERT: &str = "Serve HTTPS at --receipts-listen with this PEM file: the certificate, then its chain. A renewal needs no restart";

const HELP: &str = "\
Several relays may work on one outbox: on PostgreSQL from any machine, on SQLite from the machine
that has the file. SIGTERM and SIGINT stop a relay after the attempts under way. When it is killed,
another relay sends its messages again once their lease is over (twice the time limit and 10 s), with
the same bytes and keys. SIGHUP reads the file of --partners and its certificates again.

Outages: the relay waits for a database that fails, restarts or takes no writes, and GET /healthz
answers 503 meanwhile. It also answers 503 while the bus rejects the credentials: then no message is
refused, and one is tried every 30 s. A secret in a file is read again before each of these attempts;
one in a variable needs a restart.

Spool: write a file under a name that begins with a dot or ends in .tmp or .part, then rename it into
DIR. The relay also leaves the unfinished files of browsers, WinSCP, rclone and rsync alone, in upper
or lower case. Files are taken in the order of their time of change, then of their names. A
file lies in DIR/sending/MESSAGE_ID/ while its message is pending or parked, then in DIR/done/ or
DIR/failed/ next to NAME.answer.json.

Partners' spool: each partner with a table edi or any_file = true gets such a directory, DIR/PARTNER/.
A file may be written under its final name: it is taken once it is a whole interchange or XML document
and has not changed for 2 s. Other formats wait for a minute. Its key and checks are those of
`storybus send`. A file that is put in again is not sent again, even if its message is parked.

Saves: the relay builds a snapshot or an event from each row of the table storybus_saves, and writes the
result into that row. This needs no flag.

Table: --from-table moves the rows of storybus_outgoing and storybus_saves, in MySQL or MariaDB, into the outbox, and
writes each result back. The relay sends nothing before it has made sure that no other outbox has those tables.

Exit codes:
  0  stopped by a signal; with --until-empty, nothing for its targets is pending or parked
  3  with --until-empty: a message was refused in this run, or a row or a save was not enqueued
  4  with --until-empty: messages or saves still wait, or row-level security may hide some
  2  could not start: flags, credentials, outbox, address, directory or table
  1  another failure, such as an SQLite file that was replaced while the relay ran

Examples:
  storybus relay --outbox 'postgres://relay@db.example/news'
  storybus relay --spool /srv/spool --outbox /srv/outbox.db
  storybus relay --from-table mysql://relay@db.example/news --outbox /srv/outbox.db
  storybus relay --partners partners.toml --no-bus --partner-spool /srv/edi/out --outbox /srv/edi/outbox.db";

/// Runs it until it is told to stop.
pub fn run(args: &RelayArgs) -> Result<u8, Failure> {
    logging::start(&args.log);
    block_on(relay(args))
}

async fn relay(args: &RelayArgs) -> Result<u8, Failure> {
    let stop = stop()?;
    let outbox = args
        .outbox
        .place(|warning| tracing::warn!("{warning}"))?
        .unattended();
    let table = args.table.options(args.until_empty)?;
    let store = Store::new(outbox.clone());
    let factory = Factory {
        outbox: outbox.clone(),
        store: store.clone(),
        limits: args.call.limits(),
        policy: policy(args),
        until_empty: args.until_empty,
        has_table: table.is_some(),
        restore_check: Duration::from_secs(args.restore_check_seconds),
        concurrency: usize::from(args.concurrency),
        bus: match args.no_bus {
            true => None,
            false => Some((
                settings::target(BUS)?,
                Arc::new(settings::bus(&args.bus).map_err(suggest_no_bus)?),
            )),
        },
    };
    let path = args.partners.clone().unwrap_or_default();
    let (setup, reloads) = partners::watch(args.partners.as_deref(), args.call.purpose(), move |partners| {
        let is_idle = factory.bus.is_none() && partners.rest.is_empty() && partners.edi.is_empty();
        partners.require(&path, |_| is_idle)?;
        for warning in partners.warnings() {
            tracing::warn!("{warning}");
        }
        Ok(factory.setup(partners))
    })?;
    for rule in args.park.iter().filter(|rule| rule::about(rule).is_none()) {
        // A partner has rules of its own, and a newer bus may have others.
        tracing::warn!(
            rule,
            "--park parks no message of the bus for this: it has no such rule; `storybus explain` lists them"
        );
    }
    let listener = listen(args).await?;
    // A path that is mistyped must not become an empty outbox, over which a relay would be well for ever. A spool needs no other program that makes it.
    let missing = match (&args.partner_spool, &args.spool) {
        (Some(directory), _) => {
            refuse_second_outbox(directory, &outbox)?;
            Missing::Made
        }
        (None, Some(_)) => Missing::Made,
        (None, None) => Missing::Told,
    };
    if args.outbox.prepare(&outbox, missing).await? {
        tracing::warn!(outbox = outbox.address(), "created a new outbox");
    }
    look(&outbox).await?;
    let table_address = table
        .as_ref()
        .map(|it| it.address.to_string())
        .unwrap_or_default();
    let receipts_listener = prepare_edi(args, &outbox, &store, &setup).await?;

    let targets = [setup.targets.as_slice(), &setup.unusable].concat();
    let before = match args.until_empty {
        true => Some(count(&outbox, &targets).await?),
        false => None,
    };
    let options = Options {
        setup,
        reloads,
        outbox: outbox.clone(),
        listener,
        spool: args.spool.clone(),
        partner_spool: args.partner_spool.clone(),
        table,
        store,
        receipts_listener,
        accepts_row_security: args.accept_row_security,
        attempts: match args.json {
            true => Some(json_lines()?),
            false => None,
        },
    };
    match relay::run(options, &stop).await {
        Ok(rows) => match before {
            Some([refused, ..]) => job_result(args, &outbox, &targets, refused, &rows).await,
            None => Ok(exit::DONE),
        },
        Err(RelayError::Spool(error)) => Err(Failure::new(exit::UNUSABLE, error)),
        Err(RelayError::Table(error)) => Err(super::table::failed(&table_address, &error)),
        Err(error @ RelayError::Replaced { .. }) => Err(Failure::new(
            exit::FAILED,
            anyhow!(
                "{error}. Start the relay again; stop it first when a backup is put back. What was pending then counts as possibly arrived"
            ),
        )),
        // It has begun, whatever is wrong now.
        Err(RelayError::Outbox(error)) => Err(Failure::new(
            exit::FAILED,
            settings::failed(&outbox, &error).error,
        )),
    }
}

/// Only the outbox remembers what a partner has got, so a new one would send a known invoice again.
fn refuse_second_outbox(partner_spool: &Path, outbox: &Outbox) -> Result<(), Failure> {
    match outbox.file() {
        Some(file) if !file.exists() && relay::has_partner_folders(partner_spool) => {
            Err(Failure::unusable(format_args!(
                "there is no outbox at {}, but a relay has used {} before: name its outbox with --outbox. A new one would not \
                 recognise the documents that were sent; if you want that, create it with `storybus outbox migrate --edi`",
                file.display(),
                partner_spool.display()
            )))
        }
        _ => Ok(()),
    }
}

fn suggest_no_bus(failure: Failure) -> Failure {
    match failure.error.is::<NoBusGiven>() {
        true => Failure::unusable(format_args!(
            "{NoBusGiven}. To send only to partners, give --partners FILE and --no-bus"
        )),
        false => failure,
    }
}

/// The refused, pending and parked messages of these targets.
async fn count(outbox: &Outbox, targets: &[String]) -> Result<[u64; 3], Failure> {
    let stats = outbox
        .stats()
        .await
        .map_err(|error| settings::failed(outbox, &error))?;
    Ok([State::Refused, State::Pending, State::Parked].map(|state| {
        let own = stats
            .counts
            .iter()
            .filter(|it| it.state == state && targets.contains(&it.target));
        own.map(|it| it.count).sum()
    }))
}

/// The exit code of `--until-empty`.
async fn job_result(
    args: &RelayArgs,
    outbox: &Outbox,
    targets: &[String],
    refused_before: u64,
    rows: &UnsentRows,
) -> Result<u8, Failure> {
    let [refused, pending, parked] = count(outbox, targets).await?;
    let hidden = outbox.row_security_warning().await;
    let may_hide = hidden
        .map_err(|error| settings::failed(outbox, &error))?
        .is_some()
        && !args.accept_row_security;
    let stats = outbox
        .stats()
        .await
        .map_err(|error| settings::failed(outbox, &error))?;
    outbox.close().await;
    let is_waiting = |it: &&SaveCount| !it.state.is_final() && targets.contains(&it.target);
    let waiting_saves: u64 = stats.saves.iter().filter(is_waiting).map(|it| it.count).sum();
    if waiting_saves + rows.failed_saves > 0 {
        tracing::warn!(
            waiting = waiting_saves,
            failed = rows.failed_saves,
            "not every save is delivered: see the columns state and last_detail of storybus_saves"
        );
    }
    let has_rows = rows.waiting + rows.not_enqueued > 0;
    if has_rows {
        tracing::warn!(
            waiting = rows.waiting,
            not_enqueued = rows.not_enqueued,
            "not every row of storybus_outgoing and storybus_saves is in the outbox: see their columns state and last_detail"
        );
    }
    if rows.is_uncounted {
        tracing::warn!("the run was stopped, so storybus_outgoing may still have new rows");
    }
    let refused = refused.saturating_sub(refused_before);
    let has_messages = refused + pending + parked > 0;
    if has_messages {
        tracing::warn!(
            refused,
            pending,
            parked,
            "not everything is delivered: see `storybus outbox list`"
        );
    }
    Ok(if refused + rows.not_enqueued + rows.failed_saves > 0 {
        exit::REFUSED
    } else if has_messages || has_rows || waiting_saves > 0 || rows.is_uncounted || may_hide {
        exit::GAVE_UP
    } else {
        exit::DONE
    })
}

/// What stays when the partners are read again.
struct Factory {
    outbox: Outbox,
    store: Store,
    limits: Limits,
    policy: Policy,
    until_empty: bool,
    has_table: bool,
    restore_check: Duration,
    concurrency: usize,
    bus: Option<(Target, Arc<dyn Transport>)>,
}

impl Factory {
    fn setup(&self, partners: Partners) -> Setup {
        let mut transports: Vec<(Target, Arc<dyn Transport>)> = self.bus.iter().cloned().collect();
        for (target, transport) in partners.rest {
            transports.push((target, transport));
        }
        for partner in &partners.edi {
            let transport = EdiTransport::new(partner.clone(), self.store.clone());
            transports.push((partner.target().clone(), Arc::new(transport)));
        }
        let relay = Relay::new(self.outbox.clone(), Arc::new(SystemClock), Arc::new(SystemRandom))
            .limits(self.limits)
            .policy(self.policy.clone())
            .restore_check(self.restore_check)
            .application_elsewhere(self.has_table)
            .concurrency(self.concurrency);
        let relay = if self.until_empty {
            relay.until_empty()
        } else {
            relay
        };
        Setup {
            targets: transports.iter().map(|(target, _)| target.to_string()).collect(),
            relay: transports.into_iter().fold(relay, |relay, (target, transport)| {
                relay.transport(target, transport)
            }),
            receipts: Arc::new(Receipts::new(
                self.store.clone(),
                &partners.edi,
                self.policy.clone(),
            )),
            partners: partners.edi,
            unusable: partners
                .unusable
                .iter()
                .map(|(target, _)| target.to_string())
                .collect(),
        }
    }
}

/// Prepares the EDI tables, and returns the listener for asynchronous MDNs.
async fn prepare_edi(
    args: &RelayArgs,
    outbox: &Outbox,
    store: &Store,
    setup: &Setup,
) -> Result<Option<Socket>, Failure> {
    let partners = &setup.partners;
    let may_have_as2 =
        !setup.unusable.is_empty() || partners.iter().any(|partner| partner.protocol() == "as2");
    if args.receipts_listen.is_some() && !may_have_as2 {
        return Err(Failure::unusable(
            "--receipts-listen needs an AS2 partner in the file of --partners",
        ));
    }
    if !partners.is_empty()
        && let Err(failure) = edi::prepare(outbox, store).await
    {
        tracing::error!(error = %failure, "messages to AS2 and AS4 partners wait; other targets go on");
    }
    let mut receipts = None;
    if let Some(address) = args.receipts_listen {
        let certificate = args.tls.certificate(address, args.proxy)?;
        let tcp = edi::listen("--receipts-listen", address).await?;
        tracing::info!(address = %tcp.local_addr().unwrap_or(address), "listening for receipts");
        receipts = Some(Socket { tcp, certificate });
    } else if partners.iter().any(|partner| partner.sends_receipts_later()) {
        tracing::warn!("a partner sends asynchronous MDNs: give --receipts-listen to this relay or another");
    }
    Ok(receipts)
}

/// Where the lines of `--json` go. A reader that is slow, or does not read, holds up no message and no stop.
fn json_lines() -> Result<NonBlockingWriter, Failure> {
    NonBlockingWriter::stdout(|lines| {
        tracing::warn!(
            lines,
            "so many lines of --json were left out, because nobody read them in time"
        );
        String::new()
    })
    .map_err(|error| Failure::unusable(format_args!("no thread for the lines of --json: {error}")))
}

fn policy(args: &RelayArgs) -> Policy {
    Policy {
        rounds: Rounds::For {
            span: args.patience.duration(),
            pause: PAUSE,
        },
        on_refusal: match args.on_refused {
            OnGroup::Hold => OnNo::Park,
            OnGroup::Release => OnNo::Refuse,
        },
        parking_rules: args.park.clone(),
        parked_holds: args.on_parked == OnGroup::Hold,
        ..Policy::default()
    }
}

/// The listener of the views.
async fn listen(args: &RelayArgs) -> Result<Option<TcpListener>, Failure> {
    if args.no_listen {
        return Ok(None);
    }
    let address = args.listen;
    if !address.ip().is_loopback() && !args.listen_beyond_loopback {
        return Err(Failure::unusable(format_args!(
            "--listen {address}: other machines reach it, and nobody is asked who he is there: give --listen-beyond-loopback if that is meant"
        )));
    }
    let listener = TcpListener::bind(address).await.map_err(|error| {
        Failure::unusable(format_args!(
            "cannot listen on {address}: {error}; is another relay running? Choose another address with --listen (port 0: any), or --no-listen"
        ))
    })?;
    if let Ok(address) = listener.local_addr() {
        tracing::info!(%address, "listening for /healthz and /metrics");
    }
    Ok(Some(listener))
}

/// Looks whether there is an outbox that can be read and written. A database that cannot be reached now may be there later: the relay waits for it.
async fn look(outbox: &Outbox) -> Result<(), Failure> {
    let Err(error) = outbox.probe().await else {
        add_missing_parts(outbox).await;
        return Ok(());
    };
    let failure = settings::failed(outbox, &error);
    if failure.code == exit::UNUSABLE {
        return Err(failure);
    }
    tracing::warn!(%error, "the outbox cannot be read yet");
    Ok(())
}

/// Brings an SQLite file of an earlier release up to date. On PostgreSQL, the relay's steps add only what they need.
async fn add_missing_parts(outbox: &Outbox) {
    let missing = outbox.missing_parts().await.unwrap_or_default();
    if !missing.is_empty() && (outbox.file().is_none() || outbox.migrate().await.is_err()) {
        tracing::warn!(
            missing = missing.join(", "),
            "the outbox is of an earlier release: run `storybus outbox migrate` as the owner of sender_log"
        );
    }
}
