//! AS2 on the wire (RFC 4130, 5402): builds and reads messages and MDNs, without a network or a database.

pub(crate) mod incoming;
pub(crate) mod mdn;
pub(crate) mod names;
pub(crate) mod outgoing;
pub(crate) mod profile;
mod smime;

/// The largest MDN, in bytes.
pub const MAX_MDN: usize = 1024 * 1024;
