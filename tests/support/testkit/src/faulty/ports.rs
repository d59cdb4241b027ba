//! Every port, wrapped.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use storybus_core::domain::activity::RefusedPublish;
use storybus_core::domain::archived::{Archived, Head, Part, Position, Selection, TimeRange};
use storybus_core::domain::blank_takedown::BlankTakedown;
use storybus_core::domain::connection::{Connection, Workspace};
use storybus_core::domain::dead_letter::{DeadLetter, DeadLetterHead};
use storybus_core::domain::delivery::{Delivery, QueueCounts, QueueKey, Settled};
use storybus_core::domain::flow::{QueueEvents, QueueFlow};
use storybus_core::domain::job::{Job, Turn};
use storybus_core::domain::message::Publication;
use storybus_core::domain::open_takedown::OpenTakedown;
use storybus_core::domain::record::{Record, RecordKey, Story, StoryKey, Token};
use storybus_core::domain::time::Millis;
use storybus_core::domain::trace::{QueueTrace, QueuedMessage};
use storybus_core::ports::archive::{HeadQuery, PartLimits};
use storybus_core::ports::audit::{AuditCursor, AuditEntry};
use storybus_core::ports::dead_letters::{DeadLetterLimits, Wanted};
use storybus_core::ports::eraser::{ErasedPart, ErasureScope};
use storybus_core::ports::ledger::{
    GiveBack, Marking, NewClaim, NewRecord, Reading, Recorded, Removal, Supersession, Written,
};
use storybus_core::ports::queue_control::{DeadLettering, PeekedMessage, Redelivered, Redelivery};
use storybus_core::ports::queues::Receive;
use storybus_core::ports::snapshots::{SnapshotPart, SnapshotQuery};
use storybus_core::ports::stories::NamedStory;
use storybus_core::ports::takedowns::TakedownQuery;
use storybus_core::ports::topic::{PublishError, PublishTransaction};
use storybus_core::ports::workspaces::RegistryError;
use storybus_core::ports::{
    ActivityLog, Archive, AuditLog, Connections, DeadLetters, Eraser, Jobs, Ledger, QueueControl, Queues,
    Snapshots, StoreError, Stories, Takedowns, Topic, Workspaces,
};
use storybus_protocol::id::{ConnectionId, ConnectionKind, CorrelationId, JobId, MessageId, WorkspaceId};

use super::{Call, Faulty, Outcome};

impl Outcome for () {}
impl Outcome for Reading {}
impl Outcome for QueueCounts {}
impl Outcome for QueueEvents {}
impl<T> Outcome for Vec<T> {}
impl<T> Outcome for Option<T> {}
impl<T> Outcome for (Vec<T>, bool) {}
impl Outcome for Part {}
impl Outcome for SnapshotPart {}
impl Outcome for ErasedPart {}
impl Outcome for bool {}
impl Outcome for u64 {}
impl Outcome for DeadLettering {}

impl Outcome for Redelivered {
    fn done(&self) -> bool {
        matches!(self, Self::Done)
    }
}

/// An argument of a port's method. A call keeps a copy, since it may arrive after its caller is gone.
trait CallArgument<'a> {
    type Owned;
    fn keep(self) -> Self::Owned;
    fn lend(kept: &'a Self::Owned) -> Self;
}

impl<'a, T: ToOwned + ?Sized> CallArgument<'a> for &'a T {
    type Owned = T::Owned;
    fn keep(self) -> T::Owned {
        self.to_owned()
    }
    fn lend(kept: &'a T::Owned) -> Self {
        std::borrow::Borrow::borrow(kept)
    }
}

impl<'a, T: CallArgument<'a>> CallArgument<'a> for Option<T> {
    type Owned = Option<T::Owned>;
    fn keep(self) -> Self::Owned {
        self.map(T::keep)
    }
    fn lend(kept: &'a Self::Owned) -> Self {
        kept.as_ref().map(T::lend)
    }
}

impl<'a> CallArgument<'a> for (Millis, &'a JobId) {
    type Owned = (Millis, JobId);
    fn keep(self) -> Self::Owned {
        (self.0, self.1.clone())
    }
    fn lend(kept: &'a Self::Owned) -> Self {
        (kept.0, &kept.1)
    }
}

macro_rules! by_value {
    ($($type:ty),*) => {$(
        impl CallArgument<'_> for $type {
            type Owned = Self;
            fn keep(self) -> Self {
                self
            }
            fn lend(kept: &Self) -> Self {
                kept.clone()
            }
        }
    )*};
}
by_value!(u64, usize, Duration, Millis, MessageId, Token, ConnectionKind);
by_value!(
    CorrelationId,
    TimeRange,
    PartLimits,
    HeadQuery,
    DeadLetterLimits,
    Wanted
);

/// Implements a port for [`Faulty`]. Each method goes through the director as the [`Call`] before it.
macro_rules! faulty {
    (
        $port:ident { $($call:ident: $method:ident($($name:ident: $type:ty),*) -> $result:ty;)* }
        $(without_faults { $($other:tt)* })?
    ) => {
        #[async_trait]
        #[deny(clippy::missing_trait_methods)]
        impl<P: $port + ?Sized + 'static> $port for Faulty<P> {
            $(async fn $method(&self, $($name: $type),*) -> $result {
                let inner = Arc::clone(&self.inner);
                $(let $name = <$type as CallArgument>::keep($name);)*
                let work = async move { inner.$method($(<$type as CallArgument>::lend(&$name)),*).await };
                self.around(Call::$call, work).await
            })*
            $($($other)*)?
        }
    };
}

faulty!(Ledger {
    Read: read(key: &RecordKey, story: Option<&StoryKey>, now: Millis) -> Result<Reading, StoreError>;
    Read: read_story(key: &RecordKey, story: &StoryKey, now: Millis) -> Result<Option<Story>, StoreError>;
    Read: records(keys: &[RecordKey], now: Millis) -> Result<Vec<Option<Record>>, StoreError>;
    Record: record(new: &NewRecord) -> Result<Recorded, StoreError>;
    Claim: claim(claim: &NewClaim) -> Result<Written, StoreError>;
    Supersede: supersede(supersession: &Supersession) -> Result<Written, StoreError>;
    Remove: remove(removal: &Removal) -> Result<Written, StoreError>;
    GiveBack: give_back(give_back: &GiveBack) -> Result<Written, StoreError>;
    Mark: mark(marking: &Marking) -> Result<Written, StoreError>;
});

faulty!(Topic {
    Publish: publish(publication: &Publication, timeout: Duration) -> Result<(), PublishError>;
} without_faults {
    /// A publish takes the separate steps, so that each of them can meet a fault.
    fn transaction(&self) -> Option<&dyn PublishTransaction> {
        None
    }
});

faulty!(Queues {
    Receive: receive(queue: &QueueKey, receive: &Receive) -> Result<Vec<Delivery>, StoreError>;
    Acknowledge: acknowledge(queue: &QueueKey, handles: &[String]) -> Result<Vec<Settled>, StoreError>;
    Release: release(queue: &QueueKey, handles: &[String], delay: Duration)
        -> Result<Vec<Settled>, StoreError>;
    Reject: reject(queue: &QueueKey, handles: &[String], reason: &str) -> Result<Vec<Settled>, StoreError>;
    Counts: counts(queue: &QueueKey) -> Result<QueueCounts, StoreError>;
    Counts: live_counts(queue: &QueueKey) -> Result<QueueCounts, StoreError>;
    Counts: depth(queue: &QueueKey) -> Result<u64, StoreError>;
});

faulty!(QueueControl {
    Redeliver: redeliver(queue: &QueueKey, turn: &Turn, mark: &str, messages: &[Redelivery])
        -> Result<Redelivered, StoreError>;
    Purge: purge(queue: &QueueKey, audit: &AuditEntry) -> Result<Option<u64>, StoreError>;
    Purge: dead_letter(queue: &QueueKey, message_id: MessageId, audit: &AuditEntry)
        -> Result<DeadLettering, StoreError>;
    Trace: purged_at(queue: &QueueKey) -> Result<Option<Millis>, StoreError>;
    Trace: peek(queue: &QueueKey, after: Option<u64>, limit: usize)
        -> Result<Option<Vec<PeekedMessage>>, StoreError>;
    Trace: waiting_since(queue: &QueueKey) -> Result<Option<Millis>, StoreError>;
    Trace: first_of_group(queue: &QueueKey, group: CorrelationId) -> Result<Option<MessageId>, StoreError>;
    Trace: was_seen_again(queue: &QueueKey, message: MessageId) -> Result<bool, StoreError>;
    Trace: events(queue: &QueueKey) -> Result<QueueEvents, StoreError>;
    Trace: oldest(queue: &QueueKey) -> Result<Option<QueuedMessage>, StoreError>;
    Trace: trace(workspace: &WorkspaceId, message_id: MessageId, publications: &[Position])
        -> Result<Vec<QueueTrace>, StoreError>;
} without_faults {
    fn holds_archive(&self, queue: &QueueKey) -> bool {
        self.inner.holds_archive(queue)
    }

    async fn flow(&self, queue: &QueueKey, now: Millis) -> Option<QueueFlow> {
        self.inner.flow(queue, now).await
    }

    async fn measured_age(&self, queue: &QueueKey, now: Millis) -> Option<Duration> {
        self.inner.measured_age(queue, now).await
    }
});

faulty!(DeadLetters {
    LetterList: list(
        queue: &QueueKey, message: Option<MessageId>, after: Option<&Position>, limits: DeadLetterLimits
    ) -> Result<(Vec<DeadLetter>, bool), StoreError>;
    LetterList: heads(queue: &QueueKey, after: Option<&Position>, limit: usize)
        -> Result<(Vec<DeadLetterHead>, bool), StoreError>;
    LetterList: last_times(queue: &QueueKey, limit: usize) -> Result<Vec<Millis>, StoreError>;
    LetterRemove: delete(queue: &QueueKey, positions: &[Position], audit: Option<&AuditEntry>)
        -> Result<Vec<Position>, StoreError>;
    LetterTake: take(
        queue: &QueueKey, turn: &Turn, wanted: Wanted, after: Option<&Position>, limits: DeadLetterLimits
    ) -> Result<Option<Vec<DeadLetter>>, StoreError>;
    LetterRemove: remove(queue: &QueueKey, job: &JobId, positions: &[Position]) -> Result<(), StoreError>;
    LetterRelease: release(queue: &QueueKey, job: &JobId) -> Result<(), StoreError>;
} without_faults {
    async fn has_damaged(&self, queue: &QueueKey, wanted: Wanted) -> Result<bool, StoreError> {
        self.inner.has_damaged(queue, wanted).await
    }

    async fn expired_lately(&self, queue: &QueueKey) -> Result<u64, StoreError> {
        self.inner.expired_lately(queue).await
    }

    fn is_position(&self, position: &Position) -> bool {
        self.inner.is_position(position)
    }
});

faulty!(Archive {
    ArchiveRead: read(
        workspace: &WorkspaceId, range: TimeRange, after: Option<&Position>, selection: &Selection,
        limits: PartLimits
    ) -> Result<Part, StoreError>;
    ArchiveRead: read_stored(
        workspace: &WorkspaceId, range: TimeRange, after: Option<&Position>, selection: &Selection,
        limits: PartLimits
    ) -> Result<Part, StoreError>;
    ArchiveRead: incomplete_since() -> Result<Option<Millis>, StoreError>;
    ArchiveFind: find(workspace: &WorkspaceId, message_id: MessageId) -> Result<Vec<Head>, StoreError>;
    ArchiveFind: publication_since(workspace: &WorkspaceId, message_id: MessageId, since: Millis, timeout: Duration)
        -> Result<Option<Archived>, StoreError>;
    ArchiveHeads: heads(workspace: &WorkspaceId, query: HeadQuery, limit: usize)
        -> Result<Vec<Head>, StoreError>;
    ArchiveFind: get(workspace: &WorkspaceId, position: &Position) -> Result<Option<Archived>, StoreError>;
} without_faults {
    fn retention(&self) -> Duration {
        self.inner.retention()
    }

    async fn expired_before(&self) -> Result<Option<Millis>, StoreError> {
        self.inner.expired_before().await
    }

    async fn deleted_until(&self, workspace: &WorkspaceId) -> Result<Option<Millis>, StoreError> {
        self.inner.deleted_until(workspace).await
    }

    fn is_position(&self, position: &Position) -> bool {
        self.inner.is_position(position)
    }
});

faulty!(Stories {
    StoryList: list(workspace: &WorkspaceId, after: Option<&Position>, limit: usize)
        -> Result<Vec<NamedStory>, StoreError>;
    StoryGet: get(key: &StoryKey) -> Result<Option<NamedStory>, StoreError>;
    StoryGet: heads(keys: &[StoryKey]) -> Result<Vec<Option<MessageId>>, StoreError>;
    StoryReplace: replace(key: &StoryKey, read: Token, story: &Story, audit: Option<&AuditEntry>)
        -> Result<Written, StoreError>;
} without_faults {
    fn is_position(&self, position: &Position) -> bool {
        self.inner.is_position(position)
    }
});

faulty!(Snapshots {
    SnapshotRead: get(story: &StoryKey) -> Result<Option<Archived>, StoreError>;
    SnapshotRead: message_ids(stories: &[StoryKey]) -> Result<Vec<Option<MessageId>>, StoreError>;
    SnapshotRead: read(workspace: &WorkspaceId, query: &SnapshotQuery) -> Result<SnapshotPart, StoreError>;
    SnapshotRead: newest_first(workspace: &WorkspaceId, after: Option<&Position>, limit: usize)
        -> Result<Vec<Archived>, StoreError>;
    SnapshotRead: is_complete(workspace: &WorkspaceId, until: Millis) -> Result<bool, StoreError>;
});

faulty!(Takedowns {
    TakedownRead: list(query: &TakedownQuery) -> Result<Vec<OpenTakedown>, StoreError>;
    TakedownRead: get(stories: &[StoryKey]) -> Result<Vec<OpenTakedown>, StoreError>;
    TakedownWrite: write(entries: &[OpenTakedown], version: Token) -> Result<Vec<Written>, StoreError>;
    BlankArchive: archive(workspace: &WorkspaceId, blanks: &[BlankTakedown]) -> Result<Vec<Position>, StoreError>;
});

faulty!(Eraser {
    Erase: erase(scope: &ErasureScope, after: Option<&Position>) -> Result<ErasedPart, StoreError>;
});

faulty!(Jobs {
    JobCreate: create(job: &Job, audit: &AuditEntry) -> Result<Written, StoreError>;
    JobGet: get(id: &JobId) -> Result<Option<Job>, StoreError>;
    JobList: list(workspace: &WorkspaceId, after: Option<(Millis, &JobId)>, limit: usize)
        -> Result<Vec<Job>, StoreError>;
    JobUpdate: update(job: &Job, audit: Option<&AuditEntry>) -> Result<Written, StoreError>;
    JobUnfinished: unfinished(workspace: Option<&WorkspaceId>) -> Result<Vec<JobId>, StoreError>;
});

faulty!(ActivityLog {
    RefusalList: list(workspace: &WorkspaceId, since: Millis, before: Option<&Position>, limit: usize)
        -> Result<Vec<(Position, RefusedPublish)>, StoreError>;
    RefusalList: of_producer(workspace: &WorkspaceId, producer: &ConnectionId, range: TimeRange, limit: usize)
        -> Result<Vec<RefusedPublish>, StoreError>;
    RefusalList: seek(time: Millis) -> Result<Option<Position>, StoreError>;
} without_faults {
    fn note(&self, refusal: RefusedPublish) {
        self.inner.note(refusal);
    }

    fn is_position(&self, position: &Position) -> bool {
        self.inner.is_position(position)
    }
});

faulty!(Workspaces {
    WorkspaceCreate: create(workspace: &Workspace, audit: &AuditEntry) -> Result<(), RegistryError>;
    WorkspaceGet: get(id: &WorkspaceId) -> Result<Option<Workspace>, StoreError>;
    WorkspaceGet: get_shared(id: &WorkspaceId) -> Result<Option<Arc<Workspace>>, StoreError>;
    WorkspaceList: list(after: Option<&WorkspaceId>, limit: usize) -> Result<Vec<Workspace>, StoreError>;
    WorkspaceUpdate: update(workspace: &Workspace, audit: &AuditEntry) -> Result<(), RegistryError>;
    WorkspaceDelete: delete(id: &WorkspaceId, audit: &AuditEntry) -> Result<(), RegistryError>;
});

faulty!(Connections {
    ConnectionCreate: create(connection: &Connection, audit: &AuditEntry) -> Result<(), RegistryError>;
    ConnectionGet: get(id: &ConnectionId) -> Result<Option<Connection>, StoreError>;
    ConnectionGet: get_shared(id: &ConnectionId) -> Result<Option<Arc<Connection>>, StoreError>;
    ConnectionList: list(
        workspace: Option<&WorkspaceId>, kind: ConnectionKind, after: Option<&ConnectionId>, limit: usize
    ) -> Result<Vec<Connection>, StoreError>;
    ConnectionUpdate: update(connection: &Connection, audit: &AuditEntry) -> Result<(), RegistryError>;
    ConnectionDelete: delete(id: &ConnectionId, audit: &AuditEntry) -> Result<(), RegistryError>;
    ConnectionGet: producer_of_role(workspace: &WorkspaceId, account: &str, role_name: &str)
        -> Result<Option<Connection>, StoreError>;
});

faulty!(AuditLog {
    AuditAppend: append(entry: &AuditEntry) -> Result<(), StoreError>;
    AuditList: list(before: Option<&AuditCursor>, limit: usize)
        -> Result<Option<(Vec<AuditEntry>, Option<AuditCursor>)>, StoreError>;
});

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl<P: Topic + ?Sized + 'static> PublishTransaction for Faulty<P> {
    fn guess(&self, story: &StoryKey) -> Option<Story> {
        self.inner.transaction()?.guess(story)
    }

    async fn record_and_publish(
        &self,
        new: NewRecord,
        publication: Publication,
    ) -> Result<Recorded, StoreError> {
        let inner = Arc::clone(&self.inner);
        let work = async move {
            let reason = "this topic has no transaction".to_owned();
            let engine = inner.transaction().ok_or(StoreError::Internal { reason })?;
            engine.record_and_publish(new, publication).await
        };
        self.around(Call::RecordAndPublish, work).await
    }
}
