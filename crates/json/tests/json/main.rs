//! The parser, its numbers and the canonical form, through the public interface.

mod canonical;
mod differential;
mod document;
mod findings;
mod number;
mod property;
mod spans;
mod syntax;
