//! What a partner's spool does differently from the bus's: when it takes a file, and how that becomes a message.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};

use anyhow::{Result, bail};
use storybus_edi::interchange::Interchange;
use storybus_edi::{Checks, Partner, Store, rule};
use storybus_sender::message::{MAX_BODY, Message};
use storybus_sender::outbox::Enqueued;
use storybus_sender::ports::{Clock as _, SystemClock};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

use super::answer::Fault;
use super::arrivals::{ArrivingFiles, FileVersion, QuietFile};
use super::folder::{self, BATCH_BYTES, Folder, TakeOutcome};
use super::formats::{self, Ending};
use super::writers::has_writer;
use crate::root_folder::{RootFolder, SHARED, failed_to};

/// The rule of a file that is larger than a message may be.
const TOO_LARGE: &str = "spool.too_large";
/// How many files are read at once. The other partners and the relay wait for their transaction.
const BATCH: usize = 100;
/// How many bytes of files all partners together have in memory.
const MEMORY: usize = 64 * 1024 * 1024;
/// One byte more than a message may have tells that a file has too many.
const READ_LIMIT: usize = MAX_BODY + 1;

/// What the spools of all partners share.
pub(super) struct PartnerDirectory {
    pub(super) root: RootFolder,
    /// Each enqueueing opens a connection, so one partner has the store at a time.
    store: tokio::sync::Mutex<Store>,
    memory: Arc<Semaphore>,
    /// The device and the inode of each partner's folder.
    identities: Mutex<BTreeMap<String, (u64, u64)>>,
}

impl PartnerDirectory {
    pub(super) fn new(root: RootFolder, store: Store) -> Self {
        Self {
            root,
            store: tokio::sync::Mutex::new(store),
            memory: Arc::new(Semaphore::new(MEMORY)),
            identities: Mutex::default(),
        }
    }

    fn identities(&self) -> MutexGuard<'_, BTreeMap<String, (u64, u64)>> {
        self.identities.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether a quiet file is taken now.
enum Readiness {
    /// It is taken, to be sent or to fail.
    Ready,
    /// It waits for a change, or for a quiet minute.
    NotWhole,
    /// It waits for its writer to close it.
    Open,
}

/// The state of one partner's spool.
pub(super) struct PartnerSource {
    directory: Arc<PartnerDirectory>,
    /// `None` while a reload has removed the partner.
    settings: watch::Receiver<Option<Arc<Partner>>>,
    /// The settings of the current round.
    partner: Arc<Partner>,
    arrivals: ArrivingFiles,
    is_created: bool,
}

impl PartnerSource {
    pub(super) fn new(
        directory: Arc<PartnerDirectory>,
        partner: Arc<Partner>,
        settings: watch::Receiver<Option<Arc<Partner>>>,
    ) -> Self {
        Self {
            directory,
            settings,
            partner,
            arrivals: ArrivingFiles::default(),
            is_created: false,
        }
    }

    /// Adopts the latest settings. Returns whether the partner still has a spool.
    pub(super) fn reload(&mut self) -> bool {
        let Some(partner) = self.settings.borrow().clone() else {
            self.directory.identities().remove(self.partner.target().as_str());
            self.arrivals = ArrivingFiles::default();
            self.is_created = false;
            return false;
        };
        self.partner = partner;
        true
    }

    pub(super) fn stuck_files(&self) -> usize {
        self.arrivals.stuck_files()
    }

    /// Waits until so many bytes of files may be read. A caller holds one reservation at a time.
    pub(super) async fn reserve_memory(&self, bytes: u64) -> Result<OwnedSemaphorePermit> {
        let bytes = u32::try_from(bytes.min(u64::try_from(READ_LIMIT)?))?;
        Ok(self.directory.memory.clone().acquire_many_owned(bytes).await?)
    }

    /// Like [`Folder::take`], for files that may still be written.
    pub(super) async fn take(&mut self, folder: &mut Folder) -> Result<Vec<OsString>> {
        self.prepare(folder)?;
        let mut taken = folder.left_in_taking()?;
        if !taken.is_empty() {
            return Ok(taken);
        }
        if self.arrivals.needs_look() {
            let files = folder.list()?.into_iter().filter_map(|(_, name)| {
                let version = version_of(&folder.root().join(&name))?;
                Some((name, version))
            });
            let files = files.collect();
            self.arrivals.look(files, SystemClock.elapsed());
        }
        if !self.arrivals.needs_look() {
            self.require_own_folder()?;
        }
        // Each file is read and parsed here, so large ones must not all wait for the last.
        let mut bytes = 0;
        while taken.len() < BATCH
            && bytes < BATCH_BYTES
            && let Some(file) = self.arrivals.next_quiet()
        {
            let path = folder.root().join(&file.name);
            let outcome = match self.readiness(&path, &file).await? {
                Readiness::NotWhole => {
                    self.arrivals.not_whole(&file.name);
                    continue;
                }
                Readiness::Open if file.is_abandoned => {
                    TakeOutcome::Stuck("its program has it open, and it may be incomplete".to_owned())
                }
                Readiness::Ready if version_of(&path) == Some(file.version) => {
                    folder.take_file(&file.name)?
                }
                Readiness::Open | Readiness::Ready => continue,
            };
            match outcome {
                TakeOutcome::Yes => {
                    self.arrivals.taken(&file.name);
                    bytes += file.version.size;
                    taken.push(file.name);
                }
                TakeOutcome::Gone => {}
                TakeOutcome::Stuck(why) => {
                    if self.arrivals.stuck(&file.name) {
                        tracing::warn!(folder = %folder.root().display(), name = %file.name.display(), why, "left alone in the spool");
                    }
                }
            }
        }
        Ok(taken)
    }

    /// Creates the folder if it is missing, and notes which directory it is.
    fn prepare(&mut self, folder: &mut Folder) -> io::Result<()> {
        let path = folder.root().to_owned();
        self.directory.root.ensure(&path, SHARED)?;
        let found = fs::metadata(&path).map_err(failed_to("look into", &path))?;
        let target = self.partner.target().to_string();
        self.directory
            .identities()
            .insert(target, (found.dev(), found.ino()));
        if !self.is_created {
            // It may be a share of its own, on another device than the directory above it.
            *folder = Folder::at(RootFolder::open(&path)?);
            folder.create_steps()?;
            self.is_created = true;
        }
        Ok(())
    }

    /// Two partners with one folder would get each other's documents.
    fn require_own_folder(&self) -> Result<()> {
        let (identities, own) = (self.directory.identities(), self.partner.target().as_str());
        let identity = identities.get(own);
        let mut others = identities.iter().filter(|(target, _)| *target != own);
        match others.find(|(_, other)| Some(*other) == identity) {
            Some((other, _)) => bail!(
                "{own} and {other} have the same folder, through a link or because the disk ignores letter case; give each its own"
            ),
            None => Ok(()),
        }
    }

    pub(super) fn checks(&self) -> &Checks {
        static DEFAULT: LazyLock<Checks> = LazyLock::new(Checks::default);
        self.partner.checks().unwrap_or(&DEFAULT)
    }

    async fn readiness(&self, path: &Path, file: &QuietFile) -> Result<Readiness> {
        if file.version.size > u64::try_from(MAX_BODY)? {
            return Ok(Readiness::Ready);
        }
        match (has_writer(path), file.is_abandoned) {
            (true, false) => return Ok(Readiness::Open),
            (false, true) => return Ok(Readiness::Ready),
            _ => {}
        }
        let _memory = self.reserve_memory(file.version.size).await?;
        // A file that cannot be read yet, as during some uploads, is not whole.
        let ending = match folder::read(path, READ_LIMIT) {
            Ok(bytes) if self.checks().is_other_format(&bytes) => formats::ending(&bytes),
            Ok(bytes) if Interchange::parse(&bytes).is_ok() => Ending::Closed,
            _ => Ending::Cut,
        };
        Ok(match (ending, file.is_abandoned) {
            // Nothing but its writer shows the end of such a file.
            (Ending::Unknown, true) => Readiness::Open,
            (Ending::Closed, _) | (Ending::Cut, true) => Readiness::Ready,
            (Ending::Cut | Ending::Unknown, false) => Readiness::NotWhole,
        })
    }

    /// The message that `storybus send` makes of a file.
    pub(super) fn message(&self, path: &Path, name: &OsStr) -> Result<Message, Fault> {
        let bytes = folder::read(path, READ_LIMIT).map_err(|error| Fault::unreadable(&error))?;
        if bytes.is_empty() {
            return Err(Fault::new(rule::MALFORMED, "it is empty"));
        }
        if bytes.len() > MAX_BODY {
            let detail = format!("it has more than {MAX_BODY} bytes; split it into several smaller files");
            return Err(Fault::new(TOO_LARGE, detail));
        }
        if self.checks().is_other_format(&bytes) && formats::ending(&bytes) == Ending::Cut {
            return Err(Fault::new(
                rule::MALFORMED,
                "the XML is truncated: its root element is not closed",
            ));
        }
        let made = self.partner.message(None, bytes).and_then(|mut message| {
            self.partner.name_message(&mut message, &name.to_string_lossy())?;
            Ok(message)
        });
        made.map_err(|error| match error {
            storybus_edi::Error::Refused { rule, detail } => Fault::new(rule, detail),
            other => Fault::new(rule::MALFORMED, other.to_string()),
        })
    }

    /// Reserves the numbers of the documents, and enqueues all messages or none.
    pub(super) async fn enqueue_together(
        &self,
        messages: &mut [Message],
    ) -> Result<Vec<Enqueued>, (usize, storybus_edi::Error)> {
        let store = self.directory.store.lock().await;
        store.enqueue_together(self.checks(), messages).await
    }
}

/// `None`: the file has gone.
fn version_of(path: &Path) -> Option<FileVersion> {
    fs::symlink_metadata(path).ok().as_ref().map(FileVersion::of)
}
