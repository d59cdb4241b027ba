//! HEALTH: which consumers and producers need attention, and why.

mod consumers;
mod diagnose;
mod evidence;
mod failing;
mod finding;
mod notices;
mod open_refusals;
mod outcomes;
mod pace;
mod published_snapshots;
mod refusal_scan;
mod refused_snapshots;
mod rhythm;
mod sampler;
mod stall;
mod survey;
mod takedowns;
mod traffic;

pub use evidence::DEPTH_HISTORY;
pub use notices::{NOTICES_AT_ONCE, send_notices};
pub(crate) use notices::{NoticeRecipient, NoticeState};
pub(crate) use refused_snapshots::RefusedStoryScope;
pub use refused_snapshots::{RefusedKill, refused_kills};
pub use sampler::{ConsumerDeadLetters, HealthAlerts, sample_and_find_alerts, sample_queues};
pub use traffic::{TRAFFIC_STEP, Traffic, traffic, traffic_start};
