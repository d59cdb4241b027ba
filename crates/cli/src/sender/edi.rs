//! What the commands share for AS2 and AS4 partners.

use std::net::SocketAddr;

use anyhow::anyhow;
use storybus_edi::{Error, Rejection, Store, UnmatchedRejection};
use storybus_sender::outbox::{Entry, Outbox};
use tokio::net::TcpListener;

use crate::exit::{self, Failure};

/// Creates the EDI tables on SQLite. On PostgreSQL the database's owner does, and this checks it.
pub(super) async fn prepare(outbox: &Outbox, store: &Store) -> Result<(), Failure> {
    outbox
        .probe()
        .await
        .map_err(|error| super::settings::failed(outbox, &error))?;
    let prepared = match outbox.file() {
        Some(_) => store.migrate().await.map(drop),
        None => store.probe().await,
    };
    prepared.map_err(|error| failed(&outbox.address(), &error))
}

/// After a failover or a restore. An outbox without the EDI tables has nothing to reserve.
pub(super) async fn reserve_lost_attempts(outbox: &Outbox, store: &Store) -> Result<(), Failure> {
    match store.reserve_lost_attempts(None).await {
        Ok(_) | Err(Error::NoTables) => Ok(()),
        Err(error) => Err(anyhow!(
            "{}: cannot reserve the numbers of the EDI documents that may have arrived: {error}\n  \
             to do: before you send another document, start or restart a relay with --partners, which reserves them",
            outbox.address()
        ).into()),
    }
}

/// The messages that an acknowledgment has rejected. An outbox without the EDI tables has none.
pub(super) async fn rejections(outbox: &Outbox) -> Result<Vec<Rejection>, Failure> {
    match Store::new(outbox.clone()).rejections().await {
        Err(Error::NoTables) => Ok(Vec::new()),
        found => found.map_err(|error| failed(&outbox.address(), &error)),
    }
}

/// The rejections that match no message.
pub(super) async fn unmatched_rejections(outbox: &Outbox) -> Result<Vec<UnmatchedRejection>, Failure> {
    match Store::new(outbox.clone()).unmatched_rejections().await {
        Err(Error::NoTables) => Ok(Vec::new()),
        found => found.map_err(|error| failed(&outbox.address(), &error)),
    }
}

/// The key of the message that a correction waits for. Only EDI partners have corrections.
pub(super) async fn awaited_original(outbox: &Outbox, entry: &Entry) -> Result<Option<String>, Failure> {
    if entry.target == super::settings::BUS {
        return Ok(None);
    }
    match Store::new(outbox.clone()).awaited_original(entry).await {
        Err(Error::NoTables) => Ok(None),
        found => found.map_err(|error| failed(&outbox.address(), &error)),
    }
}

/// `subject` is the file or the outbox that the error is about.
pub(super) fn failed(subject: &str, error: &Error) -> Failure {
    let code = match error.is_of_database() {
        true => exit::FAILED,
        false => exit::UNUSABLE,
    };
    Failure::new(code, anyhow!("{subject}: {error}"))
}

pub(super) async fn listen(flag: &str, address: SocketAddr) -> Result<TcpListener, Failure> {
    TcpListener::bind(address).await.map_err(|error| {
        Failure::unusable(format_args!(
            "cannot listen on {address}: {error}; choose another address with {flag}"
        ))
    })
}
