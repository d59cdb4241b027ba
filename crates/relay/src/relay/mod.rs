//! The relay: sends what is in an outbox, for as long as it runs.
//!
//! The sending itself is [`storybus_sender::relay`]. Here is what a long-running process adds to it: `/healthz` and
//! `/metrics`, the log, the directories of files that it watches (`spool`), a table in MySQL (`table`), and an end in good order.

mod edi;
pub mod events;
mod health;
mod hidden_rows;
mod idle_targets;
mod metrics;
mod monitoring;
mod observer;
mod portions;
mod receipts;
mod replaced;
mod saves;
mod spool;
mod spool_metrics;
pub mod table;
mod unroutable;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use storybus_edi::{Partner, Receipts, Store};
pub use storybus_sender::outbox::BUS;
use storybus_sender::outbox::{Outbox, OutboxError};
use storybus_sender::ports::SystemClock;
use storybus_sender::relay::Relay;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;

use self::health::Health;
use self::metrics::Metrics;
use self::monitoring::Monitoring;
use self::observer::RelayObserver;
use self::replaced::OpenFile;
use self::saves::SaveContext;
pub use self::spool::has_partner_folders;
use self::spool::{SpoolContext, Spools};
use self::table::{TableContext, TableError, TableOptions, TableTask, UnsentRows};
use storybus_host::listener::Socket;
use storybus_host::logging::NonBlockingWriter;
use storybus_host::signals::Stop;

/// The rule of a file or a row whose key was used for other content.
const KEY_REUSED: &str = "outbox.key_reused";
/// How long after a look at all files or rows that wait the next one begins, at least.
const REST_AFTER_SWEEP: Duration = Duration::from_secs(10);
/// And how many times as long as that look took.
const RESTS_PER_SWEEP: u32 = 10;

/// How a relay runs.
pub struct Options {
    /// What it begins with.
    pub setup: Setup,
    /// What replaces that while it runs.
    pub reloads: mpsc::Receiver<Setup>,
    /// Its outbox.
    pub outbox: Outbox,
    /// Serves `/healthz` and `/metrics`.
    pub listener: Option<TcpListener>,
    /// A directory whose files are sent to the bus.
    pub spool: Option<PathBuf>,
    /// A directory with a folder for each EDI partner.
    pub partner_spool: Option<PathBuf>,
    /// A table in MySQL whose rows are sent.
    pub table: Option<TableOptions>,
    /// Gets one line of JSON for each attempt.
    pub attempts: Option<NonBlockingWriter>,
    /// The EDI tables of the outbox.
    pub store: Store,
    /// Where asynchronous MDNs arrive.
    pub receipts_listener: Option<Socket>,
    /// Whether row-level security may hide messages without that being a fault.
    pub accepts_row_security: bool,
}

/// What follows from the file of partners.
pub struct Setup {
    /// What sends, with a transport for each target.
    pub relay: Relay,
    /// The names of its targets.
    pub targets: Vec<String>,
    /// The partners that it lacks, because their settings cannot be used.
    pub unusable: Vec<String>,
    /// The EDI partners, whose receipts, acknowledgments and certificates are watched.
    pub partners: Vec<Arc<Partner>>,
    /// Applies their asynchronous MDNs.
    pub receipts: Arc<Receipts>,
}

/// Why a relay ended before it was stopped.
#[derive(Debug, thiserror::Error)]
pub enum RelayError {
    /// The directory of files cannot be used; nothing was sent.
    #[error(transparent)]
    Spool(anyhow::Error),
    /// The table in MySQL cannot be used.
    #[error(transparent)]
    Table(#[from] TableError),
    /// The outbox is another file by now.
    #[error(
        "{outbox}: the file was replaced or removed while the relay had it open, so what is there now was not looked at"
    )]
    Replaced {
        /// The outbox's address.
        outbox: String,
    },
    /// The outbox fails in a way that waiting does not mend.
    #[error(transparent)]
    Outbox(#[from] OutboxError),
}

/// Runs a relay until it is stopped. Returns what is left of its table, if it has ended by itself.
///
/// # Errors
///
/// See [`RelayError`].
pub async fn run(options: Options, stop: &Stop) -> Result<UnsentRows, RelayError> {
    let Options {
        mut setup,
        mut reloads,
        outbox,
        listener,
        spool,
        partner_spool,
        table,
        attempts,
        store,
        receipts_listener,
        accepts_row_security,
    } = options;
    let clock = SystemClock;
    let tls = receipts_listener.as_ref().and_then(|it| it.certificate.clone());
    let health = Arc::new(Health::new(clock));
    let metrics = Arc::new(Metrics::new(&setup.targets, tls, &health.table, &health.saves));
    health.targets.serve(&setup.targets);
    let mut observer = RelayObserver::new(
        attempts.clone(),
        outbox.clone(),
        metrics.clone(),
        health.clone(),
        clock,
    );
    let mut table = table.map(|table| {
        let context = TableContext {
            outbox: outbox.clone(),
            store: store.clone(),
            stop: stop.clone(),
            saves: health.saves.clone(),
        };
        TableTask::start(table, context, health.table.clone())
    });
    let monitoring = listener
        .map(|socket| Monitoring::new(outbox.clone(), metrics.clone(), health.clone(), clock).serve(socket));
    // Before the spools, whose files would look like unfinished messages from before.
    if let Some(table) = &mut table {
        observer.table = Some(table.ended.clone());
        table.ready().await;
    }
    let saves = SaveContext {
        outbox: outbox.clone(),
        report: health.saves.clone(),
        table: table.as_ref().map(|table| table.finished_saves.clone()),
    };
    let context = SpoolContext {
        outbox: outbox.clone(),
        store: store.clone(),
        metrics: metrics.clone(),
        health: health.clone(),
        ended: observer.spools.clone(),
        stop: stop.clone(),
    };
    let mut spools =
        Spools::open(context, spool.as_deref(), partner_spool.as_deref()).map_err(RelayError::Spool)?;
    let receipts = watch::Sender::new(setup.receipts.clone());
    let endpoint =
        receipts_listener.map(|socket| receipts::serve(socket, receipts.subscribe(), metrics.clone()));
    let observer = Arc::new(observer);
    if !stop.is_requested() {
        tracing::info!(
            version = env!("CARGO_PKG_VERSION"),
            outbox = outbox.address(),
            targets = setup.targets.join(","),
            owner = setup.relay.owner(),
            "relaying"
        );
    }
    // The first check comes before the relay, which may end at once over an outbox that looks empty.
    if !accepts_row_security {
        hidden_rows::check(&outbox, &health).await;
    }
    let file = outbox.file().and_then(OpenFile::of);
    let replaced = async {
        match file {
            Some(file) => file.replaced(clock).await,
            None => std::future::pending().await,
        }
    };
    let mut replaced = std::pin::pin!(replaced);
    // After a reload, the earlier relay ends its attempts while the new one already claims messages.
    let (mut relays, mut lost) = (JoinSet::new(), false);
    let ran = loop {
        // The table may have forbidden every attempt.
        if stop.is_requested() {
            break Ok(Ok(Ok(())));
        }
        let mut watchers = JoinSet::new();
        health.set_unusable(&setup.unusable);
        spools.serve(&setup.partners, &setup.unusable);
        let known = [setup.targets, setup.unusable].concat();
        watchers.spawn(unroutable::watch(outbox.clone(), known, clock));
        watchers.spawn(idle_targets::watch(outbox.clone(), health.targets.clone(), clock));
        if !accepts_row_security {
            watchers.spawn(hidden_rows::watch(outbox.clone(), health.clone(), clock));
        }
        watchers.spawn(edi::watch(
            store.clone(),
            setup.partners,
            metrics.edi.clone(),
            clock,
        ));
        let relay = setup
            .relay
            .observer(observer.clone())
            .targets(health.targets.clone());
        // The relay stops when `_running` is dropped.
        let ((_running, retired), (ending, mut ended)) = (oneshot::channel::<()>(), oneshot::channel());
        let running = saves::run_relay(relay, saves.clone(), async { drop(retired.await) });
        relays.spawn(async move { ending.send(running.await) });
        setup = tokio::select! {
            Some(setup) = reloads.recv() => setup,
            ran = &mut ended => break Ok(ran),
            () = stop.requested() => break Err(ended),
            () = &mut replaced => {
                lost = true;
                stop.request();
                break Err(ended);
            }
        };
        if outbox.file().is_some()
            && !setup.partners.is_empty()
            && let Err(error) = store.migrate().await
        {
            tracing::error!(%error, "messages to AS2 and AS4 partners wait; other targets go on");
        }
        metrics.serve(&setup.targets);
        health.targets.serve(&setup.targets);
        receipts.send_replace(setup.receipts.clone());
        tracing::info!(
            targets = setup.targets.join(","),
            owner = setup.relay.owner(),
            "reloaded the partners"
        );
    };
    relays.join_all().await;
    let ran = match ran {
        Ok(ran) => ran,
        Err(ended) => ended.await,
    };
    tracing::info!("stopping");
    let unsent = match table {
        Some(table) => table.finish().await,
        None => Ok(UnsentRows::default()),
    };
    spools.finish().await;
    for listener in [endpoint, monitoring].into_iter().flatten() {
        listener.stop().await;
    }
    outbox.close().await;
    if let Some(attempts) = attempts
        && let Ok(false) = tokio::task::spawn_blocking(move || attempts.finish()).await
    {
        tracing::warn!("the last lines of --json were not written: nobody reads them");
    }
    if lost {
        return Err(RelayError::Replaced {
            outbox: outbox.address().to_owned(),
        });
    }
    ran.unwrap_or(Ok(()))?;
    let unsent = unsent?;
    tracing::info!("stopped");
    Ok(UnsentRows {
        failed_saves: health.saves.failed_saves(),
        ..unsent
    })
}
