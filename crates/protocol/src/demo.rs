//! The names that `storybus demo` creates, and that the bus recognises afterwards.

/// The workspace in which `storybus demo` plays.
pub const DEMO_WORKSPACE: &str = "Coast News (demo)";
/// Its consumers, which read their queues only while that command runs.
pub const DEMO_CONSUMERS: [&str; 3] = ["rundown", "web site", "graphics"];
