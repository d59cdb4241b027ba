//! The times that docs/limits.md promises. With the product's own constants, a test would follow a wrong change of one.

use std::time::Duration;

/// Of a message in a queue, and of a dead letter.
pub(super) const RETENTION: Duration = Duration::from_hours(14 * 24);
pub(super) const ACTIVITY_RETENTION: Duration = Duration::from_hours(30 * 24);
pub(super) const JOB_RETENTION: Duration = Duration::from_hours(30 * 24);
pub(super) const MAX_VISIBILITY: Duration = Duration::from_hours(12);
pub(super) const RECEIVE_ATTEMPT_LIFETIME: Duration = Duration::from_mins(5);
