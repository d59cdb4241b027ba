//! AS4 on the wire (eDelivery 1.15, One-Way/Push): builds and reads messages and signals, without a
//! network or a database.

pub(crate) mod incoming;
pub(crate) mod outgoing;
pub(crate) mod profile;
pub(crate) mod receipt;
mod security;
pub(crate) mod signal;
