//! What a command checks in the outbox's database before it begins.

use storybus_edi::Store;
use storybus_sender::outbox::{Outbox, OutboxError};

use super::edi;
use super::settings::failed;
use crate::exit::Failure;
use crate::output;
use crate::output::json::plain;

/// Tells if a failover or a restore has put messages in doubt, or if the database hides messages. Most
/// failures are left to the command itself, which may only need to read.
pub(super) async fn check_database(
    outbox: &Outbox,
    store: &Store,
    tell: impl Fn(&str),
) -> Result<(), Failure> {
    match outbox.notice_failover().await {
        Ok(marked @ 1..) => {
            tell(&format!(
                "the database has failed over, or was restored or moved: {} may have arrived",
                output::count(marked, "unfinished message", "unfinished messages")
            ));
            edi::reserve_lost_attempts(outbox, store).await?;
        }
        Err(error @ OutboxError::Unreachable(_)) => return Err(failed(outbox, &error)),
        Ok(0) | Err(_) => {}
    }
    if let Ok(Some(warning)) = outbox.row_security_warning().await {
        tell(&plain(&warning));
    }
    Ok(())
}
