//! The operator API: its requests and answers.
//!
//! A list is an object with the entries under their own name, and `next` if there are more.
//!
//! A request is a `…Members` value, in which `None` means "not given". `Some(None)` is `null`, which
//! resets a setting to its default. Later releases add members, so start from the default:
//!
//! ```
//! use storybus_protocol::admin::ConsumerMembers;
//!
//! let pull_again = ConsumerMembers {
//!     push_url: Some(None),
//!     ..Default::default()
//! };
//! ```

mod activity;
mod audit;
mod consumers;
mod jobs;
mod limits;
mod losses;
mod members;
mod messages;
mod notices;
mod operators;
mod producers;
mod queues;
mod secrets;
mod stories;
mod story_marks;
mod story_status;
mod takedowns;
mod workspaces;

pub use activity::*;
pub use audit::*;
pub use consumers::*;
pub use jobs::*;
pub use limits::*;
pub use losses::*;
pub use members::Warning;
pub use messages::*;
pub use notices::*;
pub use operators::*;
pub use producers::*;
pub use queues::*;
pub use secrets::*;
pub use stories::*;
pub use story_marks::*;
pub use story_status::*;
pub use takedowns::*;
pub use workspaces::*;

#[cfg(test)]
mod tests;
