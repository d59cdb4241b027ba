//! `storybus serve`: runs the bus on one machine. Flags, greeting and exit codes are here; the bus is
//! [`storybus_server::bus`].

mod greeting;
mod tls;

pub use storybus_host::credentials;

use std::io::{ErrorKind, Write};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, anyhow};
use clap::Args;
use clap::builder::BoolishValueParser;
use storybus_core::domain::networks::Networks;
use storybus_definitions::Definitions;
use storybus_host::listener::Certificate;
use storybus_host::signals::Stop;
use storybus_host::systemd;
use storybus_server::bus::{self, Options, Running, StartError};
use storybus_server::data::OpenError;

pub(crate) use self::tls::TlsArgs;
use crate::exit::{self, Failure};
use crate::line_ends::{self, WithoutLineEnd, file_name};
use crate::logging::{self, LogArgs};
use crate::settings::{USUAL_ADDRESS, base_url};

/// How many threads run requests. The store has its own, and hashing too. On two processors, a second one would
/// mostly wake the first.
fn workers() -> usize {
    std::thread::available_parallelism().map_or(1, |processors| (processors.get() / 2).clamp(1, 4))
}

/// `storybus serve`.
#[derive(Debug, Args)]
#[command(
    after_help = SERVE_HELP,
    mut_arg("tls_cert", |arg| arg.env("STORYBUS_TLS_CERT")),
    mut_arg("tls_key", |arg| arg.env("STORYBUS_TLS_KEY"))
)]
pub struct ServeArgs {
    /// Address to listen on: IP:PORT, localhost:PORT, or :PORT for every IPv4 interface. Port 0 picks a free port
    #[arg(
        long,
        visible_alias = "listen",
        value_name = "ADDR",
        env = "STORYBUS_ADDR",
        default_value = USUAL_ADDRESS,
        value_parser = parse_addr
    )]
    pub addr: SocketAddr,
    #[command(flatten)]
    tls: TlsArgs,
    /// URL under which clients reach the bus: by its host name, behind a proxy or at a mapped port. Credentials files, tokens and OAuth metadata name it
    #[arg(long, value_name = "URL", env = "STORYBUS_PUBLIC_URL", value_parser = parse_public_url)]
    pub public_url: Option<String>,
    /// Data directory; created if missing
    #[arg(
        long,
        value_name = "DIR",
        env = "STORYBUS_DATA",
        default_value = "storybus-data"
    )]
    pub data: PathBuf,
    /// Days for which the archive keeps messages for replays. Those in a queue always stay. Without this flag, a data directory keeps its last value [default: 30]
    #[arg(long, value_name = "N", env = "STORYBUS_ARCHIVE_DAYS", value_parser = WithoutLineEnd(clap::value_parser!(u64).range(1..=3650)))]
    archive_days: Option<u64>,
    /// Delete the oldest archived messages while the database is larger than this, such as 20GiB. Those in a queue always stay
    #[arg(long, value_name = "SIZE", env = "STORYBUS_ARCHIVE_BYTES", value_parser = parse_size)]
    archive_bytes: Option<u64>,
    /// Write the credentials to this file (mode 600) once the bus is listening. It contains secrets only after the start that created
    /// them [default: credentials.json in the data directory, which keeps them]
    #[arg(long, value_name = "FILE")]
    pub credentials_file: Option<PathBuf>,
    /// Create a demo workspace, producer and consumer, and print commands to try
    #[arg(long)]
    pub demo: bool,
    /// Create the workspaces and clients of this TOML or JSON file, and apply its edits at each start. Their credentials go
    /// to clients/ in the data directory
    #[arg(long, value_name = "FILE", env = "STORYBUS_DEFINITIONS", value_parser = file_name())]
    pub definitions: Option<PathBuf>,
    /// Let storybus apply set fixed IDs and secrets, as --definitions does; for tests
    #[arg(long)]
    pub allow_fixed_secrets: bool,
    /// Let admins order lost answers, interrupted publishes, refusals and second deliveries; for tests
    #[arg(long, env = "STORYBUS_ALLOW_FAULTS", value_parser = WithoutLineEnd(BoolishValueParser::new()))]
    pub allow_faults: bool,
    /// Let AWS SDKs read every consumer's queue as an SQS queue, with any credentials; for tests
    #[arg(long)]
    pub sqs: bool,
    /// Allow --sqs with an address that other machines reach, such as in a container
    #[arg(long, requires = "sqs")]
    pub sqs_beyond_loopback: bool,
    /// Create another operator and write its credentials, for when the last operator's secret is lost. Keep a copy of
    /// --credentials-file: the next start with the same file writes it without the secrets
    #[arg(long)]
    pub new_operator: bool,
    /// Seconds after which a retry takes over an unfinished publish; for tests
    #[arg(long, value_name = "N", default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=3600))]
    pub in_flight_seconds: u64,
    /// Maximum number of open connections
    #[arg(long, value_name = "N", default_value_t = 1024, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub connections: u32,
    /// Trust X-Forwarded-For from reverse proxies at this address, or in a network such as 10.0.0.0/8; repeatable. Failed logins are limited per client address
    #[arg(long = "proxy", value_name = "NETWORK")]
    pub proxies: Vec<Networks>,
    /// Let push endpoints be in these networks besides the public internet, also with http://. Such as 10.20.0.0/16,127.0.0.1
    #[arg(long, value_name = "NETWORKS", env = "STORYBUS_PUSH_ALLOW")]
    pub push_allow: Option<Networks>,
    /// Let these networks read /metrics without a login, with the names of clients. Such as 10.20.0.0/16,127.0.0.1
    #[arg(long, value_name = "NETWORKS", env = "STORYBUS_METRICS_ALLOW")]
    pub metrics_allow: Option<Networks>,
    /// Push nothing to the consumers' endpoints, whose messages wait, and post no notices. For a copy of a live bus
    #[arg(long, env = "STORYBUS_NO_PUSH", value_parser = WithoutLineEnd(BoolishValueParser::new()))]
    pub no_push: bool,
    /// Let people sign in to the console with OpenID Connect; the JSON file names the provider and maps a claim to roles
    #[arg(long, value_name = "FILE", env = "STORYBUS_SSO", value_parser = file_name())]
    pub sso: Option<PathBuf>,
    /// Logging.
    #[command(flatten)]
    pub log: LogArgs,
    /// Obey the header x-storybus-fault: tests only
    #[cfg(feature = "faults")]
    #[arg(long)]
    pub faults: bool,
}

pub(crate) fn parse_addr(text: &str) -> Result<SocketAddr, &'static str> {
    let address = match text.trim().split_once(':') {
        Some(("", port)) => format!("0.0.0.0:{port}").parse(),
        Some((host, port)) if host.eq_ignore_ascii_case("localhost") => format!("127.0.0.1:{port}").parse(),
        _ => text.trim().parse(),
    };
    address
        .map_err(|_| "give IP:PORT, such as 127.0.0.1:8787; or localhost:8787; or :8787 for every interface")
}

fn parse_size(text: &str) -> Result<u64, &'static str> {
    let size = text.trim().parse::<bytesize::ByteSize>().ok();
    // A forgotten unit must not empty the archive.
    size.map(|size| size.as_u64())
        .filter(|bytes| *bytes >= 1_000_000)
        .ok_or("give a number with a unit, at least 1MB: such as 500MB or 20GiB")
}

fn parse_public_url(text: &str) -> anyhow::Result<String> {
    anyhow::ensure!(
        !text.contains(['?', '#']),
        "give a URL without a query or a fragment"
    );
    let url = base_url(text)?;
    Ok(if url.ends_with("/v1/") { url } else { url + "v1/" })
}

const SERVE_HELP: &str = "The bus speaks HTTP/1.1. For TLS give --tls-cert and --tls-key, or put a reverse proxy in front of it. /healthz and /metrics are next to /v1.
SIGTERM or SIGINT shuts it down: running requests have 10 s to finish, and waiting receives return empty. A second
signal ends it immediately. It may also be killed at any time: accepted messages are never lost.

Limits: 1,024 connections; request head 16 KiB and 100 headers within 10 s; a message of 240,000 bytes or a batch of 1 MB within
30 s; idle connections 75 s; a response must be read within 120 s, with progress every 30 s; 512 concurrent receives, 16 per
consumer; 32 MiB for large request bodies and 64 MiB for unread responses: beyond that, the slowest reader is disconnected.

Exit codes: 0 shut down; 2 cannot start: invalid flags, directory, address or certificate; 5 the disk is full or has
failed, and a later start may work.

Examples:
  storybus serve --demo
  storybus serve --definitions bus.toml --sqs
  storybus serve --data /var/lib/storybus --addr 127.0.0.1:8787";

/// Runs the bus until it is told to stop.
pub fn run(args: &ServeArgs) -> Result<u8, Failure> {
    logging::start(&args.log);
    let options = options(args)?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(workers())
        .thread_name("storybus")
        .enable_all()
        .build()
        .context("cannot start threads")?;
    let result = runtime.block_on(serve(&options));
    // A hash that is being made is of no use any more.
    runtime.shutdown_background();
    result
}

async fn serve(options: &Options) -> Result<u8, Failure> {
    // Before anything else: a signal during the start must stop it, too.
    let stop = Stop::listen().context("cannot listen for signals")?;
    let start = tokio::select! {
        biased;
        () = stop.requested() => return Ok(exit::DONE),
        prepared = bus::prepare(options) => prepared.map_err(failure)?,
    };
    let mut bus = start.await.map_err(failure)?;
    greet(options, &bus);
    systemd::notify(&format!("READY=1\nSTATUS=Serving {}", bus.credentials.base_url));
    let failed = loop {
        tokio::select! {
            biased;
            reason = bus.failed() => break Some(reason),
            () = stop.requested() => break None,
            () = bus.clock_corrected() => {}
        }
        tracing::warn!("the clock was set back; the bus starts again with the new time");
        bus = bus
            .restart(options)
            .await
            .map_err(|error| Failure::new(exit::STORE_FAILED, error))?;
    };
    if let Some(reason) = failed {
        bus.end().await;
        return Err(Failure::new(
            exit::STORE_FAILED,
            anyhow!(
                "the store failed ({reason}); nothing more can be promised, so the bus ends. Look after the disk and its files, then start it again"
            ),
        ));
    }
    tracing::info!("stopping");
    systemd::notify("STOPPING=1");
    tokio::select! {
        () = stop.requested_again() => {
            tracing::warn!("stopped at once, at a second signal");
            return Ok(exit::FAILED);
        }
        () = bus.stop() => {}
    }
    tracing::info!("stopped");
    Ok(exit::DONE)
}

fn options(args: &ServeArgs) -> Result<Options, Failure> {
    if args.sqs && !args.sqs_beyond_loopback && !args.addr.ip().to_canonical().is_loopback() {
        return Err(Failure::unusable(format!(
            "--sqs checks no credentials, so every machine that reaches {} could read and delete all messages. Use --addr localhost:PORT, or add --sqs-beyond-loopback",
            args.addr
        )));
    }
    line_ends::refuse_new_directory("--data or STORYBUS_DATA", &args.data)?;
    if args.data.to_string_lossy().ends_with(['\r', '\n']) {
        tracing::warn!(
            data = ?args.data,
            "the name of the data directory ends with a line end; without it, --data or STORYBUS_DATA names another bus"
        );
    }
    // A bus that has its data there may keep it.
    if !args.data.join("bus.db").exists() {
        crate::data::refuse_former_data_directory(&args.data)?;
    }
    let definitions = args.definitions.as_deref().map(|file| {
        Definitions::read(file)
            .map_err(|faults| Failure::unusable(format!("cannot apply {}: {faults}", file.display())))
    });
    Ok(Options {
        public_url: args.public_url.clone(),
        definitions: definitions.transpose()?,
        allow_fixed_secrets: args.allow_fixed_secrets,
        allow_faults: args.allow_faults,
        sqs: args.sqs,
        address: args.addr,
        certificate: args.tls.certificate(args.addr, !args.proxies.is_empty())?,
        data: args.data.clone(),
        archive_retention: args.archive_days.map(|days| Duration::from_secs(days * 86_400)),
        archive_bytes: args.archive_bytes,
        credentials_file: args.credentials_file.clone(),
        demo: args.demo,
        sso: args.sso.clone(),
        new_operator: args.new_operator,
        in_flight: Duration::from_secs(args.in_flight_seconds),
        connections: usize::try_from(args.connections).unwrap_or(usize::MAX),
        proxies: args.proxies.clone(),
        push_networks: args.push_allow.clone().unwrap_or_default(),
        metrics_networks: args.metrics_allow.clone().unwrap_or_default(),
        pushes: !args.no_push,
        #[cfg(feature = "faults")]
        faults: args.faults,
    })
}

/// Prints where the bus is, when there is something new to know.
fn greet(options: &Options, bus: &Running) {
    let text = if options.demo {
        greeting::demo(
            &greeting::program(),
            &bus.credentials,
            &bus.credentials_file,
            bus.ticket.as_deref(),
            options
                .certificate
                .as_ref()
                .and_then(Certificate::self_signed_file),
        )
    } else if bus.has_new_secrets {
        greeting::first(&bus.credentials, &bus.credentials_file)
    } else {
        return;
    };
    // It is in the file, too: a bus that runs neither ends nor waits when nothing reads this.
    drop(tokio::task::spawn_blocking(move || {
        let mut stdout = std::io::stdout();
        stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush())
    }));
}

/// Whether the disk is full or fails, so that a service manager should try again.
fn may_pass(error: &StartError) -> bool {
    let causes = std::iter::successors(Some::<&dyn std::error::Error>(error), |error| error.source());
    let mut system_errors = causes.filter_map(|cause| cause.downcast_ref::<std::io::Error>());
    matches!(error, StartError::Data { source, .. } if source.may_pass())
        || system_errors
            .any(|error| matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded))
}

/// Why the bus did not start, what to do, and the exit code.
fn failure(error: StartError) -> Failure {
    if may_pass(&error) {
        let error = anyhow!(
            "{error:#}: make room or check the disk, then start the bus again. If the disk is damaged, run `storybus repair DATA-DIR NEW-DIR`"
        );
        return Failure::new(exit::STORE_FAILED, error);
    }
    let advice = match &error {
        StartError::CredentialsFile { .. } => {
            "; give --credentials-file a regular file, or a new name, in a directory that is there and that this user may write to"
        }
        StartError::Listen { source, .. } => match source.kind() {
            ErrorKind::AddrInUse => {
                "; another program listens there; stop it, or choose another port with --addr (port 0: any)"
            }
            ErrorKind::AddrNotAvailable => {
                "; this machine has no such address; choose one of its own with --addr"
            }
            ErrorKind::PermissionDenied => {
                "; this user may not listen there; choose a port from 1024 up with --addr"
            }
            _ => "; choose another address with --addr",
        },
        StartError::Data { source, .. } => match source {
            OpenError::Locked { .. } => ": stop that one first, or give this one another --data",
            OpenError::NotWritable(_) | OpenError::NotADirectory(_) => {
                ": give the user that runs the bus a directory of its own with --data"
            }
            OpenError::Io(_) | OpenError::Sqlite(_) => ": run `storybus check DATA-DIR`",
            _ => "",
        },
        StartError::Disk(_) | StartError::Aborted => return Failure::new(exit::FAILED, error),
        _ => return Failure::new(exit::UNUSABLE, error),
    };
    Failure::unusable(format_args!("{error}{advice}"))
}
