//! What the errors of AWS mean for a call, and what the log then says.

use storybus_core::ports::{AuditLog as _, StoreError};
use storybus_testaws::Fault;

use crate::wire::Wire;

/// From the SDK's models of DynamoDB, SNS, SQS and CloudWatch, and from its own list of transient errors.
const TEMPORARY: [&str; 14] = [
    "ProvisionedThroughputExceededException",
    "RequestLimitExceeded",
    "ThrottlingException",
    "Throttled",
    "KMSThrottling",
    "ConcurrentAccess",
    "StaleTag",
    "RequestThrottled",
    "KmsThrottled",
    "KMS.ThrottlingException",
    "OverLimit",
    "ConcurrentModificationException",
    "RequestTimeout",
    "RequestTimeoutException",
];
const FINAL: [&str; 4] = [
    "KMS.AccessDeniedException",
    "KMS.DisabledException",
    "TopicLimitExceeded",
    "LimitExceeded",
];

#[tokio::test]
async fn only_a_temporary_error_is_retried() {
    let wire = Wire::new().await;
    for code in TEMPORARY.into_iter().chain(FINAL) {
        wire.proxy.script([Fault::Answered(400, code)]);
        let listed = wire.aws.audit().list(None, 1).await;
        assert_eq!(listed.is_ok(), TEMPORARY.contains(&code), "{code}: {listed:?}");
    }
}

#[tokio::test]
async fn an_unreadable_error_has_its_status_and_its_call() {
    let wire = Wire::new().await;
    // The quotation mark breaks the answer's JSON.
    wire.proxy.script([Fault::Answered(403, "\"")]);
    let listed = wire.aws.audit().list(None, 1).await;
    assert!(
        matches!(&listed, Err(StoreError::Internal { reason }) if reason.contains("Query got status 403")),
        "{listed:?}"
    );
}
