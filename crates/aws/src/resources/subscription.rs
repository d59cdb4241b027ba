//! Manages the SNS subscriptions of queues, and their filter policies.

use std::collections::HashSet;

use aws_sdk_sns::types::Subscription;
use serde_json::{Map, Value, json};
use storybus_core::domain::filter::{Filter, TypePattern};
use storybus_core::ports::StoreError;
use storybus_protocol::id::{ConnectionId, WorkspaceId};

use super::ResourceError;
use super::topic::gone_is_done;
use crate::Aws;
use crate::call::Failed;
use crate::sns_attributes::escape;

/// The filter policy that removes an existing subscription's filter. For a new subscription, the
/// attribute is omitted instead.
const NO_FILTER: &str = "{}";

/// Converts a consumer's filter to an SNS filter policy on message attributes. `{}` matches every
/// message.
///
/// As in the core's [`Filter::matches`], every key must match, and one entry of a key's list is
/// enough. A list that matches everything is left out, because SNS requires a message to have every
/// attribute that the policy names.
/// <https://docs.aws.amazon.com/sns/latest/dg/sns-subscription-filter-policies.html>
fn policy_of(filter: &Filter) -> String {
    let Filter {
        message_types,
        topic_prefixes,
        sources,
    } = filter;
    let mut policy = Map::new();
    if !message_types.contains(&TypePattern::Any) {
        let types = message_types.iter().map(|pattern| match pattern {
            TypePattern::Family(prefix) => json!({"prefix": prefix}),
            other => json!(other.to_string()),
        });
        put(&mut policy, "message_type", types);
    }
    if topic_prefixes.iter().all(|prefix| !prefix.is_empty()) {
        let prefixes = topic_prefixes
            .iter()
            .map(|prefix| json!({"prefix": escape(prefix)}));
        put(&mut policy, "topic", prefixes);
    }
    put(
        &mut policy,
        "system_id",
        sources.iter().map(|source| json!(escape(source))),
    );
    Value::Object(policy).to_string()
}

fn put(policy: &mut Map<String, Value>, key: &str, values: impl Iterator<Item = Value>) {
    let values: Vec<Value> = values.collect();
    if !values.is_empty() {
        policy.insert(key.to_owned(), Value::Array(values));
    }
}

/// Subscribes a consumer's queue with this filter, or updates the existing subscription.
pub(super) async fn of_consumer(
    aws: &Aws,
    workspace: &WorkspaceId,
    consumer: &ConnectionId,
    filter: &Filter,
) -> Result<(), ResourceError> {
    let config = &aws.config;
    let attributes = [
        ("RawMessageDelivery", "true".to_owned()),
        (
            "RedrivePolicy",
            redrive(&config.queue_arn(&config.undelivered_name(consumer))),
        ),
        // `FilterPolicyScope` is not set, because it defaults to the message attributes.
        ("FilterPolicy", policy_of(filter)),
    ];
    let queue = config.queue_arn(&config.queue_name(consumer));
    subscribe(aws, workspace, &queue, &attributes).await
}

/// Subscribes the archive's queue, without a filter.
pub(super) async fn of_archive(aws: &Aws, workspace: &WorkspaceId) -> Result<(), ResourceError> {
    let config = &aws.config;
    let attributes = [
        ("RawMessageDelivery", "true".to_owned()),
        (
            "RedrivePolicy",
            redrive(&config.queue_arn(&config.archive_undelivered_name())),
        ),
    ];
    let queue = config.queue_arn(&config.archive_queue_name());
    subscribe(aws, workspace, &queue, &attributes).await
}

fn redrive(target: &str) -> String {
    json!({"deadLetterTargetArn": target}).to_string()
}

enum Made {
    Done,
    /// The subscription already exists with other attributes.
    Exists,
    TooMany,
    /// The topic or the subscription does not exist.
    NoTopic,
}

/// Subscribes a queue, or sets the attributes of its existing subscription.
///
/// A queue has at most one subscription to a topic. A repeated `Subscribe` returns the existing one
/// if the attributes are equal, and fails otherwise.
/// <https://docs.aws.amazon.com/sns/latest/api/API_Subscribe.html>
async fn subscribe(
    aws: &Aws,
    workspace: &WorkspaceId,
    queue: &str,
    attributes: &[(&str, String)],
) -> Result<(), ResourceError> {
    // Look for the subscription first. Some implementations of SNS answer a repeated `Subscribe`
    // with success even if the attributes differ, and keep the old ones.
    if let Some(subscription) = find(aws, workspace, queue).await? {
        return set(aws, &subscription, attributes).await;
    }
    let topic = aws.config.topic_arn(workspace);
    let made = aws
        .caller
        .write(|| async {
            let mut subscribe = aws
                .sns
                .subscribe()
                .topic_arn(&topic)
                .protocol("sqs")
                .endpoint(queue);
            for (name, value) in attributes.iter().filter(|(_, value)| value != NO_FILTER) {
                subscribe = subscribe.attributes(*name, value);
            }
            match subscribe.send().await {
                Ok(_) => Ok(Made::Done),
                Err(error) => outcome(Failed::from(error)),
            }
        })
        .await?;
    match made {
        Made::Done => Ok(()),
        Made::TooMany => Err(ResourceError::TooMany),
        Made::NoTopic => Err(ResourceError::Store(StoreError::Unavailable {
            reason: format!("the topic {topic} is not there; the sweeper makes it anew"),
        })),
        Made::Exists => match find(aws, workspace, queue).await? {
            Some(subscription) => set(aws, &subscription, attributes).await,
            // The list of subscriptions is eventually consistent, so the caller must retry.
            None => Err(ResourceError::Store(StoreError::Unavailable {
                reason: "a subscription is there and not listed yet".to_owned(),
            })),
        },
    }
}

fn outcome(failed: Failed) -> Result<Made, Failed> {
    match failed.code.as_deref() {
        Some("SubscriptionLimitExceeded" | "FilterPolicyLimitExceeded") => Ok(Made::TooMany),
        _ if failed.says_it_exists() => Ok(Made::Exists),
        _ if failed.is_absent() => Ok(Made::NoTopic),
        _ => Err(failed),
    }
}

async fn set(aws: &Aws, subscription: &str, attributes: &[(&str, String)]) -> Result<(), ResourceError> {
    for (name, value) in attributes {
        let made = aws
            .caller
            .write(|| async {
                let set = aws
                    .sns
                    .set_subscription_attributes()
                    .subscription_arn(subscription);
                match set.attribute_name(*name).attribute_value(value).send().await {
                    Ok(_) => Ok(Made::Done),
                    Err(error) => outcome(Failed::from(error)),
                }
            })
            .await?;
        match made {
            Made::Done | Made::Exists => {}
            Made::TooMany => return Err(ResourceError::TooMany),
            Made::NoTopic => {
                return Err(ResourceError::Store(StoreError::Unavailable {
                    reason: format!("the subscription {subscription} has just gone"),
                }));
            }
        }
    }
    Ok(())
}

/// The ARN of a queue's subscription to the workspace's topic, if there is one.
pub(super) async fn find(
    aws: &Aws,
    workspace: &WorkspaceId,
    queue: &str,
) -> Result<Option<String>, StoreError> {
    let mut found = None;
    each(aws, workspace, |subscription| {
        if subscription.endpoint() == Some(queue) {
            let arn = subscription
                .subscription_arn()
                .filter(|arn| arn.starts_with("arn:"));
            found = arn.map(str::to_owned);
        }
        found.is_none()
    })
    .await?;
    Ok(found)
}

/// The ARNs of the queues that are subscribed to a topic. `None` if the topic does not exist.
pub(super) async fn subscribed(
    aws: &Aws,
    workspace: &WorkspaceId,
) -> Result<Option<HashSet<String>>, StoreError> {
    let mut queues = HashSet::new();
    let there = each(aws, workspace, |subscription| {
        queues.extend(subscription.endpoint().map(str::to_owned));
        true
    })
    .await?;
    Ok(there.then_some(queues))
}

/// Calls `goes_on` for each subscription of a topic until it returns `false`. Returns whether the
/// topic exists.
async fn each(
    aws: &Aws,
    workspace: &WorkspaceId,
    mut goes_on: impl FnMut(&Subscription) -> bool + Send,
) -> Result<bool, StoreError> {
    let topic = aws.config.topic_arn(workspace);
    let mut next: Option<String> = None;
    loop {
        let page = aws
            .caller
            .read(|| async {
                let list = aws.sns.list_subscriptions_by_topic().topic_arn(&topic);
                match list.set_next_token(next.clone()).send().await {
                    Ok(page) => Ok(Some(page)),
                    Err(error) => {
                        let failed = Failed::from(error);
                        gone_is_done(failed).map(|()| None)
                    }
                }
            })
            .await?;
        let Some(page) = page else {
            return Ok(false);
        };
        if !page.subscriptions().iter().all(&mut goes_on) {
            return Ok(true);
        }
        match page.next_token().filter(|token| !token.is_empty()) {
            Some(token) => next = Some(token.to_owned()),
            None => return Ok(true),
        }
    }
}

/// Unsubscribes a consumer's queue. It succeeds if there is no subscription.
pub(super) async fn remove(
    aws: &Aws,
    workspace: &WorkspaceId,
    consumer: &ConnectionId,
) -> Result<(), StoreError> {
    let queue = aws.config.queue_arn(&aws.config.queue_name(consumer));
    let Some(subscription) = find(aws, workspace, &queue).await? else {
        return Ok(());
    };
    aws.caller
        .write(|| async {
            let unsubscribe = aws.sns.unsubscribe().subscription_arn(&subscription);
            match unsubscribe.send().await {
                Ok(_) => Ok(()),
                Err(error) => gone_is_done(Failed::from(error)),
            }
        })
        .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_become_policies() {
        let filter = |types: &[&str], prefixes: &[&str], sources: &[&str]| Filter {
            message_types: types.iter().map(|t| t.parse().unwrap()).collect(),
            topic_prefixes: prefixes.iter().map(|&p| p.to_owned()).collect(),
            sources: sources.iter().map(|&s| s.to_owned()).collect(),
        };
        for (filter, policy) in [
            (filter(&[], &[], &[]), r#"{}"#),
            (filter(&["*"], &[], &[]), r#"{}"#),
            (filter(&["a.b", "*"], &[""], &["s"]), r#"{"system_id":["s"]}"#),
            (
                filter(&["a.b", "c.*"], &["x/"], &[]),
                r#"{"message_type":["a.b",{"prefix":"c."}],"topic":[{"prefix":"x/"}]}"#,
            ),
        ] {
            assert_eq!(policy_of(&filter), policy);
        }
    }
}
