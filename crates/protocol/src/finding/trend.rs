//! Whether a consumer's backlog shrinks, and the counts behind that.

use std::fmt;

use serde::{Deserialize, Serialize};

/// How the depth of a queue has changed lately.
///
/// As text it follows "the queue".
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(tag = "direction", rename_all = "snake_case")]
pub enum QueueTrend {
    /// More messages leave than arrive.
    Shrinks {
        /// Messages in a minute, rounded to two digits.
        per_minute: u64,
        /// The rounded time until the queue is empty.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        empty_in_seconds: Option<u64>,
    },
    /// As many messages leave as arrive.
    Steady,
    /// More messages arrive than leave.
    Grows,
}

impl fmt::Display for QueueTrend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let empty_in = match *self {
            Self::Grows => return f.write_str("grows"),
            Self::Steady => return f.write_str("does not shrink"),
            Self::Shrinks { per_minute: 0, .. } => return f.write_str("shrinks by less than 1 a minute"),
            Self::Shrinks {
                per_minute,
                empty_in_seconds,
            } => {
                write!(f, "shrinks by about {per_minute} a minute")?;
                empty_in_seconds
            }
        };
        match empty_in.map(|seconds| seconds / 60) {
            None => Ok(()),
            Some(..=1) => f.write_str(", and is empty in about a minute"),
            Some(minutes @ ..120) => write!(f, ", and is empty in about {minutes} minutes"),
            Some(minutes @ ..2880) => write!(f, ", and is empty in about {} hours", minutes / 60),
            Some(minutes) => write!(f, ", and is empty in about {} days", minutes / 1440),
        }
    }
}

/// How many messages have entered a queue lately, and how many have succeeded.
///
/// As text it is a clause.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct FlowCounts {
    /// The length of the period.
    pub minutes: u64,
    /// The messages that were published, replayed or redriven into the queue.
    pub arrived: u64,
    /// The messages that were acknowledged or pushed.
    pub succeeded: u64,
    /// Whether these are the metrics of SQS, which are some minutes late and count a rejection as a success.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub from_sqs: bool,
}

impl fmt::Display for FlowCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            arrived, succeeded, ..
        } = *self;
        match self.minutes {
            1 => f.write_str("in the last minute")?,
            minutes => write!(f, "in the last {minutes} minutes")?,
        }
        match self.from_sqs {
            true => write!(
                f,
                " that SQS has reported, {arrived} arrived and {succeeded} left the queue"
            ),
            false => write!(f, ", {arrived} arrived and {succeeded} succeeded"),
        }
    }
}
