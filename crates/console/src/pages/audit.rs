//! The audit: who changed what.

use askama::Template;
use storybus_core::ops::admin::AuditPage;
use storybus_core::ports::audit::AuditEntry;
use storybus_protocol::rights::AuditBus;

use super::names::Names;
use crate::reply::{Answer, page};
use crate::visit::{PAGE, Visit};

#[derive(Template)]
#[template(path = "audit.html")]
struct List<'a> {
    v: &'a Visit,
    audit: &'a AuditPage,
    names: Names,
}

impl List<'_> {
    fn subject(&self, entry: &AuditEntry) -> String {
        let names: Vec<_> = entry
            .subject
            .iter()
            .map(|id| self.v.workspace_name(self.names.get(id)))
            .collect();
        names.join(" › ")
    }
}

pub(crate) async fn list(v: &Visit) -> Answer {
    let (search, time) = (v.query.text("q"), |at| v.zone.full(&at));
    let audit = &v
        .principal
        .whole_bus(AuditBus)?
        .audit_search(search, &time, v.cursor(), PAGE)
        .await?;
    let ids = audit
        .entries
        .iter()
        .flat_map(|entry| entry.subject.iter().chain([&entry.actor]))
        .map(String::as_str)
        .collect();
    page(
        "Audit",
        &List {
            v,
            audit,
            names: Names::of(v, ids).await,
        },
    )
}
