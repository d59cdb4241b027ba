//! What a write of a connection takes and releases. The engine enforces it in that write.

use std::collections::HashSet;

use super::connection::{AwsRole, Connection};

/// What one version of a connection has and another lacks.
pub struct OwnershipDifference<'a> {
    /// Each once, in the producer's order. A `system_id` has one producer on the whole bus.
    pub system_ids: Vec<&'a str>,
    /// An AWS role has one producer in a workspace.
    pub role: Option<AwsRole<'a>>,
    /// Whether only this version [can administer](Connection::can_administer).
    pub admin: bool,
}

/// The difference between a stored connection and the one that replaces it.
pub struct OwnershipChange<'a> {
    /// The write fails if another producer has one of these `system_id`s, or this role.
    pub taken: OwnershipDifference<'a>,
    /// The write fails if it releases the last admin.
    pub released: OwnershipDifference<'a>,
}

impl<'a> OwnershipChange<'a> {
    /// A creation has nothing `before`, a deletion nothing `after`.
    #[must_use]
    pub fn between(before: Option<&'a Connection>, after: Option<&'a Connection>) -> Self {
        Self {
            taken: difference(after, before),
            released: difference(before, after),
        }
    }
}

fn difference<'a>(one: Option<&'a Connection>, other: Option<&'a Connection>) -> OwnershipDifference<'a> {
    let mut seen: HashSet<_> = other.into_iter().flat_map(Connection::system_ids).collect();
    let ids = one.into_iter().flat_map(Connection::system_ids);
    let role = one.and_then(Connection::producer_role);
    OwnershipDifference {
        system_ids: ids.filter(|id| seen.insert(*id)).map(String::as_str).collect(),
        role: role.filter(|_| role != other.and_then(Connection::producer_role)),
        admin: one.is_some_and(Connection::can_administer) && !other.is_some_and(Connection::can_administer),
    }
}
