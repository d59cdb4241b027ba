//! XML 1.0 with namespaces, as far as SOAP needs it: UTF-8, no DTD, and limits on every dimension.

pub(crate) mod canonical;
mod reader;
pub(crate) mod tree;
pub(crate) mod writer;
