//! NOTICES: posts to a workspace's or a client's `notice_url` when one of its findings begins or ends.
//!
//! A round examines the recipients (`observe.rs`), compares the result with the memo of each address
//! (`state.rs`), and posts the difference as one request (`body.rs`). It records the difference only after a 2xx.
//! So a failure needs no queue, a notice can come twice, and a restart repeats nothing.

mod body;
mod observation;
mod observe;
mod recipient;
mod round;
mod state;

pub(crate) use recipient::NoticeRecipient;
pub use round::{NOTICES_AT_ONCE, send_notices};
pub(crate) use state::NoticeState;
