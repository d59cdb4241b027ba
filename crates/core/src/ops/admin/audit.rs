//! The audit: every change, sign-in and download, newest first.

use storybus_protocol::rights::OperatorRole::Admin;

use super::Actor;
use crate::bus::Bus;
use crate::domain::grants::Grants;
use crate::domain::refusal::Refusal;
use crate::ops::refused_by_store;
use crate::ops::scan::Scan;
use crate::ports::audit::{AuditCursor, AuditEntry};

/// What the details of a page weigh together, at most, and some more: it ends behind the entries that were read then.
const PAGE_BYTES: usize = 4 * 1024 * 1024;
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

impl Bus {
    /// Records that messages leave the bus. Call it before they do.
    ///
    /// # Errors
    ///
    /// `503 bus.unavailable`.
    pub async fn audit_download(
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

    /// Like [`audit_list`](Self::audit_list), limited to the workspaces of which the person is an admin,
    /// and to entries whose action, actor, person or subject contains `search`. A page may be short
    /// and still have a `next`.
    ///
    /// # Errors
    ///
    /// The same.
    pub async fn audit_search(
        &self,
        grants: &Grants,
        search: &str,
        before: Option<&str>,
        limit: usize,
    ) -> Result<AuditPage, Refusal> {
        let sees_all = grants.role_in_all() == Some(Admin);
        if sees_all && search.is_empty() {
            return self.audit_list(before, limit).await;
        }
        let search = search.to_lowercase();
        let matches = |entry: &AuditEntry| {
            let mut texts = [&entry.action, &entry.actor]
                .into_iter()
                .chain(&entry.person)
                .chain(&entry.subject);
            let workspace = entry.subject.first().filter(|id| id.starts_with('w'));
            (sees_all || workspace.is_some_and(|id| grants.role_in(id) == Some(Admin)))
                && texts.any(|text| text.to_lowercase().contains(&search))
        };
        let mut found = AuditPage {
            entries: Vec::new(),
            next: before.map(str::to_owned),
        };
        let (mut scan, mut bytes) = (Scan::begin(&*self.ports.clock), 0);
        loop {
            let count = CHUNK.min(limit - found.entries.len());
            let page = self.audit_list(found.next.as_deref(), count).await?;
            for entry in page.entries.into_iter().filter(matches) {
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

    /// Up to `limit` entries older than the cursor `before`.
    ///
    /// # Errors
    ///
    /// `400 request.invalid` at `/before` when it is not a cursor that the audit gave.
    pub async fn audit_list(&self, before: Option<&str>, limit: usize) -> Result<AuditPage, Refusal> {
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
