//! Runs the spool of each target on a thread of its own, so that a folder that hangs holds up no other.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use storybus_edi::{Partner, Store};
use storybus_outbox_admin::OutboxAdmin;
use storybus_sender::message::Target;
use storybus_sender::outbox::Outbox;
use storybus_sender::ports::{Clock as _, SystemClock};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};

use super::changes::DoneFiles;
use super::folder::{self, Folder, LOCK};
use super::partner::{PartnerDirectory, PartnerSource};
use super::settle::Sweep;
use super::unfinished::UnfinishedFiles;
use super::{STOP_TIME, Spool, strays};
use crate::relay::BUS;
use crate::relay::health::Health;
use crate::relay::metrics::Metrics;
use storybus_host::signals::Stop;

/// How many keys of messages that are no longer pending may wait for a spool.
const ENDED: usize = 10_000;
/// How long a stop waits for the spools. One whose share hangs would never end.
const LAST_MOVES: Duration = STOP_TIME.saturating_mul(3);

/// Tells each spool of its messages that are no longer pending. Clones are the same.
#[derive(Clone, Default)]
pub(in crate::relay) struct EndedKeys(Arc<Mutex<BTreeMap<String, mpsc::Sender<String>>>>);

impl EndedKeys {
    fn channels(&self) -> MutexGuard<'_, BTreeMap<String, mpsc::Sender<String>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(in crate::relay) fn send(&self, target: &str, key: &str) {
        if let Some(channel) = self.channels().get(target) {
            // If the channel is full, the spool's next sweep finds the message.
            drop(channel.try_send(key.to_owned()));
        }
    }
}

/// What all spools of a relay work with.
pub(in crate::relay) struct SpoolContext {
    pub(in crate::relay) outbox: Outbox,
    pub(in crate::relay) store: Store,
    pub(in crate::relay) metrics: Arc<Metrics>,
    pub(in crate::relay) health: Arc<Health>,
    pub(in crate::relay) ended: EndedKeys,
    pub(in crate::relay) stop: Stop,
}

/// The directory of `--partner-spool`.
struct Partners {
    directory: Arc<PartnerDirectory>,
    /// A thread outlasts the removal of its partner, so that a folder never has two.
    settings: BTreeMap<Target, watch::Sender<Option<Arc<Partner>>>>,
    /// The names in the directory that belong to a target.
    known: watch::Sender<Option<Vec<String>>>,
    /// Whether the bus's spool is the folder `bus` in it.
    has_bus: bool,
    _lock: File,
}

/// The running spools of a relay.
pub(in crate::relay) struct Spools {
    context: SpoolContext,
    partners: Option<Partners>,
    /// Each spool's thread holds a receiver.
    running: watch::Sender<()>,
}

impl Spools {
    /// Takes the directories for this relay alone, and starts the bus's spool.
    pub(in crate::relay) fn open(
        context: SpoolContext,
        bus: Option<&Path>,
        partners: Option<&Path>,
    ) -> Result<Self> {
        let has_bus = match bus.zip(partners) {
            Some((bus, partners)) => is_bus_folder_of(bus, partners)?,
            None => false,
        };
        let bus = bus.map(Folder::open).transpose()?;
        let partners = partners.map(|path| Partners::open(path, has_bus, &context));
        let spools = Self {
            partners: partners.transpose()?,
            context,
            running: watch::Sender::new(()),
        };
        if let Some(folder) = bus {
            tracing::info!(folder = %folder.root().display(), "watching for files");
            spools
                .context
                .start(Target::new(BUS)?, folder, None, &spools.running)?;
        }
        Ok(spools)
    }

    /// Gives each partner whose key follows from its documents a spool, and lets those of other partners rest.
    /// The files of an `unusable` partner wait, like its messages.
    pub(in crate::relay) fn serve(&mut self, edi: &[Arc<Partner>], unusable: &[String]) {
        let Some(partners) = &mut self.partners else {
            return;
        };
        let mut served = BTreeMap::new();
        for partner in edi.iter().filter(|it| it.checks().is_some()) {
            let name = partner.target().as_str();
            if name.contains('/') || [".", "..", LOCK].contains(&name) {
                tracing::warn!(
                    target_name = name,
                    "this partner gets no folder in --partner-spool, because a folder cannot have its name; use `storybus send`"
                );
            } else {
                served.insert(partner.target(), partner);
            }
        }
        for (target, settings) in &partners.settings {
            settings.send_replace(served.get(target).copied().cloned());
        }
        for (&target, &partner) in &served {
            if partners.settings.contains_key(target) {
                continue;
            }
            let (settings, receiver) = watch::channel(Some(partner.clone()));
            let folder = Folder::at(partners.directory.root.below(target.as_str()));
            let source = PartnerSource::new(partners.directory.clone(), partner.clone(), receiver);
            match self
                .context
                .start(target.clone(), folder, Some(source), &self.running)
            {
                Ok(()) => drop(partners.settings.insert(target.clone(), settings)),
                Err(error) => {
                    let error = format!("{error:#}");
                    tracing::error!(
                        error,
                        "a partner's files wait; raise the limit of threads, and send SIGHUP"
                    );
                    self.context
                        .health
                        .spool_failed(target.as_str(), &error, SystemClock.elapsed());
                }
            }
        }
        tracing::info!(
            folder = %partners.directory.root.path().display(),
            partners = served.len(),
            "watching for the files of partners that have a table edi or any_file"
        );
        let names = served
            .keys()
            .map(ToString::to_string)
            .chain(unusable.iter().cloned());
        let bus = partners.has_bus.then(|| BUS.to_owned());
        partners.known.send_replace(Some(names.chain(bus).collect()));
    }

    /// Lets the spools move the files of the last messages. Call it when the relay has stopped sending.
    pub(in crate::relay) async fn finish(self) {
        self.context.ended.channels().clear();
        // The relay may have ended with an error. A second request would end the process at once.
        if !self.running.is_closed() && !self.context.stop.is_requested() {
            self.context.stop.request();
        }
        tokio::select! {
            () = self.running.closed() => {}
            () = SystemClock.sleep(LAST_MOVES) => tracing::warn!("a spool has not ended; the next start tidies up"),
        }
    }
}

impl SpoolContext {
    fn start(
        &self,
        target: Target,
        folder: Folder,
        partner: Option<PartnerSource>,
        running: &watch::Sender<()>,
    ) -> Result<()> {
        let name = target.to_string();
        // An alert sees the first increase only if the series exists before it.
        self.metrics.spool.count_unsent(&name, 0);
        let spool = Spool {
            folder,
            partner,
            outbox: self.outbox.clone(),
            admin: OutboxAdmin::new(self.outbox.clone()),
            target,
            clock: SystemClock,
            metrics: self.metrics.clone(),
            health: self.health.clone(),
            sweep: Sweep::default(),
            unfinished: UnfinishedFiles::default(),
            done: DoneFiles::default(),
            warned_at: None,
        };
        let (ended, keys) = mpsc::channel(ENDED);
        let (handle, stop, running) = (Handle::current(), self.stop.clone(), running.subscribe());
        thread::Builder::new()
            .name("spool".to_owned())
            .spawn(move || {
                spool.run(&handle, &stop, keys);
                drop(running);
            })
            .with_context(|| format!("cannot start a thread for the spool of {name}"))?;
        self.ended.channels().insert(name, ended);
        Ok(())
    }
}

impl Partners {
    fn open(path: &Path, has_bus: bool, context: &SpoolContext) -> Result<Self> {
        let (root, lock) = folder::lock("--partner-spool", path)?;
        let (known, names) = watch::channel(None);
        let (handle, metrics, path) = (Handle::current(), context.metrics.clone(), path.to_owned());
        let stop = context.stop.clone();
        thread::Builder::new()
            .name("strays".to_owned())
            .spawn(move || strays::watch(&path, names, &metrics, &handle, &stop))
            .context("cannot start a thread for --partner-spool")?;
        Ok(Self {
            directory: Arc::new(PartnerDirectory::new(root, context.store.clone())),
            settings: BTreeMap::new(),
            known,
            has_bus,
            _lock: lock,
        })
    }
}

/// Whether the bus's spool is the folder `bus` among those of the partners. No partner can have that name.
fn is_bus_folder_of(bus: &Path, partners: &Path) -> Result<bool> {
    // A missing directory is reported when it is locked.
    let (Ok(bus), Ok(partners)) = (bus.canonicalize(), partners.canonicalize()) else {
        return Ok(false);
    };
    let is_bus_folder = bus == partners.join(BUS);
    if bus.starts_with(&partners) && !is_bus_folder {
        bail!("--spool must be outside the directory of --partner-spool, or be the folder `bus` in it");
    }
    Ok(is_bus_folder)
}

/// Whether a relay has used this directory for partners before.
#[must_use]
pub fn has_partner_folders(directory: &Path) -> bool {
    let mut entries = fs::read_dir(directory).into_iter().flatten().flatten();
    // A cleanup may have removed either.
    directory.join(LOCK).exists()
        || entries.any(|entry| entry.file_name() != BUS && entry.path().join("taking").is_dir())
}
