//! The audit: every change, sign-in and download, newest first.

use std::collections::{BTreeSet, HashMap};

use futures::future::join_all;
use storybus_protocol::rights::OperatorRole::Admin;
use storybus_protocol::rights::{AuditBus, ReadMessage};

use super::Actor;
use crate::bus::Bus;
use crate::domain::refusal::Refusal;
use crate::domain::time::Millis;
use crate::ops::refused_by_store;
use crate::ops::rights::{BusHandle, Principal, WorkspaceHandle};
use crate::ops::scan::Scan;
use crate::ops::search::Words;
use crate::ports::audit::{AuditCursor, AuditEntry};

/// What the details of a page weigh together, at most, and some more: it ends behind the entries that were read then.
const PAGE_BYTES: usize = 2 * 1024 * 1024;
/// How many entries are read at a time: the heaviest has some 400 kB.
const CHUNK: usize = 25;

/// A part of the audit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuditPage {
    /// Newest first.
    pub entries: Vec<AuditEntry>,
    /// Give it back as `before` to read on; `None` when there is no more.
    pub next: Option<String>,
}

fn weight(entry: &AuditEntry) -> usize {
    entry
        .previous
        .iter()
        .chain([&entry.details])
        .map(|value| value.to_string().len())
        .sum()
}

fn ids(entry: &AuditEntry) -> impl Iterator<Item = &String> {
    entry.subject.iter().chain([&entry.actor])
}

fn has_words(entry: &AuditEntry, words: &Words, names: &HashMap<String, String>, time: String) -> bool {
    let mut shown = entry.lines().concat();
    shown.extend(
        entry
            .via
            .iter()
            .map(|via| format!("via {via}"))
            .chain([time, "›".to_owned()]),
    );
    let named = ids(entry).flat_map(|id| names.get(id).into_iter().chain([id]));
    let texts = shown
        .iter()
        .chain(named)
        .chain(&entry.person)
        .chain([&entry.action]);
    words.are_in(texts.map(String::as_str))
}

impl Bus {
    /// Records that messages leave the bus. Call it before they do.
    ///
    /// # Errors
    ///
    /// `503 bus.unavailable`.
    pub(crate) async fn audit_download(
        &self,
        actor: &Actor,
        what: &str,
        subject: &[&str],
        count: usize,
    ) -> Result<(), Refusal> {
        let subject = subject.iter().map(|id| (*id).to_owned()).collect();
        let details = serde_json::json!({"messages": count});
        let entry = self.audit_entry(actor, &format!("{what}.download"), subject, details);
        let appended = self.ports.audit.append(&entry).await;
        appended.map_err(|e| refused_by_store("audit_download", &e))
    }

    /// The name of a workspace or a client. Empty if there is none, or it cannot be read now.
    pub(super) async fn name_of(&self, id: &str) -> String {
        let name = match (id.parse(), id.starts_with('w')) {
            (_, true) => self.tenant_get(id).await.ok().map(|workspace| workspace.name),
            (Ok(id), _) => self
                .ports
                .connections
                .get(&id)
                .await
                .ok()
                .flatten()
                .map(|client| client.name),
            (Err(_), _) => None,
        };
        name.unwrap_or_default()
    }

    /// Up to `limit` entries older than the cursor `before`.
    ///
    /// # Errors
    ///
    /// `400 request.invalid` at `/before` when it is not a cursor that the audit gave.
    pub(crate) async fn audit_list(&self, before: Option<&str>, limit: usize) -> Result<AuditPage, Refusal> {
        let mut next = before.map(|text| AuditCursor(text.to_owned()));
        let (mut entries, mut bytes) = (Vec::new(), 0);
        // an entry may be large: the page ends at a number of bytes too
        loop {
            let count = CHUNK.min(limit - entries.len());
            let page = self.ports.audit.list(next.as_ref(), count).await;
            let (found, behind) = page
                .map_err(|e| refused_by_store("audit_list", &e))?
                .ok_or_else(|| {
                    Refusal::request_invalid(
                        "/before",
                        "not a place in the audit; give back what `next` said, or leave it out",
                    )
                })?;
            bytes += found.iter().map(weight).sum::<usize>();
            entries.extend(found);
            next = behind;
            if next.is_none() || entries.len() >= limit || bytes >= PAGE_BYTES {
                break;
            }
        }
        Ok(AuditPage {
            entries,
            next: next.map(|cursor| cursor.0),
        })
    }
}

impl BusHandle<AuditBus> {
    /// Up to `limit` entries older than the cursor `before`, limited to the workspaces of which the person is an admin,
    /// and to entries that have all words of `search`: in the action, the values, or the ids and names of
    /// the actor and the subject. A page may be short and still have a `next`.
    /// `time` writes a time as the person reads it.
    pub async fn audit_search(
        &self,
        search: &str,
        time: &(dyn Fn(Millis) -> String + Sync),
        before: Option<&str>,
        limit: usize,
    ) -> Result<AuditPage, Refusal> {
        let Principal { bus, .. } = &self.caller;
        let grants = self.caller.grants()?;
        let (sees_all, words) = (grants.role_in_all() == Some(Admin), Words::of(search));
        if sees_all && words.is_empty() {
            return bus.audit_list(before, limit).await;
        }
        let is_visible = |entry: &AuditEntry| {
            let workspace = entry.subject.first().filter(|id| id.starts_with('w'));
            sees_all || workspace.is_some_and(|id| grants.role_in(id) == Some(Admin))
        };
        let mut names = HashMap::new();
        let mut found = AuditPage {
            entries: Vec::new(),
            next: before.map(str::to_owned),
        };
        let (mut scan, mut bytes) = (Scan::begin(&*bus.ports.clock), 0);
        loop {
            let count = CHUNK.min(limit - found.entries.len());
            let mut page = bus.audit_list(found.next.as_deref(), count).await?;
            page.entries.retain(is_visible);
            if !words.is_empty() {
                let ids = page
                    .entries
                    .iter()
                    .flat_map(ids)
                    .filter(|id| !names.contains_key(*id));
                let new: BTreeSet<String> = ids.cloned().collect();
                let read: Vec<_> = new.iter().map(|id| bus.name_of(id)).collect();
                let read = join_all(read).await;
                names.extend(new.into_iter().zip(read));
                page.entries
                    .retain(|entry| has_words(entry, &words, &names, time(entry.at)));
            }
            for entry in page.entries {
                bytes += weight(&entry);
                found.entries.push(entry);
            }
            found.next = page.next;
            let full = found.entries.len() >= limit || bytes >= PAGE_BYTES;
            if found.next.is_none() || full || !scan.continues_after(count) {
                return Ok(found);
            }
        }
    }
}

impl WorkspaceHandle<ReadMessage> {
    /// Records that messages leave the bus. Call it before they do. `id` is that of the message or the consumer.
    pub async fn audit_download(&self, what: &str, id: &str, count: usize) -> Result<(), Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        bus.audit_download(actor, what, &[self.id().as_str(), id], count)
            .await
    }
}
