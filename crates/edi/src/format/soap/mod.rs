//! The SOAP messages of AS4: packaging, the ebMS header, and the structures of WS-Security.

/// The name of an element, such as `name!(EB "MessageId")`.
macro_rules! name {
    ($namespace:ident $local:literal) => {
        crate::format::xml::tree::Wanted {
            namespace: crate::format::soap::uri::$namespace,
            local: $local,
            not_once: crate::format::Malformed(concat!("the element ", $local, " is missing or repeated")),
        }
    };
}

pub(crate) mod ebms;
pub(crate) mod encryption;
pub(crate) mod envelope;
pub(crate) mod package;
pub(crate) mod signature;
pub(crate) mod uri;
