//! What an operator does with a message of an outbox: resend, confirm, drop and release.
//!
//! Each action of [`OutboxAdmin`] first applies the EDI acknowledgments that are stored, and then obeys the
//! message's [`MessageStatus`]. The commands, `storybus send` and the spools call the same methods as your program.
//!
//! ```no_run
//! use storybus_outbox_admin::{AdminError, OutboxAdmin};
//! use storybus_sender::{Key, Outbox, Target};
//!
//! # async fn run() -> Result<(), Box<dyn std::error::Error>> {
//! let admin = OutboxAdmin::new(Outbox::open("hub.db")?);
//! match admin.resend(&Target::new("acme")?, &Key::new("4711")?, None).await {
//!     Err(AdminError::Refused(why)) if why.needs_confirmation() => println!("{why}"),
//!     result => result?,
//! }
//! # Ok(())
//! # }
//! ```

mod error;
mod takedown;

use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Duration;

pub use error::{AdminError, ReleaseRefusal};
use storybus_edi::Store;
pub use storybus_edi::{ReleaseScope, ReleasedNumbers};
use storybus_sender::envelope::MAX_BUS_MESSAGE;
use storybus_sender::outbox::{
    ArrivalStatus, BUS, DATABASE_CHANGED, Entry, Filter, OperatorError, RowChanges, State,
};
pub use storybus_sender::outbox::{Confirmed, MessageStatus};
use storybus_sender::ports::{Clock as _, SystemClock};
use storybus_sender::{Key, Outbox, Target};
pub use takedown::StoryTakedown;

/// How long the answer holds whether there are EDI tables. Asking costs a connection, and a command may change
/// thousands of messages.
const TABLES_KNOWN_FOR: Duration = Duration::from_secs(1);
/// How many messages are listed at once.
const PAGE: usize = 1_000;

/// Who has given a known message again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resubmitter {
    /// A command that was repeated on purpose, such as `storybus send`.
    Command,
    /// A watched folder, into which a file may have been copied by mistake.
    Spool,
}

/// An operator's actions on an outbox. It needs a Tokio runtime.
#[derive(Debug)]
pub struct OutboxAdmin {
    outbox: Outbox,
    store: OnceLock<Store>,
    /// Whether the outbox has the EDI tables, and when that was asked.
    has_edi_tables: Mutex<Option<(bool, Duration)>>,
}

impl OutboxAdmin {
    /// Nothing is opened yet.
    #[must_use]
    pub fn new(outbox: Outbox) -> Self {
        Self {
            outbox,
            store: OnceLock::new(),
            has_edi_tables: Mutex::default(),
        }
    }

    /// Uses the store of this outbox's EDI transports, which knows each partner's unique references.
    #[must_use]
    pub fn with_store(self, store: Store) -> Self {
        Self {
            store: store.into(),
            ..self
        }
    }

    /// The status of a message, by its row and its EDI evidence. It changes nothing.
    pub async fn status(&self, entry: &Entry) -> Result<MessageStatus, AdminError> {
        let evidence = match self.store_for(&entry.target).await {
            Some(store) => Some(store.arrival(entry).await?.evidence()),
            None => None,
        };
        Ok(MessageStatus::of(
            entry,
            evidence.as_ref(),
            storybus_edi::now(&SystemClock),
        ))
    }

    /// Makes a parked message pending again, with the same bytes and key, ahead of the later ones of its group. A
    /// pending one becomes due at once.
    ///
    /// If the status has a `resend_risk`, it needs `confirmed`: the operator's word that the message has not arrived.
    pub async fn resend(
        &self,
        target: &Target,
        key: &Key,
        confirmed: Option<Confirmed>,
    ) -> Result<(), AdminError> {
        self.reconcile(target, key).await?;
        Ok(RowChanges(&self.outbox).resend(target, key, confirmed).await?)
    }

    /// Call it when a parked message was enqueued again with the same bytes. It resends the message if that needs no
    /// operator, and otherwise leaves it parked.
    pub async fn resubmitted(&self, target: &Target, key: &Key, by: Resubmitter) -> Result<(), AdminError> {
        // The bus recognises a repetition. A partner's copied invoice looks the same, and may be booked twice.
        let result = match by == Resubmitter::Spool && target.as_str() != BUS {
            true => self.reconcile(target, key).await.map(drop),
            false => self.resend(target, key, None).await,
        };
        match result {
            Err(AdminError::Refused(_)) => Ok(()),
            result => result,
        }
    }

    /// Marks a parked or pending message as delivered, because the partner says that it has it. Of a delivered EDI
    /// message, it marks the documents in doubt as accepted.
    pub async fn confirm(&self, target: &Target, key: &Key, note: Option<&str>) -> Result<(), AdminError> {
        if self.reconcile(target, key).await? {
            return Ok(());
        }
        let result = RowChanges(&self.outbox).confirm(target, key, note).await;
        if matches!(
            result,
            Err(OperatorError::Final {
                state: State::Delivered,
                ..
            })
        ) && let Some(store) = self.store_for(target.as_str()).await
            && store.confirm_documents(target, key, note).await?
        {
            return Ok(());
        }
        Ok(result?)
    }

    /// Refuses a parked or pending message in the operator's name. Its key stays known, and its group goes on.
    ///
    /// Ask first whether it is a [takedown](Self::pending_takedown).
    pub async fn drop(&self, target: &Target, key: &Key) -> Result<(), AdminError> {
        self.reconcile(target, key).await?;
        Ok(RowChanges(&self.outbox).drop(target, key).await?)
    }

    /// The takedown that consumers would miss if this message were dropped. It is `None` for any other message, and for
    /// one that is delivered or refused.
    pub async fn pending_takedown(
        &self,
        target: &Target,
        key: &Key,
    ) -> Result<Option<StoryTakedown>, AdminError> {
        let may_be_one = |it: &Entry| {
            !it.state.is_final() && usize::try_from(it.size).is_ok_and(|size| size <= MAX_BUS_MESSAGE)
        };
        if !self.find(target, key).await?.as_ref().is_some_and(may_be_one) {
            return Ok(None);
        }
        Ok(StoryTakedown::read(&self.outbox.payload(target, key).await?))
    }

    /// What speaks against a [release](Self::release): the partner has accepted the message, or may have it.
    pub async fn release_risk(
        &self,
        target: &Target,
        key: &Key,
    ) -> Result<Option<ArrivalStatus>, AdminError> {
        self.reconcile(target, key).await?;
        Ok(match self.find(target, key).await?.map(|entry| entry.arrival()) {
            Some(ArrivalStatus::Accepted) if !self.is_rejected(target, key).await? => {
                Some(ArrivalStatus::Accepted)
            }
            arrival => arrival.filter(|it| *it == ArrivalStatus::MayHaveArrived),
        })
    }

    /// Lets other messages use the document numbers of a delivered, refused or purged EDI message, and ends the alert
    /// about its rejection.
    pub async fn release(
        &self,
        target: &Target,
        key: &Key,
        scope: ReleaseScope<'_>,
    ) -> Result<ReleasedNumbers, AdminError> {
        self.reconcile(target, key).await?;
        if let Some(entry) = self.find(target, key).await?.filter(|it| !it.state.is_final()) {
            return Err(ReleaseRefusal::Unfinished(key.clone(), entry.state).into());
        }
        let was_rejected = self.is_rejected(target, key).await?;
        match self.store().release_documents(target, key, scope).await {
            Ok(released) if released.references > 0 || was_rejected => Ok(released),
            Ok(released) if released.kept > 0 => Err(ReleaseRefusal::NothingMore(key.clone()).into()),
            Ok(_) => Err(ReleaseRefusal::NothingReserved(key.clone(), target.clone()).into()),
            Err(error @ storybus_edi::Error::Refused { .. }) => Err(ReleaseRefusal::Unclear(error).into()),
            Err(error) => Err(error.into()),
        }
    }

    /// The pending messages that a failover, a restore or the loss of an outbox has put in doubt. If the target would
    /// not recognise them, a relay parks each when its turn comes, unless a confirmed resend has ended the doubt.
    pub async fn pending_in_doubt(&self, target: &Target) -> Result<Vec<Entry>, AdminError> {
        let mut filter = Filter {
            state: Some(State::Pending),
            target: Some(target.to_string()),
            ..Filter::default()
        };
        let is_in_doubt = |it: &Entry| {
            it.unsure_since.is_some() && !it.under_way && it.last.rule.as_deref() == Some(DATABASE_CHANGED)
        };
        let mut found = Vec::new();
        loop {
            let page = self.outbox.list(&filter, PAGE).await?;
            let Some(last) = page.last() else {
                return Ok(found);
            };
            filter.after = Some(last.id);
            found.extend(page.into_iter().filter(is_in_doubt));
        }
    }

    /// Applies stored acknowledgments, so that no action goes against them. Returns whether they have delivered the message.
    async fn reconcile(&self, target: &Target, key: &Key) -> Result<bool, AdminError> {
        if let Some(store) = self.store_for(target.as_str()).await
            && let Some(entry) = self.find(target, key).await?
            && !entry.state.is_final()
        {
            return Ok(store.reconcile(&entry).await?);
        }
        Ok(false)
    }

    async fn find(&self, target: &Target, key: &Key) -> Result<Option<Entry>, AdminError> {
        match self.outbox.show(target, key).await {
            Err(OperatorError::NotFound { .. }) => Ok(None),
            shown => Ok(Some(shown?)),
        }
    }

    /// Whether an acknowledgment has rejected the message, and no operator has released it since.
    async fn is_rejected(&self, target: &Target, key: &Key) -> Result<bool, AdminError> {
        let Some(store) = self.store_for(target.as_str()).await else {
            return Ok(false);
        };
        let rejections = store.rejections().await?;
        Ok(rejections
            .iter()
            .any(|it| it.target == target.as_str() && it.key == key.as_str()))
    }

    fn store(&self) -> &Store {
        self.store.get_or_init(|| Store::new(self.outbox.clone()))
    }

    /// The EDI tables, if the outbox has them and the target is a partner.
    async fn store_for(&self, target: &str) -> Option<&Store> {
        if target == BUS {
            return None;
        }
        let known = || self.has_edi_tables.lock().unwrap_or_else(PoisonError::into_inner);
        let recent = known().filter(|(_, asked_at)| SystemClock.elapsed() < *asked_at + TABLES_KNOWN_FOR);
        let has_tables = match recent {
            Some((has_tables, _)) => has_tables,
            None => {
                // Any other failure comes again with the first use of the store.
                let has_tables = self.store().probe().await != Err(storybus_edi::Error::NoTables);
                *known() = Some((has_tables, SystemClock.elapsed()));
                has_tables
            }
        };
        has_tables.then(|| self.store())
    }
}
