//! What operators manage: workspaces, clients, their secrets and queues, and the audit.
//!
//! Each noun has a file. It checks the noun's request ([`Members`]), applies it to the stored value,
//! and converts that to the answer of the operator API. The API, definitions files and the console
//! all use these.
//!
//! Every write carries an [`AuditEntry`] without secrets. A change reads, changes and writes the next
//! version. If another writer was faster, it starts again, a few times.
//!
//! **Nobody is locked out by accident**: the last operator that can log in (enabled, with a secret) cannot be disabled,
//! deleted, or lose its last secret. The registry sees to it within the write, so that two operators cannot remove each
//! other in the same instant.
//!
//! Each call asks the registry, so a client that was disabled or deleted is refused at once. Deleting a secret ends the
//! tokens and the console sessions that began with it.

mod arn;
pub mod audit;
mod connections;
pub mod consumers;
mod fixed;
mod ids;
pub mod limits;
pub mod notice_settings;
pub mod oauth2_settings;
pub mod operators;
mod page_builder;
pub mod producers;
mod push;
pub mod push_settings;
pub mod queue;
mod registrations;
pub mod secrets;
mod warnings;
mod workspaces;

use serde_json::{Map, Value};
use storybus_protocol::admin::HIDDEN_NOTICE_SECRET;
use storybus_protocol::{Violation, rule};

use super::refused_by_store;
use crate::bus::Bus;
use crate::domain::connection::Connection;
use crate::domain::dead_letter::reason_digest;
use crate::domain::networks::origin_of;
use crate::domain::push_header::PushHeader;
use crate::domain::refusal::{Refusal, RefusalKind};
use crate::ports::StoreError;
use crate::ports::audit::AuditEntry;
use crate::ports::workspaces::RegistryError;

pub use super::actor::Actor;
pub use audit::AuditPage;
pub use connections::{Issued, NewSecret, settings_of};
pub use consumers::{Settling, right_to_change};
pub use fixed::Fixed;
pub(crate) use ids::is_generated_id;
pub(crate) use page_builder::PageBuilder;
pub use push::without_key;
pub use queue::QueueStatus;
pub use storybus_protocol::admin::{
    ConsumerMembers, Limits, OperatorMembers, ProducerMembers, RateMembers, TenantMembers, Warning,
};
pub use storybus_protocol::endpoint::MAX_PAGE;
pub use warnings::filter_warnings;

/// How often a change is tried when others are faster.
pub(crate) const MAX_ATTEMPTS: usize = 8;

/// Whether members are those of something new or of a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Something new: what it cannot be without must be there.
    Create,
    /// A change: what is not there stays.
    Change,
}

/// The checks of a request that creates or changes a workspace or client.
pub trait Members: serde::Serialize + serde::de::DeserializeOwned {
    /// What a definitions file means by leaving a setting out. `None` leaves the setting as it is.
    fn defaults() -> Self;

    /// Everything that is wrong on every bus, each fault with its place.
    fn faults(&self, purpose: Purpose) -> Vec<Violation>;

    /// What is wrong only on a bus with these limits.
    fn faults_on(&self, _limits: &Limits) -> Vec<Violation> {
        Vec::new()
    }

    /// Valid settings that match no message.
    fn warnings(&self) -> Vec<Warning> {
        Vec::new()
    }
}

impl Actor {
    /// Refuses a change that is based on another version.
    fn check_version(&self, stored: u64) -> Result<(), Refusal> {
        match self.based_on {
            Some(version) if version != stored => Err(changed_meanwhile()),
            _ => Ok(()),
        }
    }
}

/// A part of a list, in the order of the ids.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page<T> {
    /// Its entries.
    pub entries: Vec<T>,
    /// Give it back as `after` to read on; `None` when there is no more.
    pub next: Option<String>,
}

impl<T> Page<T> {
    /// A page from one entry more than it may hold.
    pub fn of(mut entries: Vec<T>, limit: usize, place: impl Fn(&T) -> String) -> Self {
        let more = entries.len() > limit;
        entries.truncate(limit);
        let next = if more { entries.last().map(&place) } else { None };
        Self { entries, next }
    }

    /// The same page with each entry converted.
    pub fn map<U>(self, convert: impl FnMut(T) -> U) -> Page<U> {
        Page {
            entries: self.entries.into_iter().map(convert).collect(),
            next: self.next,
        }
    }
}

/// `400 request.invalid` for all faults at once; `Ok` when there are none.
pub(crate) fn refuse_faults(faults: Vec<Violation>) -> Result<(), Refusal> {
    if faults.is_empty() {
        Ok(())
    } else {
        Err(Refusal::of(RefusalKind::Invalid, faults))
    }
}

/// Parses the id after which a list goes on.
pub fn after<T: std::str::FromStr>(text: Option<&str>) -> Result<Option<T>, Refusal> {
    text.map(str::parse).transpose().map_err(|_| not_a_place())
}

/// `400 request.invalid` at `/after`.
pub fn not_a_place() -> Refusal {
    Refusal::request_invalid(
        "/after",
        "not a place in this list; give back what `next` said, or leave it out",
    )
}

/// `404 tenant.not_found`.
fn tenant_not_found() -> Refusal {
    Refusal::policy(
        RefusalKind::NotFound,
        rule::TENANT_NOT_FOUND,
        "there is no such workspace",
    )
}

/// The refusal of a change that was [based on](super::rights::Principal::based_on) an earlier version.
#[must_use]
pub fn changed_meanwhile() -> Refusal {
    let why = "someone else has changed it at the same moment; try again";
    Refusal::policy(RefusalKind::Conflict, rule::REQUEST_INVALID, why)
}

/// Others change the same entry all the time.
pub(crate) fn overtaken() -> Refusal {
    let mut refusal = Refusal::unavailable();
    if let Some(first) = refusal.violations.first_mut() {
        "others keep changing the same entry; nothing was written: send the same request again later"
            .clone_into(&mut first.message);
    }
    refusal
}

/// A store that fails during a write: an unknown outcome must not be told as "nothing was written".
pub(crate) fn refused_by_registry(operation: &'static str, error: &StoreError) -> Refusal {
    let mut refusal = refused_by_store(operation, error);
    if let (StoreError::Unknown { .. }, Some(first)) = (error, refusal.violations.first_mut()) {
        "the store's answer was lost: the write may have been done or not; look before you repeat it"
            .clone_into(&mut first.message);
    }
    refusal
}

/// What the registry says about a connection, as a refusal.
fn refused_connection(operation: &'static str, connection: &Connection, error: &RegistryError) -> Refusal {
    match error {
        RegistryError::NotFound => connections::not_found(connection.kind()),
        RegistryError::Changed => overtaken(),
        RegistryError::SystemIdTaken(taken) => producers::system_id_taken(connection, taken),
        RegistryError::RoleTaken => producers::role_taken(),
        RegistryError::NoSuchReader => Refusal::request_invalid(
            "/reader_role_arn",
            "AWS knows no such role; if it is new, try again in a minute",
        ),
        RegistryError::ConsumerLimit => Refusal::policy(
            RefusalKind::Conflict,
            rule::CONSUMER_LIMIT,
            "this workspace has as many consumers as the bus can serve; delete one, or use another workspace",
        ),
        RegistryError::LastOperator => connections::last_operator(connection),
        RegistryError::Store(error) => refused_by_registry(operation, error),
        RegistryError::NotEmpty | RegistryError::WorkspaceLimit => {
            tracing::error!(operation, %error, "an answer that connections do not give");
            Refusal::internal()
        }
    }
}

impl Bus {
    /// The limits that this bus has from its engine and its settings.
    #[must_use]
    pub fn limits(&self) -> Limits {
        let (engine, mut limits) = (&self.ports.capabilities, Limits::default());
        limits.push_networks = self.settings.push_networks.list();
        limits.role_arn_prefix = engine.role_arn_prefix.clone();
        limits.reader_accounts.clone_from(&self.settings.reader_accounts);
        limits.max_tenants = engine.max_workspaces;
        limits.max_consumers = engine.max_consumers;
        limits
    }

    /// Refuses members that are wrong on this bus.
    pub fn check_members(&self, members: &impl Members, purpose: Purpose) -> Result<(), Refusal> {
        refuse_faults([members.faults(purpose), members.faults_on(&self.limits())].concat())
    }

    pub(crate) fn audit_entry(
        &self,
        actor: &Actor,
        action: &str,
        subject: Vec<String>,
        details: Value,
    ) -> AuditEntry {
        AuditEntry {
            at: self.ports.clock.now(),
            actor: actor.id.clone(),
            person: actor.person.clone(),
            via: actor.person.as_ref().map(|_| "console".to_owned()),
            action: action.to_owned(),
            subject,
            details,
            previous: None,
        }
    }
}

/// The members of a request or an answer as the audit keeps them.
pub(crate) fn details(members: &impl serde::Serialize) -> Value {
    let mut details = serde_json::to_value(members).unwrap_or_else(|error| {
        tracing::error!(%error, "members not written into the audit");
        Value::Null
    });
    if let Some(Value::String(url)) = details.get_mut("push_url") {
        *url = without_key(url);
    }
    if let Some(Value::Array(lines)) = details.get_mut("push_headers") {
        for line in lines {
            *line = PushHeader::name_in(line.as_str().unwrap_or_default()).into();
        }
    }
    if let Some(Value::Object(credentials)) = details.get_mut("push_oauth2") {
        if let Some(secret) = credentials.get_mut("client_secret") {
            *secret = "…".into();
        }
        if let Some(Value::String(url)) = credentials.get_mut("token_url") {
            *url = without_key(url);
        }
    }
    if let Some(Value::String(url)) = details.get_mut("notice_url") {
        *url = origin_of(url);
    }
    if let Some(Value::String(secret)) = details.get_mut("notice_secret") {
        HIDDEN_NOTICE_SECRET.clone_into(secret);
    }
    if let Some(Value::String(reason)) = details.get_mut("reason") {
        *reason = reason_digest(reason);
    }
    if let Some(Value::String(pem)) = details.get_mut("push_trust") {
        *pem = push_settings::trust_in_words(pem);
    }
    details
}

/// The members of `before` that differ in `after`, for the audit. A deletion has no `after`.
fn previous(mut before: Map<String, Value>, after: &Map<String, Value>) -> Option<Value> {
    const NO_SETTINGS: [&str; 4] = ["client_id", "tenant", "created_at", "push_header_digests"];
    before.retain(|name, value| {
        let is_setting = !NO_SETTINGS.contains(&name.as_str()) && !name.ends_with("_digest");
        is_setting && value != after.get(name).unwrap_or(&Value::Null)
    });
    (!before.is_empty()).then(|| details(&before))
}

/// The members of a struct, by their names on the wire.
pub fn members_of(value: &impl serde::Serialize) -> Map<String, Value> {
    match serde_json::to_value(value) {
        Ok(Value::Object(members)) => members,
        _ => Map::new(),
    }
}
