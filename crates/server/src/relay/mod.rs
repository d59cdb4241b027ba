//! The relay: sends what is in an outbox, for as long as it runs.
//!
//! The sending itself is [`storybus_sender::relay`]. Here is what a long-running process adds to it: `/healthz` and
//! `/metrics`, the log, the directory of files that it watches (`spool`), and an end in good order.

mod availability;
mod edi;
pub mod events;
mod health;
mod metrics;
mod monitoring;
mod observer;
mod receipts;
mod replaced;
mod spool;
mod unroutable;

use std::path::PathBuf;
use std::sync::Arc;

use storybus_edi::{Partner, Receipts, Store};
use storybus_sender::outbox::{Outbox, OutboxError};
use storybus_sender::ports::SystemClock;
use storybus_sender::relay::Relay;
use tokio::net::TcpListener;

use self::availability::Availability;
use self::health::Health;
use self::metrics::Metrics;
use self::monitoring::Monitoring;
use self::observer::RelayObserver;
use self::replaced::OpenFile;
use self::spool::Spool;
use crate::logging::NonBlockingWriter;
use crate::signals::Stop;

/// The target that is the bus.
pub const BUS: &str = "bus";

/// How a relay runs.
pub struct Options {
    /// What sends, with a transport for each target.
    pub relay: Relay,
    /// Its outbox.
    pub outbox: Outbox,
    /// The names of its targets.
    pub targets: Vec<String>,
    /// Serves `/healthz` and `/metrics`.
    pub listener: Option<TcpListener>,
    /// A directory whose files are sent.
    pub spool: Option<PathBuf>,
    /// Gets one line of JSON for each attempt.
    pub attempts: Option<NonBlockingWriter>,
    /// For a relay with EDI partners.
    pub edi: Option<Edi>,
}

/// What a relay does for EDI partners apart from sending.
pub struct Edi {
    /// Is watched for overdue receipts and acknowledgments.
    pub store: Store,
    /// Their certificates are watched.
    pub partners: Vec<Arc<Partner>>,
    /// Where asynchronous MDNs arrive, and what applies them.
    pub receipts: Option<(TcpListener, Receipts)>,
}

/// Why a relay ended before it was stopped.
#[derive(Debug, thiserror::Error)]
pub enum RelayError {
    /// The directory of files cannot be used; nothing was sent.
    #[error(transparent)]
    Spool(anyhow::Error),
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

/// Runs a relay until it is stopped.
///
/// # Errors
///
/// See [`RelayError`].
pub async fn run(options: Options, stop: &Stop) -> Result<(), RelayError> {
    let Options {
        relay,
        outbox,
        targets,
        listener,
        spool,
        attempts,
        edi,
    } = options;
    let clock = SystemClock;
    let metrics = Arc::new(Metrics::new(&targets));
    let health = Arc::new(Health::new(clock, Availability::new(&targets)));
    let mut observer = RelayObserver::new(attempts.clone(), metrics.clone(), health.clone(), clock);
    let spool = match &spool {
        Some(folder) => {
            Some(Spool::open(folder, outbox.clone(), clock, metrics.clone()).map_err(RelayError::Spool)?)
        }
        None => None,
    };
    let spooling = spool.map(|spool| {
        let (ended, keys) = tokio::sync::mpsc::channel(spool::ENDED);
        observer.spool = Some(ended);
        let (handle, stop) = (tokio::runtime::Handle::current(), stop.clone());
        tokio::task::spawn_blocking(move || spool.run(&handle, &stop, keys))
    });
    let unroutable = tokio::spawn(unroutable::watch(outbox.clone(), targets.clone(), clock));
    let (mut overdue, mut endpoint) = (None, None);
    if let Some(Edi {
        store,
        partners,
        receipts,
    }) = edi
    {
        overdue = Some(tokio::spawn(edi::watch(
            store,
            partners,
            metrics.edi.clone(),
            clock,
        )));
        endpoint = receipts.map(|(socket, receipts)| receipts::serve(socket, receipts, metrics.clone()));
    }
    let monitoring =
        listener.map(|socket| Monitoring::new(outbox.clone(), metrics, health, clock).serve(socket));
    let relay = relay.observer(Arc::new(observer));
    tracing::info!(
        version = env!("CARGO_PKG_VERSION"),
        outbox = outbox.address(),
        targets = targets.join(","),
        owner = relay.owner(),
        "relaying"
    );
    let file = outbox.file().and_then(OpenFile::of);
    let replaced = async {
        match file {
            Some(file) => file.replaced(clock).await,
            None => std::future::pending().await,
        }
    };
    let mut lost = false;
    let ran = relay
        .run(async {
            tokio::select! {
                () = stop.requested() => {}
                () = replaced => {
                    lost = true;
                    stop.request();
                }
            }
        })
        .await;
    tracing::info!("stopping");
    // The spool hears of the last messages, and then of the end.
    drop(relay);
    if let Some(spooling) = spooling
        && spooling.await.is_err()
    {
        tracing::warn!("the spool broke off; the next start tidies up");
    }
    unroutable.abort();
    if let Some(overdue) = overdue {
        overdue.abort();
    }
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
    ran?;
    tracing::info!("stopped");
    Ok(())
}
