//! Why a test ends early, and which failures it outlasts.

use std::time::Duration;

use storybus_client::ports::{Clock as _, SystemClock};
use storybus_client::{BusConfigError, Error};

/// Short, so that the end of an outage is seen when it comes.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);

/// Why a test could not run to its end.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum VerifyError {
    /// The bus refused a request, or did not answer it for too long.
    #[error("cannot {action}")]
    Request {
        /// What the request was for.
        action: String,
        /// Its last failure.
        source: Error,
    },
    /// A client could not be created.
    #[error(transparent)]
    Config(#[from] BusConfigError),
    /// The bus answers, and does not do its work.
    #[error("{0}")]
    Stalled(String),
}

/// Repeats a request until the bus answers it, or `patience` is over. A proxy may answer anything
/// during a restart, so only a refusal by the bus itself is final.
pub(crate) async fn until_answered<T>(
    action: &str,
    patience: Duration,
    request: impl AsyncFn() -> Result<T, Error>,
) -> Result<T, VerifyError> {
    let (deadline, mut pause) = (SystemClock.elapsed() + patience, FIRST_PAUSE);
    loop {
        match request().await {
            Ok(answer) => return Ok(answer),
            Err(source) if is_final(&source) || SystemClock.elapsed() >= deadline => {
                return Err(VerifyError::Request {
                    action: action.to_owned(),
                    source,
                });
            }
            Err(_) => SystemClock.sleep(pause).await,
        }
        pause = LONGEST_PAUSE.min(2 * pause);
    }
}

fn is_final(error: &Error) -> bool {
    match error {
        Error::Rejected(rejection) => {
            let is_temporary = matches!(rejection.status, 429 | 500..) || rejection.has("commit.contention");
            !rejection.violations.is_empty() && !is_temporary
        }
        Error::Login(_) | Error::Invalid(_) | Error::NoTls { .. } => true,
        _ => false,
    }
}
