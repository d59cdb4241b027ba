//! What a partner calls a message: the numbers of its documents, and the name of its file.

use std::collections::BTreeMap;

use storybus_edi::{Error, Store};
use storybus_sender::outbox::{Entry, Outbox};

use crate::exit::Failure;
use crate::sender::edi;
use crate::sender::settings::BUS;

/// The numbers of the documents in these messages, by the messages' ids. Only interchanges have any.
pub(super) async fn document_numbers(
    outbox: &Outbox,
    entries: impl Iterator<Item = &Entry>,
) -> Result<BTreeMap<i64, Vec<String>>, Failure> {
    let entries: Vec<_> = entries.filter(|entry| entry.target != BUS).collect();
    if entries.is_empty() {
        return Ok(BTreeMap::new());
    }
    let numbers = match Store::new(outbox.clone()).document_numbers(&entries).await {
        Err(Error::NoTables) => Vec::new(),
        found => found.map_err(|error| edi::failed(&outbox.address(), &error))?,
    };
    let by_id = entries.iter().map(|entry| entry.id).zip(numbers);
    Ok(by_id.filter(|(_, numbers)| !numbers.is_empty()).collect())
}

pub(super) fn file_name(entry: &Entry) -> Option<String> {
    storybus_edi::file_name_in(entry.content_type.as_deref())
}
