//! Finds a workspace or client by its id or its name.

use serde::de::DeserializeOwned;
use storybus_protocol::admin::{self, Consumer, Producer, Tenant};
use storybus_protocol::id::{ConnectionId, WorkspaceId};
use storybus_protocol::rule;

use super::document::Document;
use super::pager::Pager;
use super::sealed::Sealed;
use crate::error::Error;

/// A workspace, producer, consumer or operator. Other crates cannot implement it.
pub trait Named: DeserializeOwned + Sealed {
    /// The id, which the methods of [`Operator`](super::Operator) take.
    fn id(&self) -> &str;

    /// The name, which need not be unique.
    fn name(&self) -> &str;
}

macro_rules! named {
    ($($type:ty: $field:ident, $id:ty, $prefix:literal, $not_found:ident;)*) => {$(
        impl Named for $type {
            fn id(&self) -> &str {
                self.$field.as_str()
            }

            fn name(&self) -> &str {
                &self.name
            }
        }

        impl Sealed for $type {
            const NOT_FOUND: &'static str = rule::$not_found;

            fn can_be_id(text: &str) -> bool {
                text.starts_with($prefix) && text.parse::<$id>().is_ok()
            }
        }
    )*};
}

named! {
    Tenant: tenant, WorkspaceId, 'w', TENANT_NOT_FOUND;
    Producer: client_id, ConnectionId, 'p', PRODUCER_NOT_FOUND;
    Consumer: client_id, ConnectionId, 'c', CONSUMER_NOT_FOUND;
    admin::Operator: client_id, ConnectionId, 'o', OPERATOR_NOT_FOUND;
}

/// The result of [`Pager::find`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Lookup<T> {
    /// The entry with this id, or else all with this name.
    pub matches: Vec<Document<T>>,
    /// The other entries, to offer as choices. Empty if an id matched.
    pub others: Vec<Document<T>>,
}

impl<T> Lookup<T> {
    /// The match, if there is exactly one.
    #[must_use]
    pub fn only(mut self) -> Option<Document<T>> {
        self.matches.pop().filter(|_| self.matches.is_empty())
    }
}

impl<T: Named> Pager<T> {
    /// Finds the entry with this id, or else those with exactly this name.
    pub async fn find(self, id_or_name: &str) -> Result<Lookup<T>, Error> {
        if T::can_be_id(id_or_name) {
            // An id has no character that needs encoding.
            match self.operator.get(&format!("{}/{id_or_name}", self.path)).await {
                Ok(found) => {
                    return Ok(Lookup {
                        matches: vec![found],
                        others: Vec::new(),
                    });
                }
                Err(Error::Rejected(rejection)) if rejection.has(T::NOT_FOUND) => {}
                Err(error) => return Err(error),
            }
        }
        let all = self.all().await?.into_iter();
        let (matches, others) = all.partition(|entry| entry.name() == id_or_name);
        Ok(Lookup { matches, others })
    }
}
