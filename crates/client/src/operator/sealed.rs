//! The part of [`Named`](super::Named) that other crates can neither see nor implement.

pub trait Sealed {
    /// The rule with which the bus says that an id is unknown.
    const NOT_FOUND: &'static str;

    fn can_be_id(text: &str) -> bool;
}
