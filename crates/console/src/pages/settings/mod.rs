//! The settings of each kind of client: how a page shows them, the fields of their form, and the
//! request that the edited fields make.

pub(super) mod consumer;
pub(super) mod notices;
mod oauth2;
pub(super) mod operator;
pub(super) mod producer;

use std::fmt::Display;

use storybus_core::domain::connection::{Connection, Role};
use storybus_core::ops::admin::{Warning, filter_warnings};

use crate::form::Field;
use crate::visit::Visit;

/// Settings with their labels. A list of clients shows the first two.
type Facts = Vec<(&'static str, String)>;

pub(super) fn facts(v: &Visit, client: &Connection) -> Facts {
    match &client.role {
        Role::Consumer(stored) => consumer::facts(stored),
        Role::Producer(stored) => producer::facts(stored),
        Role::Operator(stored) => operator::facts(v, stored),
    }
}

/// The entries of a consumer's filter that match nothing.
pub(super) fn warnings(client: &Connection) -> Vec<Warning> {
    match &client.role {
        Role::Consumer(stored) => filter_warnings(&stored.filter),
        Role::Producer(_) | Role::Operator(_) => Vec::new(),
    }
}

fn joined(values: impl IntoIterator<Item: Display>, empty: &str) -> String {
    let values: Vec<_> = values.into_iter().map(|value| value.to_string()).collect();
    if values.is_empty() {
        empty.to_owned()
    } else {
        values.join(", ")
    }
}

fn aws_role_fact(arn: Option<&String>) -> Option<(&'static str, String)> {
    arn.map(|arn| ("AWS role", arn.clone()))
}

/// The field for an AWS role, on a bus that uses roles.
fn aws_role_field(v: &Visit, name: &'static str, label: &str, arn: Option<&str>) -> Option<Field> {
    let limits = v.bus.limits();
    limits.role_arn_prefix?;
    let help = if name == "reader_role_arn" && !limits.reader_accounts.is_empty() {
        "Optional: the ARN of an IAM role in the account of the bus, or in one of the stack's ReaderAccounts."
    } else {
        "Optional: the ARN of an IAM role in the account of the bus."
    };
    Some(Field::text(name, label, arn).help(help))
}
