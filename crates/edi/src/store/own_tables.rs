//! Keeps an outbox away from the EDI tables of another one.
//!
//! On PostgreSQL, an outbox without EDI tables may find another's on its `search_path`. Both number their
//! messages from 1, so it would take the other's receipts for its own. Every use of the tables begins here.

use storybus_sender::Outbox;
use storybus_sender::outbox::Conn;
use storybus_sender::outbox::extension::{Session, is_of_another_outbox};

use crate::error::Error;

/// Fails as if the tables were missing, if they belong to another outbox.
pub(crate) async fn require_own_tables(conn: &mut Conn<'_>) -> Result<(), Error> {
    match is_of_another_outbox(conn, "edi_requests").await? {
        true => Err(Error::NoTables),
        false => Ok(()),
    }
}

/// Connects, with that check.
pub(crate) async fn open_own_tables(outbox: &Outbox) -> Result<Session, Error> {
    let mut session = Session::open(outbox).await?;
    if let Err(error) = require_own_tables(&mut session.conn()).await {
        session.close().await;
        return Err(error);
    }
    Ok(session)
}
