//! Calls of AWS: what a failed one means, and when it may be made again.
//!
//! The SDK's own retries are off: an error of its last try says nothing of the ones before, and whether a write *surely* did not
//! happen decides what the bus may do next. [`Caller::write`] and [`Caller::read`] repeat instead, and remember: a write is
//! [`StoreError::Unknown`] as soon as one try of it may have arrived.

use std::error::Error;
use std::fmt;
use std::time::Duration;

use aws_config::BehaviorVersion;
use aws_smithy_runtime_api::client::orchestrator::HttpResponse;
use aws_smithy_runtime_api::client::result::SdkError;
use aws_smithy_runtime_api::client::stalled_stream_protection::StalledStreamProtectionConfig;
use aws_smithy_types::error::metadata::ProvideErrorMetadata;
use aws_smithy_types::retry::RetryConfig;
use aws_smithy_types::timeout::TimeoutConfig;
use storybus_core::ports::StoreError;

/// How long a connection may take to be made.
pub const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_000);
/// How long one try may take: DynamoDB, SNS and SQS answer in milliseconds.
const TRY: Duration = Duration::from_millis(2_000);
/// How long an operation may take, its repetitions included: well under the publish limit of 10 s.
const OPERATION: Duration = Duration::from_millis(4_500);
/// The same where no client waits. AWS allows few calls a second that create or delete something.
const IN_BACKGROUND: Duration = Duration::from_secs(60);
/// The same for an alarm of an operator's request. CloudWatch takes three a second, and two must fit into the function's 27 s.
const FOR_ALARM: Duration = Duration::from_secs(11);
/// How long an answer may stall, as by the SDK's default. It matters for a receive that waits long.
const STALLED: Duration = Duration::from_secs(5);
/// The first pause before a repetition, doubled each time.
const FIRST_PAUSE: Duration = Duration::from_millis(25);
const LONGEST_PAUSE: Duration = Duration::from_secs(3);

/// The SDK's defaults. They are pinned, so that an update of the SDK cannot change what a failed call means.
///
/// With later versions, DynamoDB's client makes four attempts, although the shared settings turn retries off.
/// Those versions also keep a connection after a 5xx, and cache credentials in another way.
#[must_use]
#[expect(deprecated, reason = "the SDK deprecates every version but its latest")]
pub fn sdk_behavior() -> BehaviorVersion {
    BehaviorVersion::v2026_01_12()
}

/// The SDK's settings for every client: time limits, and no automatic retries.
#[must_use]
pub(crate) fn retries_off() -> RetryConfig {
    RetryConfig::disabled()
}

/// The limits of one try.
#[must_use]
pub(crate) fn time_limits() -> TimeoutConfig {
    TimeoutConfig::builder()
        .connect_timeout(CONNECT_TIMEOUT)
        .operation_attempt_timeout(TRY)
        .operation_timeout(TRY)
        .build()
}

/// Lets the SDK watch for stalled downloads, but not for stalled uploads. Watching an upload wakes the
/// function ten times a second until the answer comes. A stalled upload still ends at the call's time limit.
pub(crate) fn watch_only_downloads() -> StalledStreamProtectionConfig {
    StalledStreamProtectionConfig::enabled()
        .upload_enabled(false)
        .grace_period(STALLED)
        .build()
}

/// The limits of a command's try. They include a renewal of its credentials.
pub(crate) fn command_time_limits() -> TimeoutConfig {
    TimeoutConfig::builder()
        .connect_timeout(Duration::from_secs(10))
        .operation_timeout(Duration::from_secs(30))
        .build()
}

/// The same for a try that may take this long.
pub(crate) fn within(time: Duration) -> TimeoutConfig {
    TimeoutConfig::builder()
        .connect_timeout(CONNECT_TIMEOUT.min(time))
        .operation_attempt_timeout(time)
        .operation_timeout(time)
        .build()
}

/// What a failed try came to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The request could not be built, or the connection failed. It had no effect.
    NotSent,
    /// The service throttled the request. It had no effect.
    Throttled,
    /// A rival was at work on the same item, or on the same transaction. Surely nothing happened.
    Conflict,
    /// The service said no: denied, not found, not valid. Surely nothing happened, and nothing else will.
    Refused,
    /// The answer did not come, could not be read, or was a failure of the service itself. It may have happened.
    Unknown,
}

/// A try that failed, for the log without what was sent.
#[derive(Debug, Clone)]
pub(crate) struct Failed {
    /// What it came to.
    pub(crate) outcome: Outcome,
    /// The service's code, when it answered.
    pub(crate) code: Option<String>,
    reason: String,
}

impl Failed {
    /// One of ours, which is none of the service's.
    pub(crate) fn new(outcome: Outcome, reason: impl Into<String>) -> Self {
        Self {
            outcome,
            code: None,
            reason: reason.into(),
        }
    }

    /// An error that the service answered to a request without an SDK.
    pub(crate) fn answered(call: &str, status: u16, code: Option<&str>, message: Option<&str>) -> Self {
        Self {
            outcome: of_answer(code, status),
            code: code.map(str::to_owned),
            reason: reason_of_answer(call, status, message),
        }
    }

    /// Whether the service said that what was asked for is not there.
    pub(crate) fn is_absent(&self) -> bool {
        self.code.as_deref().is_some_and(|code| {
            matches!(
                code,
                "NotFound"
                    | "ResourceNotFound"
                    | "ResourceNotFoundException"
                    | "QueueDoesNotExist"
                    | "AWS.SimpleQueueService.NonExistentQueue"
                    | "com.amazonaws.sqs#QueueDoesNotExist"
            )
        })
    }
}

impl Failed {
    /// Whether SQS said that a receive cannot be repeated with its attempt id.
    /// <https://github.com/awslabs/amazon-sqs-java-messaging-lib/issues/213>
    pub(crate) fn says_attempt_is_over(&self) -> bool {
        self.code.as_deref() == Some("InvalidParameterValue")
            && self.reason.contains("ReceiveRequestAttemptId")
    }

    /// Whether SNS said that what is to be made is there with other attributes.
    pub(crate) fn says_it_exists(&self) -> bool {
        self.code.as_deref() == Some("InvalidParameter") && self.reason.contains("already exists")
    }
}

impl fmt::Display for Failed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.code {
            Some(code) => write!(f, "{code}: {}", self.reason),
            None => f.write_str(&self.reason),
        }
    }
}

impl<E> From<SdkError<E, HttpResponse>> for Failed
where
    E: ProvideErrorMetadata + Error + Send + Sync + 'static,
{
    fn from(error: SdkError<E, HttpResponse>) -> Self {
        let (outcome, code) = match &error {
            SdkError::ConstructionFailure(_) => (Outcome::NotSent, None),
            SdkError::DispatchFailure(failure) => {
                let never_left = failure
                    .as_connector_error()
                    .is_some_and(|e| e.is_user() || never_connected(e));
                (
                    if never_left {
                        Outcome::NotSent
                    } else {
                        Outcome::Unknown
                    },
                    None,
                )
            }
            SdkError::ServiceError(answer) => {
                let code = answer.err().code().map(str::to_owned);
                (of_answer(code.as_deref(), answer.raw().status().as_u16()), code)
            }
            // A time-out, an answer that cannot be read, and whatever the SDK learns to say later.
            _ => (Outcome::Unknown, None),
        };
        let reason = match &error {
            SdkError::ServiceError(answer) => {
                let status = answer.raw().status().as_u16();
                reason_of_answer(call_name::<E>(), status, answer.err().message())
            }
            SdkError::ResponseError(answer) => {
                let status = answer.raw().status().as_u16();
                format!("{} got status {status}: {}", call_name::<E>(), sources(&error))
            }
            other => sources(other),
        };
        Self {
            outcome,
            code,
            reason,
        }
    }
}

/// Whether no connection was made: then nothing was sent on it.
fn never_connected(error: &(dyn Error + 'static)) -> bool {
    let mut next = Some(error);
    while let Some(error) = next {
        if let Some(client) = error.downcast_ref::<hyper_util::client::legacy::Error>() {
            return client.is_connect();
        }
        next = error.source();
    }
    false
}

/// Each service spells it in its own way, such as `Throttled`, `KMSThrottling` or `KMS.ThrottlingException`.
/// `OverLimit` means that a queue has too many messages in flight. Codes such as `TopicLimitExceeded` are
/// quotas of resources, for which waiting does not help.
pub(crate) fn is_throttle(code: &str) -> bool {
    code.contains("Throttl")
        || code.ends_with("OverLimit")
        || matches!(
            code,
            "ProvisionedThroughputExceededException"
                | "RequestLimitExceeded"
                | "TooManyRequestsException"
                | "SlowDown"
        )
}

/// The service's own words. An answer without them, such as a proxy's page, is described by its status.
fn reason_of_answer(call: &str, status: u16, message: Option<&str>) -> String {
    match message.filter(|message| !message.is_empty()) {
        Some(message) => message.to_owned(),
        None => format!("{call} got status {status} without a readable error"),
    }
}

/// The SDK names each error type after its call, such as `PutItemError`.
fn call_name<E>() -> &'static str {
    let name = std::any::type_name::<E>().rsplit("::").next().unwrap_or_default();
    name.trim_end_matches("Error")
}

fn of_answer(code: Option<&str>, status: u16) -> Outcome {
    match code {
        Some(code) if is_throttle(code) => Outcome::Throttled,
        Some("TransactionConflictException") => Outcome::Conflict,
        // another call is changing this topic or alarm, or a deleted topic's tags are still there
        Some("ConcurrentAccess" | "ConcurrentModificationException" | "StaleTag") => Outcome::Conflict,
        // an event source mapping is still being created, changed or deleted
        Some("ResourceInUseException" | "ResourceConflictException") => Outcome::Conflict,
        // an earlier try with this client token is still at work, and may succeed
        Some("TransactionInProgressException") => Outcome::Unknown,
        Some("RequestTimeout" | "RequestTimeoutException") => Outcome::Unknown,
        _ if status == 429 => Outcome::Throttled,
        // 408: the request did not come whole, or did and took too long
        _ if (400..500).contains(&status) && status != 408 => Outcome::Refused,
        _ => Outcome::Unknown,
    }
}

fn sources(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(source) = next {
        text.push_str(": ");
        text.push_str(&source.to_string());
        next = source.source();
    }
    text
}

/// Makes calls, again where that is safe.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Caller {
    patience: Duration,
}

impl Caller {
    /// For the requests of clients.
    pub(crate) const REQUEST: Self = Self { patience: OPERATION };
    /// For work that no client waits for.
    pub(crate) const BACKGROUND: Self = Self {
        patience: IN_BACKGROUND,
    };

    /// For calls on a table that was just created: its backups become available after minutes.
    pub(crate) const RESTORE: Self = Self {
        patience: Duration::from_secs(600),
    };

    /// The same for a call that creates or deletes an alarm.
    pub(crate) fn for_alarm(self) -> Self {
        Self {
            patience: self.patience.max(FOR_ALARM),
        }
    }

    /// A call that changes nothing.
    pub(crate) async fn read<T, F>(self, call: impl Fn() -> F) -> Result<T, StoreError>
    where
        F: Future<Output = Result<T, Failed>> + Send,
    {
        let failed = match self.attempts(|_| call()).await {
            Ok(value) => return Ok(value),
            Err((failed, _)) => failed,
        };
        Err(match failed.outcome {
            Outcome::Refused => internal(&failed),
            _ => unavailable(&failed),
        })
    }

    /// A call that changes something, and that finds its own traces when it is repeated: a conditional write that compares its
    /// token, a transaction with a client token, a send with a deduplication id, a deletion.
    pub(crate) async fn write<T, F>(self, call: impl Fn() -> F) -> Result<T, StoreError>
    where
        F: Future<Output = Result<T, Failed>> + Send,
    {
        self.write_knowing(|_| call()).await
    }

    /// The same for a call that wants to know whether an earlier try of it may have arrived.
    pub(crate) async fn write_knowing<T, F>(self, call: impl Fn(bool) -> F) -> Result<T, StoreError>
    where
        F: Future<Output = Result<T, Failed>> + Send,
    {
        match self.attempts(call).await {
            Ok(value) => Ok(value),
            Err((failed, true)) => Err(StoreError::Unknown {
                reason: failed.to_string(),
            }),
            Err((failed, false)) => Err(match failed.outcome {
                Outcome::Refused => internal(&failed),
                _ => unavailable(&failed),
            }),
        }
    }

    /// Tries until it succeeds, is refused or the time is over; then the last failure, and whether any try may have arrived.
    async fn attempts<T, F>(self, call: impl Fn(bool) -> F) -> Result<T, (Failed, bool)>
    where
        F: Future<Output = Result<T, Failed>> + Send,
    {
        let (mut pause, mut spent, mut uncertain) = (FIRST_PAUSE, Duration::ZERO, false);
        loop {
            let (result, took) = crate::pace::timed(call(uncertain)).await;
            let failed = match result {
                Ok(value) => return Ok(value),
                Err(failed) => failed,
            };
            uncertain |= failed.outcome == Outcome::Unknown;
            spent += took;
            // The last try must have its whole time.
            let left = self.patience.saturating_sub(spent + TRY);
            if failed.outcome == Outcome::Refused || left < FIRST_PAUSE {
                return Err((failed, uncertain));
            }
            let rest = spread(pause, took).min(left);
            crate::pace::rest(rest).await;
            spent += rest;
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
    }
}

/// A pause between half and the whole of `span`, so that rivals do not meet again. Nothing here needs good randomness: the
/// nanoseconds that the try took will do.
fn spread(span: Duration, took: Duration) -> Duration {
    span / 2 + span * (took.subsec_nanos() % 512) / 1024
}

fn unavailable(failed: &Failed) -> StoreError {
    StoreError::Unavailable {
        reason: failed.to_string(),
    }
}

/// Our own fault, or our operator's: a table that is not there, an action that the function's role may not do.
fn internal(failed: &Failed) -> StoreError {
    StoreError::Internal {
        reason: failed.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_an_answer_means() {
        assert_eq!(of_answer(Some("ThrottlingException"), 400), Outcome::Throttled);
        assert_eq!(
            of_answer(Some("TransactionConflictException"), 400),
            Outcome::Conflict
        );
        assert_eq!(of_answer(Some("AccessDeniedException"), 400), Outcome::Refused);
        assert_eq!(of_answer(Some("InternalServerError"), 500), Outcome::Unknown);
        assert_eq!(
            of_answer(Some("TransactionInProgressException"), 400),
            Outcome::Unknown
        );
        assert_eq!(
            of_answer(Some("IdempotentParameterMismatchException"), 400),
            Outcome::Refused
        );
        assert_eq!(of_answer(None, 503), Outcome::Unknown);
        assert_eq!(of_answer(None, 408), Outcome::Unknown);
        assert_eq!(of_answer(None, 404), Outcome::Refused);
        assert_eq!(of_answer(None, 429), Outcome::Throttled);
    }
}
