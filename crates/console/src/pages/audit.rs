//! The audit: who changed what.

use std::collections::BTreeSet;

use askama::Template;
use serde_json::Value;
use storybus_core::ops::admin::AuditPage;
use storybus_core::ports::audit::AuditEntry;

use super::names::Names;
use crate::reply::{Answer, page};
use crate::text;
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

/// Each member as a line. One that was changed or deleted has its earlier value first.
fn details(entry: &AuditEntry) -> Vec<String> {
    let (given, previous) = (&entry.details, entry.previous.as_ref().unwrap_or(&Value::Null));
    let names = [given, previous]
        .into_iter()
        .filter_map(Value::as_object)
        .flat_map(|members| members.keys());
    let short = |value: &Value| text::cut(&value.to_string(), 300);
    let line = |name: &String| match (previous.get(name), given.get(name)) {
        (Some(before), Some(after)) => format!("{name}: {} → {}", short(before), short(after)),
        (Some(before), None) => format!("{name}: was {}", short(before)),
        (None, _) => format!("{name}: {}", short(&given[name])),
    };
    names.collect::<BTreeSet<_>>().into_iter().map(line).collect()
}

pub(crate) async fn list(v: &Visit) -> Answer {
    let audit = &v
        .bus
        .audit_search(v.grants()?, v.query.text("q").trim(), v.cursor(), PAGE)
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
