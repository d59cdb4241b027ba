//! Repeats a call until its answer is final.

use std::time::Duration;

use super::{Call, Connection, Failed};
use crate::error::Error;
use crate::http::Reply;
use crate::ports::fraction;
use crate::retry::Limits;

/// A failed attempt that is followed by another one.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Retrying<'a> {
    /// Why it failed.
    pub reason: &'a str,
    /// The pause before the next attempt.
    pub pause: Duration,
}

impl Connection {
    /// The retries of one call. A call that is not `repeatable` ends when the bus may have done it.
    pub(crate) fn retries(&self, repeatable: bool) -> Retries<'_> {
        Retries {
            connection: self,
            repeatable,
            failing_since: None,
            failed: 0,
            sent: false,
            lost: false,
        }
    }

    /// Repeats a call until its answer is final, or the time for retries is over.
    pub(crate) async fn until_final(&self, call: &Call<'_>, repeatable: bool) -> Result<Reply, Error> {
        let mut retries = self.retries(repeatable);
        loop {
            match self.call(call).await {
                Ok(reply) => return Ok(reply),
                Err(failed) => retries.after(failed).await?,
            }
        }
    }
}

/// The retries of one call.
pub(crate) struct Retries<'a> {
    connection: &'a Connection,
    repeatable: bool,
    /// When the first attempt failed. Before that, it may have waited long for a message.
    failing_since: Option<Duration>,
    failed: u32,
    sent: bool,
    lost: bool,
}

impl Retries<'_> {
    /// Whether an attempt has failed.
    pub(crate) fn have_begun(&self) -> bool {
        self.failed > 0
    }

    /// Whether an earlier attempt, whose answer was lost, may have done what was asked.
    pub(crate) fn lost(&self) -> bool {
        self.lost
    }

    /// Returns after the pause before the next attempt, or with the result of the call.
    pub(crate) async fn after(&mut self, failed: Failed) -> Result<(), Error> {
        let Failed { error, reason, .. } = failed;
        if failed.done && !self.repeatable {
            return Err(Error::Unknown { reason });
        }
        self.sent |= failed.sent;
        self.lost |= failed.done;
        if !failed.temporary {
            return Err(error);
        }
        self.failed = self.failed.saturating_add(1);
        let connection = self.connection;
        let clock = connection.http.clock();
        let now = clock.elapsed();
        let since = *self.failing_since.get_or_insert(now);
        let left = connection.patience.saturating_sub(now.saturating_sub(since));
        if left.is_zero() {
            return Err(Error::Unavailable {
                reason,
                sent: self.sent,
            });
        }
        // Zero would mean requests as fast as the network allows.
        let asked = failed.retry_after.filter(|wait| !wait.is_zero());
        // After the last pause there is one more attempt.
        let pause = Limits::default()
            .delay(self.failed, asked, fraction(&*connection.random))
            .min(left);
        if let Some(on_retry) = &connection.on_retry {
            on_retry(&Retrying {
                reason: &reason,
                pause,
            });
        }
        clock.sleep(pause).await;
        Ok(())
    }
}
