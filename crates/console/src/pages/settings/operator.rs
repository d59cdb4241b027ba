//! The settings of an operator.

use storybus_core::domain::connection::Operator;
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::OperatorMembers;
use storybus_protocol::rights::{OperatorRole, Rights};

use super::{Facts, aws_role_fact, aws_role_field, joined};
use crate::form::{Choices, Edits, Field, Input};
use crate::visit::Visit;

/// The choice that stands for all workspaces. No tick at all must not mean that.
const ALL: &str = "all";

pub(super) fn facts(v: &Visit, operator: &Operator) -> Facts {
    let Operator { rights, role_arn } = operator;
    let workspaces = rights.tenants.iter().map(|id| v.workspace_label(id.as_str()));
    let mut facts = vec![
        ("Role", rights.role.to_string()),
        ("Workspaces", joined(workspaces, "All")),
    ];
    facts.extend(aws_role_fact(role_arn.as_ref()));
    facts
}

pub(crate) fn fields(v: &Visit, old: Option<&Operator>) -> Vec<Field> {
    let viewer = Rights {
        role: OperatorRole::Viewer,
        tenants: Vec::new(),
    };
    let rights = old.map_or(&viewer, |old| &old.rights);
    let meanings = [
        "sees counts and timelines",
        "also reads messages",
        "also redrives and replays",
        "also manages clients",
    ];
    let roles = OperatorRole::ALL
        .iter()
        .zip(meanings)
        .map(|(role, meaning)| (role.to_string(), format!("{role}: {meaning}")));
    let mut workspaces: Choices = vec![(ALL.to_owned(), "All workspaces, including future ones".to_owned())];
    workspaces.extend(
        v.workspaces
            .iter()
            .map(|w| (w.id.to_string(), v.workspace_label(w.id.as_str()))),
    );
    // Every stored id has a box, so that saving cannot drop one unseen.
    let unlisted = rights
        .tenants
        .iter()
        .filter(|id| v.workspaces.iter().all(|w| w.id != **id));
    workspaces.extend(unlisted.map(|id| (id.to_string(), id.to_string())));
    let chosen = rights
        .tenants
        .iter()
        .map(|id| id.as_str())
        .chain(rights.tenants.is_empty().then_some(ALL));
    let mut fields = vec![
        Field::new("role", "Role", Input::Select(roles.collect()), [rights.role]),
        Field::new("tenants", "Workspaces", Input::Checkboxes(workspaces), chosen),
    ];
    let arn = old.and_then(|old| old.role_arn.as_deref());
    fields.extend(aws_role_field(v, "role_arn", "AWS role that may log in", arn));
    fields
}

pub(crate) fn members(edits: &Edits) -> Result<OperatorMembers, Refusal> {
    let workspaces = edits.list("tenants").map(|ticked| {
        let (all, some): (Vec<_>, Vec<_>) = ticked.into_iter().partition(|id| id == ALL);
        if all.is_empty() == some.is_empty() {
            return Err(Refusal::request_invalid(
                "/tenants",
                "tick either all workspaces or some of them",
            ));
        }
        Ok(some)
    });
    Ok(OperatorMembers {
        name: edits.text("name"),
        role: edits.text("role"),
        tenants: workspaces.transpose()?,
        role_arn: edits.optional("role_arn"),
        disabled: edits.ticked("disabled"),
    })
}
