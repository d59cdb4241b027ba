//! What an operator has to do after `restore` or `restore-stack`.

use std::time::Duration;

use storybus_protocol::time::Millis;
use storybus_sender::outbox::MEMORY;

use crate::output::times;

/// A producer's clock may be behind that of the bus. A message that is sent again needlessly does no harm.
const CLOCK_MARGIN: Duration = Duration::from_mins(5);

/// The steps in their order. `backed_up_at` is the time up to which the bus has every message.
pub(crate) fn next_steps(backed_up_at: Option<Millis>) -> String {
    let backup = backed_up_at.map_or_else(
        || "the backup".to_owned(),
        |at| format!("the backup of {}", at.to_rfc3339()),
    );
    let (since, limit) = match backed_up_at.map(|at| at.minus(CLOCK_MARGIN)) {
        None => ("TIME-OF-THE-BACKUP".to_owned(), ""),
        Some(since) if since.plus(MEMORY) > times::now() => (since.to_rfc3339(), ""),
        Some(_) => (
            "'167h ago'".to_owned(),
            " That reaches back 7 days, and the backup is older.",
        ),
    };
    format!(
        "The bus lacks everything that was accepted, acknowledged or changed since {backup}.\n\
         1. Create newer clients and secrets again. Deleted secrets and former rights are back: remove them again.\n\
         2. Let the producers send the later messages again.{limit} With an outbox:\n   \
         storybus outbox resend --delivered-since {since}\n\
         3. Stories that were erased since then are back: erase them again.\n\
         4. Reset the stories again that were reset since then, and let their producers send a new snapshot.\n\
         5. Take a new backup."
    )
}
