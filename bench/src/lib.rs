//! What the benchmarks of a whole bus share.
#![expect(missing_docs, reason = "only the benchmarks of this package use it")]

pub mod served;
pub mod story;
