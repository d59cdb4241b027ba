//! Publishing many messages with one request.

use serde::{Deserialize, Serialize};

/// The most lines of a batch.
pub const MAX_LINES: usize = 100;
/// The most bytes of a batch.
pub const MAX_BYTES: usize = 1_000_000;
/// A header of the answer with an access token. It says that this bus takes batches, and has the
/// most lines of one as its value.
pub const OFFERED: &str = "storybus-batch";

/// The answer to a batch. `B` is the type that the bodies are read as.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Results<B> {
    /// One for each line, in order.
    pub results: Vec<LineResult<B>>,
}

/// What a single publish of the line would have been answered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LineResult<B> {
    /// The HTTP status.
    pub status: u16,
    /// The seconds of `Retry-After`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_after: Option<u64>,
    /// The body.
    pub body: B,
}
