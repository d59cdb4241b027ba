//! `DeleteMessage`, `ChangeMessageVisibility` and their batches.

use std::collections::HashSet;

use serde::Deserialize;
use serde_json::{Value, json};
use storybus_core::Bus;
use storybus_core::domain::delivery::Settled;
use storybus_core::ops::Caller;
use storybus_core::ops::pull::MAX_BATCH;
use storybus_core::ports::queues::MAX_VISIBILITY;

use super::error::{Error, within};
use super::handle;

const INVALID_HANDLE: &str = "ReceiptHandleIsInvalid";
/// Consumers look for these words of SQS.
const EXPIRED: &str = "The receipt handle has expired.";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Entry {
    /// Only in a batch.
    #[serde(default)]
    id: String,
    receipt_handle: String,
    visibility_timeout: Option<i64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Batch {
    #[serde(default)]
    entries: Vec<Entry>,
}

#[derive(Clone, Copy)]
pub(super) enum Settle {
    Delete,
    ChangeVisibility,
}

impl Settle {
    pub(super) async fn single(self, bus: &Bus, caller: &Caller, entry: Entry) -> Result<Value, Error> {
        match self.settle(bus, caller, &entry).await? {
            true => Ok(json!({})),
            false => Err(Error::invalid(EXPIRED)),
        }
    }

    pub(super) async fn batch(self, bus: &Bus, caller: &Caller, batch: Batch) -> Result<Value, Error> {
        check(&batch.entries)?;
        let (mut successful, mut failed) = (Vec::new(), Vec::new());
        for entry in &batch.entries {
            let error = match self.settle(bus, caller, entry).await {
                Ok(true) => {
                    successful.push(json!({"Id": entry.id}));
                    continue;
                }
                Ok(false) => Error::new(INVALID_HANDLE, EXPIRED),
                Err(error) => error,
            };
            failed.push(json!({
                "Id": entry.id,
                "Code": error.name,
                "Message": error.message,
                "SenderFault": error.status.is_client_error(),
            }));
        }
        Ok(json!({"Successful": successful, "Failed": failed}))
    }

    /// `false` if the handle has expired.
    async fn settle(self, bus: &Bus, caller: &Caller, entry: &Entry) -> Result<bool, Error> {
        let (handle, received_at) = handle::read(caller, &entry.receipt_handle)
            .ok_or_else(|| Error::new(INVALID_HANDLE, "this is not a receipt handle of this queue"))?;
        let handles = [handle.to_owned()];
        let settled = match self {
            Self::Delete => bus.acknowledge(caller, &handles).await?,
            Self::ChangeVisibility => {
                let delay = within(
                    "VisibilityTimeout",
                    entry.visibility_timeout,
                    0..=MAX_VISIBILITY.as_secs(),
                )?;
                let delay =
                    delay.ok_or_else(|| Error::new("MissingParameter", "VisibilityTimeout is missing"))?;
                let hidden_for = received_at.until(bus.ports().clock.now()).as_secs();
                if hidden_for + delay > MAX_VISIBILITY.as_secs() {
                    return Err(Error::invalid(format!(
                        "VisibilityTimeout {delay} is invalid: a message is hidden for at most 43200 seconds after its receive"
                    )));
                }
                bus.release(caller, &handles, Some(delay)).await?
            }
        };
        Ok(settled == [Settled::Done])
    }
}

fn check(entries: &[Entry]) -> Result<(), Error> {
    const SIZE: &str = "a batch must have 1 to 10 entries";
    if entries.is_empty() {
        return Err(Error::new("EmptyBatchRequest", SIZE));
    }
    if entries.len() > MAX_BATCH {
        return Err(Error::new("TooManyEntriesInBatchRequest", SIZE));
    }
    let mut seen = HashSet::new();
    for Entry { id, .. } in entries {
        let plain = id
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_');
        if !plain || !(1..=80).contains(&id.len()) {
            return Err(Error::new(
                "InvalidBatchEntryId",
                "an Id must be 1 to 80 characters of A-Z a-z 0-9 - _",
            ));
        }
        if !seen.insert(id) {
            return Err(Error::new(
                "BatchEntryIdsNotDistinct",
                format!("the Id {id} is in the batch twice"),
            ));
        }
    }
    Ok(())
}
