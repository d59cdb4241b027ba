//! Uses every public item of every release. An error here means that a user's program breaks too:
//! bring the item back, if only as a deprecated alias.

#![allow(warnings, clippy::all, reason = "the uses are generated, and never run")]

include!("released.rs");
