//! The views, each behind the right that it needs. The table of rights is the core's.

mod health;
mod messages;
mod stories;

use storybus_core::ops::rights::Principal;

use crate::reader::Reader;

/// What one caller may see of a bus. Its methods refuse with `403` what the caller has no right to, and leave
/// out of their results what the caller may not read.
#[derive(Clone)]
pub struct Inspector {
    caller: Principal,
    reader: Reader,
}

impl Inspector {
    /// The views of this caller.
    #[must_use]
    pub fn new(caller: Principal) -> Self {
        Self {
            reader: Reader::new(caller.bus()),
            caller,
        }
    }
}
