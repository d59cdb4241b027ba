//! `storybus receive`: an AS2 and AS4 endpoint that writes each message into a directory once.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use clap::builder::StringValueParser;
use storybus_edi::Store;
use storybus_host::listener::Socket;
use storybus_relay::receive::{self, Options};

use super::relay::parse_addr;
use super::settings::{OUTBOX, OutboxArgs};
use super::{edi, partners, stop};
use crate::exit::{self, Failure};
use crate::logging::{self, LogArgs};
use crate::output::times::Span;
use crate::runtime::block_on;
use crate::sender::settings::Purpose;
use crate::serve::TlsArgs;
use crate::settings::{Given, Sourced};

/// `storybus receive`.
#[derive(Debug, Args)]
#[command(after_help = "\
The receiver decrypts and verifies a message, stores it, and then sends the receipt. A repetition gets
the same receipt and no second file. Files appear complete, as DIR/PARTNER.NAME.RANDOM.EXTENSION; move or
delete them when you have read them. Keep DIR/.storybus, which remembers the message ids.
DIR/.origin says who has sent each file. DIR/.held has those whose control number has come before with other
content, and copies within the partner's hold_copies, 7 days by default. SIGHUP reads the partners and their certificates again.

It answers at every path. For HTTPS give --tls-cert and --tls-key, or put a proxy in front of it.

Exit codes:
  0  stopped by a signal
  2  could not start: partners, directory, address, certificate or outbox

Example:
  storybus receive --partners partners.toml --into inbox")]
pub struct ReceiveArgs {
    /// Accept messages from the AS2 and AS4 partners in this TOML file
    #[arg(long, value_name = "FILE", default_value = partners::DEFAULT_FILE)]
    partners: PathBuf,
    /// Write the messages into this directory
    #[arg(long, value_name = "DIR")]
    into: PathBuf,
    /// Listen at this address; port 0 lets the system choose one
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:4080", value_parser = parse_addr)]
    listen: SocketAddr,
    #[command(flatten)]
    tls: TlsArgs,
    /// Do not warn of plain HTTP, because a reverse proxy with TLS is in front
    #[arg(long)]
    proxy: bool,
    /// Serve /metrics at this address, without a login
    #[arg(long, value_name = "ADDR", value_parser = parse_addr)]
    metrics_listen: Option<SocketAddr>,
    /// Recognise a repeated message for this long, at least 1d
    #[arg(long, value_name = "SPAN", default_value = "90d")]
    memory: Span,
    /// Match incoming CONTRL, APERAK, 824, 997, 999 and TA1 to the messages of this outbox
    #[arg(long, value_name = "ADDRESS", env = OUTBOX, hide_env_values = true, value_parser = Sourced(StringValueParser::new()))]
    outbox: Option<Given<String>>,
    #[command(flatten)]
    log: LogArgs,
}

/// Runs it until it is told to stop.
pub fn run(args: &ReceiveArgs) -> Result<u8, Failure> {
    logging::start(&args.log);
    block_on(serve(args))
}

async fn serve(args: &ReceiveArgs) -> Result<u8, Failure> {
    let stop = stop()?;
    if args.memory.duration() < Duration::from_hours(24) {
        return Err(Failure::unusable(
            "--memory must be at least 1d: partners retry for that long",
        ));
    }
    crate::line_ends::refuse_new_directory("--into", &args.into)?;
    let path = args.partners.clone();
    let (partners, reloads) = partners::watch(Some(&args.partners), Purpose::Receive, move |partners| {
        partners.require(&path, |_| partners.edi.is_empty())?;
        match partners.edi.is_empty() {
            true => Err(Failure::unusable(format_args!(
                "{} has no AS2 or AS4 partner: `storybus partners add` writes one",
                path.display()
            ))),
            false => Ok(partners.edi),
        }
    })?;
    let mut metrics_listener = None;
    if let Some(address) = args.metrics_listen {
        metrics_listener = Some(edi::listen("--metrics-listen", address).await?);
    }
    let mut store = None;
    if let Some(outbox) = args.outbox.clone() {
        let outbox = OutboxArgs { outbox }.open().await?.unattended();
        edi::prepare(&outbox, store.insert(Store::new(outbox.clone()))).await?;
        outbox.close().await;
    }
    let options = Options {
        partners,
        reloads,
        metrics_listener,
        directory: args.into.clone(),
        listener: Socket {
            certificate: args.tls.certificate(args.listen, args.proxy)?,
            tcp: edi::listen("--listen", args.listen).await?,
        },
        memory: args.memory.duration(),
        store,
    };
    receive::run(options, &stop)
        .await
        .map_err(|error| Failure::new(exit::UNUSABLE, error))?;
    Ok(exit::DONE)
}
