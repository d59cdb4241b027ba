//! Reads a bus without checking any right.

use std::ops::Deref;

use storybus_core::Bus;
use storybus_core::ops::rights::Principal;

/// The bus, for the modules of this crate. Other crates reach their views through an
/// [`Inspector`](crate::Inspector).
#[derive(Clone)]
pub(crate) struct Reader {
    /// It reads the registry.
    pub(crate) host: Principal,
}

impl Reader {
    pub(crate) fn new(bus: &Bus) -> Self {
        Self { host: bus.as_host() }
    }
}

impl Deref for Reader {
    type Target = Bus;

    fn deref(&self) -> &Bus {
        self.host.bus()
    }
}
