//! Workspaces and connections: who uses the bus, and what each may do.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use storybus_protocol::StoryType;
pub use storybus_protocol::admin::Rate;
use storybus_protocol::id::{ConnectionId, ConnectionKind, SecretId, WorkspaceId};
use storybus_protocol::push::PushSecret;
use storybus_protocol::rights::Rights;
use storybus_protocol::skills::Registration;

use super::archived::Head;
use super::filter::{Filter, TypePattern};
use super::message::Attributes;
use super::notice_address::NoticeAddress;
use super::push_header::PushHeader;
use super::push_oauth2::OAuth2Credentials;
use super::restore::RestoreRecord;
use super::time::Millis;

/// How many secrets of a connection may be live at a time: two, so that one can be rotated without
/// an outage.
pub const MAX_SECRETS: usize = 2;

const PLANNED_RETENTION: Duration = Duration::from_hours(400 * 24);
const USUAL_ARCHIVE: Duration = Duration::from_hours(30 * 24);

/// A workspace: it isolates its connections, messages, stories and queues from every other.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Workspace {
    /// Its id, on the wire `tenant`.
    pub id: WorkspaceId,
    /// A name for people.
    pub name: String,
    /// Whether types without a schema are refused.
    pub strict_message_types: bool,
    /// How many days a story's last snapshot is kept. `None`: see [`snapshot_retention`](Self::snapshot_retention).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot_days: Option<u32>,
    /// Whether only a story's owner may publish its snapshots.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub enforce_story_owner: bool,
    /// Where its notices go.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub notices: Option<Box<NoticeAddress>>,
    /// When it was made.
    pub created_at: Millis,
    /// Each time that the bus was restored from a backup, or repaired with losses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub restores: Vec<Millis>,
    /// The details of those restores, oldest first. Releases up to 0.6 wrote none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub restore_records: Vec<RestoreRecord>,
    /// Grows with every write; an update names the one it read.
    pub version: u64,
}

impl Workspace {
    /// The least epoch of a snapshot that was made at this time.
    ///
    /// Consumers may have snapshots that a restore has lost, so what is made afterwards must rank above
    /// those. A lost snapshot that is sent again must not: a consumer that has only a later one would go back.
    /// It gets the epoch of the restore before it, which it had the first time.
    #[must_use]
    pub fn least_epoch(&self, made_at: Millis) -> Option<u64> {
        let earlier = self.restores.iter().filter(|restored_at| made_at > **restored_at);
        earlier.max()?.0.try_into().ok()
    }

    /// How long a story's last snapshot is kept after its publication, given the archive's time and its `story_type`.
    ///
    /// A story can be planned many months ahead. An operator who has set a time, or has shortened the archive, wants
    /// texts to be gone by then.
    #[must_use]
    pub fn snapshot_retention(&self, archive: Duration, story_type: Option<StoryType>) -> Duration {
        match self.snapshot_days {
            Some(days) => Duration::from_secs(u64::from(days) * 86_400),
            None if story_type == Some(StoryType::Planned) && archive >= USUAL_ARCHIVE => {
                archive.max(PLANNED_RETENTION)
            }
            None => archive,
        }
    }
}

/// A client of the bus.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Connection {
    /// Its id, which is its OAuth client id.
    pub id: ConnectionId,
    /// Its workspace; operators have none.
    pub workspace: Option<WorkspaceId>,
    /// A name for people.
    pub name: String,
    /// Whether its access is blocked.
    pub disabled: bool,
    /// How often it was disabled. A session of the console ends when this changes.
    #[serde(default)]
    pub times_disabled: u32,
    /// When it was made.
    pub created_at: Millis,
    /// Its live secrets, oldest first, at most [`MAX_SECRETS`].
    pub secrets: Vec<Secret>,
    /// What it is.
    pub role: Role,
    /// Grows with every write; an update names the one it read.
    pub version: u64,
}

/// Who has paused a consumer, and when.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Pause {
    /// The name of the person, the operator or the restore.
    pub by: String,
    /// When.
    pub at: Millis,
}

impl Pause {
    /// A pause that begins at this time.
    #[must_use]
    pub fn new(by: String, at: Millis) -> Self {
        Self { by, at }
    }
}

impl Connection {
    /// Whether an operator has disabled or paused it.
    #[must_use]
    pub fn is_switched_off(&self) -> bool {
        self.disabled || matches!(&self.role, Role::Consumer(consumer) if consumer.paused)
    }

    /// Whether it is a consumer whose filter has changed.
    #[must_use]
    pub fn has_former_filter(&self) -> bool {
        matches!(&self.role, Role::Consumer(consumer) if !consumer.former_filters.is_empty())
    }

    /// Whether the topic has put a message into its queue. `None` if its filter of that time is not known, or was
    /// still settling.
    #[must_use]
    pub fn took(&self, message: &Head, settles_in: Duration) -> Option<bool> {
        match &self.role {
            Role::Consumer(consumer) if self.created_at <= message.published_at => {
                consumer.took(&message.attributes, message.published_at, settles_in)
            }
            _ => Some(false),
        }
    }

    /// Whether it is a consumer, and its present or a former filter passes a test. A former filter
    /// that is no longer known does.
    pub fn ever_had_filter(&self, passes: impl Fn(&Filter) -> bool) -> bool {
        let Role::Consumer(consumer) = &self.role else {
            return false;
        };
        let mut former = consumer.former_filters.iter();
        passes(&consumer.filter) || former.any(|former| former.widest().is_none_or(&passes))
    }

    /// The pause of a consumer, if it is known.
    #[must_use]
    pub fn pause(&self) -> Option<&Pause> {
        match &self.role {
            Role::Consumer(consumer) => consumer.pause.as_deref(),
            _ => None,
        }
    }

    /// What it is.
    #[must_use]
    pub fn kind(&self) -> ConnectionKind {
        match self.role {
            Role::Producer(_) => ConnectionKind::Producer,
            Role::Consumer(_) => ConnectionKind::Consumer,
            Role::Operator(_) => ConnectionKind::Operator,
        }
    }

    /// The AWS role that it publishes by, if it is a producer with one.
    #[must_use]
    pub fn producer_role(&self) -> Option<AwsRole<'_>> {
        match &self.role {
            Role::Producer(producer) => producer.role(),
            Role::Consumer(_) | Role::Operator(_) => None,
        }
    }

    /// The ARN of the AWS role that it may log in with, if it is an operator with one.
    #[must_use]
    pub fn operator_role_arn(&self) -> Option<&str> {
        match &self.role {
            Role::Operator(operator) => operator.role_arn.as_deref(),
            Role::Producer(_) | Role::Consumer(_) => None,
        }
    }

    /// Its endpoint, if it is a consumer whose messages are pushed.
    #[must_use]
    pub fn push(&self) -> Option<&Push> {
        match &self.role {
            Role::Consumer(consumer) => consumer.push.as_deref(),
            Role::Producer(_) | Role::Operator(_) => None,
        }
    }

    /// Where its notices go, if it is a producer or a consumer with such an address.
    #[must_use]
    pub fn notices(&self) -> Option<&NoticeAddress> {
        match &self.role {
            Role::Consumer(consumer) => consumer.notices.as_deref(),
            Role::Producer(producer) => producer.notices.as_deref(),
            Role::Operator(_) => None,
        }
    }

    /// Whether it is a consumer whose queue a registered role may read. On AWS, a pause does not hold that role.
    #[must_use]
    pub fn has_direct_reader(&self) -> bool {
        matches!(&self.role, Role::Consumer(it) if it.reader_role_arn.is_some() && it.push.is_none())
            && !self.disabled
    }

    /// The systems that it publishes for, if it is a producer.
    #[must_use]
    pub fn system_ids(&self) -> &[String] {
        match &self.role {
            Role::Producer(producer) => &producer.system_ids,
            Role::Consumer(_) | Role::Operator(_) => &[],
        }
    }

    /// Its role and workspaces, if it is an operator.
    #[must_use]
    pub fn rights(&self) -> Option<&Rights> {
        match &self.role {
            Role::Operator(operator) => Some(&operator.rights),
            Role::Producer(_) | Role::Consumer(_) => None,
        }
    }

    /// Whether it still has the secret or the AWS role of a log-in.
    #[must_use]
    pub fn has_credential(&self, credential: &Credential) -> bool {
        match credential {
            Credential::Secret(id) => self.secrets.iter().any(|secret| secret.id == *id),
            Credential::AwsRole(arn) => self.operator_role_arn() == Some(arn.as_str()),
        }
    }

    /// Whether a secret of its earlier entry was deleted.
    #[must_use]
    pub fn has_lost_secret_of(&self, earlier: &Self) -> bool {
        let is_kept = |old: &Secret| self.secrets.iter().any(|secret| secret.id == old.id);
        !earlier.secrets.iter().all(is_kept)
    }

    /// Whether it is an admin of all workspaces that can log in. A bus always keeps one.
    #[must_use]
    pub fn can_administer(&self) -> bool {
        self.can_log_in() && self.rights().is_some_and(Rights::is_unlimited)
    }

    /// Whether it can get a token: it is enabled and has a secret. An AWS role does not count,
    /// because the bus cannot know whether it still exists.
    #[must_use]
    pub fn can_log_in(&self) -> bool {
        !self.disabled && !self.secrets.is_empty()
    }
}

/// What a client logged in with.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Credential {
    /// The secret with this id.
    Secret(SecretId),
    /// The AWS role with this ARN.
    AwsRole(String),
}

/// A live secret. Only its slow salted hash is kept.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret {
    /// Its id.
    pub id: SecretId,
    /// Argon2id in the PHC string format.
    pub hash: String,
    /// When it was made.
    pub created_at: Millis,
}

/// What a connection is, with what belongs to that.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub enum Role {
    /// Publishes into its workspace.
    Producer(Producer),
    /// Reads its own queue.
    Consumer(Consumer),
    /// Runs the bus.
    Operator(Operator),
}

/// What an operator may do, and how it may log in besides with a secret.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operator {
    /// Its role and workspaces.
    #[serde(default, skip_serializing_if = "Rights::is_unlimited")]
    pub rights: Rights,
    /// The AWS role whose sessions may log in as this operator (AWS engine only).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role_arn: Option<String>,
}

/// What a producer may do.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Producer {
    /// The systems it speaks for; each belongs to one producer on the whole bus.
    pub system_ids: Vec<String>,
    /// The types it may publish.
    pub message_types: Vec<TypePattern>,
    /// Its AWS role, for the IAM route (AWS engine only). A role belongs to one producer of a
    /// workspace.
    pub role_arn: Option<String>,
    /// How often it may publish.
    pub rate: Option<Rate>,
    /// Where its notices go.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub notices: Option<Box<NoticeAddress>>,
}

/// An IAM role as a signed request tells it: such a request names the session that it was assumed
/// for, not the role's path.
/// <https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_identifiers.html>
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct AwsRole<'a> {
    /// The account, twelve digits.
    pub account: &'a str,
    /// The role's name, which is unique in the account whatever its path.
    pub name: &'a str,
}

impl<'a> AwsRole<'a> {
    /// The role of an ARN such as `arn:aws:iam::123456789012:role/path/name`.
    #[must_use]
    pub fn of_arn(arn: &'a str) -> Option<Self> {
        let (account, path) = arn.split_once(":iam::")?.1.split_once(":role/")?;
        let name = path.rsplit('/').next()?;
        Some(Self { account, name })
    }
}

impl Producer {
    /// Its AWS role, if it has one.
    #[must_use]
    pub fn role(&self) -> Option<AwsRole<'_>> {
        self.role_arn.as_deref().and_then(AwsRole::of_arn)
    }
}

/// What a consumer gets. A setting that stored consumers lack gets its default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Consumer {
    /// Which messages.
    pub filter: Filter,
    /// How often a message is received before it goes to the dead letters, 1–1000.
    pub max_receives: u32,
    /// How long a received message stays hidden, 1–43,200 s.
    pub visibility_seconds: u32,
    /// Its AWS role, to read the queue itself (AWS engine only).
    pub reader_role_arn: Option<String>,
    /// How often that role was set again. IAM takes a role that was deleted and created again for
    /// another one, so the same ARN must still reach the queue's policy.
    #[serde(default)]
    pub reader_renewals: u32,
    /// Whether receives return no message for now.
    pub paused: bool,
    /// Who has paused it. Absent for a pause of an earlier release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pause: Option<Box<Pause>>,
    /// The former filters, oldest first. They tell whether an earlier message was delivered.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_filters: Vec<FormerFilter>,
    /// Its endpoint, if the bus pushes its messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub push: Option<Box<Push>>,
    /// When its endpoint was removed, if messages waited then. The bus limits its receives instead of the
    /// queue, which has counted those of push. Never set for a consumer with a reader's role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub push_ended_at: Option<Millis>,
    /// Whether it may start replays and redrives of its own queue.
    pub self_service: bool,
    /// The skills that an operator has registered for it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub registrations: Vec<Registration>,
    /// Where its notices go.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub notices: Option<Box<NoticeAddress>>,
}

impl Default for Consumer {
    fn default() -> Self {
        Self {
            filter: Filter::default(),
            max_receives: 5,
            visibility_seconds: 60,
            reader_role_arn: None,
            reader_renewals: 0,
            paused: false,
            pause: None,
            former_filters: Vec::new(),
            push: None,
            push_ended_at: None,
            self_service: true,
            registrations: Vec::new(),
            notices: None,
        }
    }
}

/// Where a consumer's messages are pushed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Push {
    /// The endpoint.
    pub url: String,
    /// The secrets that sign each request, oldest first: one, or two during a rotation.
    pub secrets: Vec<PushSecret>,
    /// The version of the connection that last changed the URL, the headers, the trust or the
    /// credentials, or resumed it. What the endpoint answered before that is forgotten.
    pub revision: u64,
    /// Further headers of each request.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub headers: Vec<PushHeader>,
    /// The most requests at a time, if that is not the deployment's default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub concurrency: Option<u32>,
    /// Certificates in PEM that replace the public authorities.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trust: Option<String>,
    /// The credentials for its bearer tokens, if it demands those.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oauth2: Option<OAuth2Credentials>,
}

/// A filter that a consumer had.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerFilter {
    /// Until then.
    pub until: Millis,
    /// `None` when it is not kept any more.
    pub filter: Option<Filter>,
    /// In place of the filters that are not kept: one that passes all that any of them passed. `None` passes everything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub union: Option<Filter>,
}

impl FormerFilter {
    /// `None` if it may have passed everything.
    pub(crate) fn widest(&self) -> Option<&Filter> {
        self.filter.as_ref().or(self.union.as_ref())
    }
}

/// How many former filters of a consumer are kept.
const MOST_FORMER_FILTERS: usize = 20;
/// How many bytes of texts they may have together, so that an entry of the registry stays small.
const MOST_FORMER_BYTES: usize = 32 * 1024;
/// The same for the union of those that are not kept.
const MOST_UNION_BYTES: usize = 8 * 1024;

impl Consumer {
    /// How long a message may be in its hands without a fault: two visibility timeouts. A push has at
    /// most 30 seconds, whatever the timeout is, so it needs no such allowance.
    #[must_use]
    pub fn working_time(&self) -> Duration {
        match self.push {
            Some(_) => Duration::ZERO,
            None => Duration::from_secs(2 * u64::from(self.visibility_seconds)),
        }
    }

    /// Changes the filter.
    pub fn set_filter(&mut self, filter: Filter, now: Millis) {
        if filter == self.filter {
            return;
        }
        let former = std::mem::replace(&mut self.filter, filter);
        self.former_filters.push(FormerFilter {
            until: now,
            filter: Some(former),
            union: None,
        });
        let mut bytes = 0;
        let kept = self.former_filters.iter().rev().take(MOST_FORMER_FILTERS);
        let kept = kept.take_while(|former| {
            bytes += former.filter.as_ref().map_or(0, Filter::bytes);
            bytes <= MOST_FORMER_BYTES
        });
        let forgotten = self.former_filters.len() - kept.count();
        if let Some(last) = forgotten.checked_sub(1) {
            let mut filters = self.former_filters[..forgotten].iter().map(FormerFilter::widest);
            let first = filters.next().flatten().cloned();
            let union = filters.fold(first, |union, filter| Some(union?.union(filter?)));
            self.former_filters.drain(..last);
            self.former_filters[0].filter = None;
            self.former_filters[0].union = union.filter(|it| it.bytes() <= MOST_UNION_BYTES);
        }
    }

    /// Whether a filter that it had at some time from `from` to `to` may match a message.
    #[must_use]
    pub fn may_have_taken(&self, attributes: &Attributes, from: Millis, to: Millis) -> bool {
        let changes = self.former_filters.iter().map(|former| former.until);
        let mut times = changes.filter(|at| (from..to).contains(at)).chain([to]);
        times.any(|at| {
            let former = self.former_filters.iter().find(|former| at <= former.until);
            let filter = former.map_or(Some(&self.filter), FormerFilter::widest);
            filter.is_none_or(|it| it.matches(attributes))
        })
    }

    /// Whether the filter matched a message when it was published. `None` if that is unknown. A new
    /// filter may take up to `settles_in` to apply everywhere.
    #[must_use]
    pub fn took(&self, attributes: &Attributes, published_at: Millis, settles_in: Duration) -> Option<bool> {
        let next = self
            .former_filters
            .iter()
            .position(|former| published_at <= former.until);
        let next = next.unwrap_or(self.former_filters.len());
        let filter = |at: usize| match self.former_filters.get(at) {
            Some(former) => former.filter.as_ref(),
            None => Some(&self.filter),
        };
        let matches = filter(next)?.matches(attributes);
        let settling = self.former_filters[..next]
            .iter()
            .rposition(|former| published_at <= former.until.plus(settles_in));
        match settling {
            Some(before) if filter(before)?.matches(attributes) != matches => None,
            _ => Some(matches),
        }
    }
}

/// On AWS each consumer has an alarm for a message of this age, or of the consumer's
/// [working time](Consumer::working_time) if that is longer.
pub const ALARM_AGE: Duration = Duration::from_secs(300);
