"""Delays changes of filter policies on request, as SNS may for 15 minutes.

The topic attribute `EmulatorFilterChangesBehind`, which AWS does not have, makes each subscription
apply the policy that it had that many changes ago. Before its first policy, a subscription matches
nothing. A change that is 15 minutes old always applies.
https://docs.aws.amazon.com/sns/latest/dg/message-filtering-apply.html
"""

import time
from typing import Any

from .patching import Function, Json, service, wrap

BEHIND = "EmulatorFilterChangesBehind"
LONGEST_DELAY = 15 * 60
# The key under which a subscription keeps its former policies, each with the time of its end.
FORMER = "storybus_former_policies"

sns = service("sns")


def policy_of(subscription: Json) -> str:
    return subscription["attributes"].get("FilterPolicy") or "{}"


def subscribe(inner: Function, parameters: Json) -> Any:
    response = inner(parameters)
    topic = sns._topic_by_arn_any_scope(sns._p(parameters, "TopicArn")) or {}
    for subscription in topic.get("subscriptions", []):
        # The archive's subscription has no filter that could be late.
        is_archive = subscription["endpoint"].endswith("-archive.fifo")
        subscription.setdefault(FORMER, [] if is_archive else [(time.time(), None)])
    return response


def set_attribute(inner: Function, parameters: Json) -> Any:
    arn = sns._p(parameters, "SubscriptionArn")
    subscription = sns._find_subscription(arn.rpartition(":")[0], arn)
    before = subscription and policy_of(subscription)
    response = inner(parameters)
    if subscription and policy_of(subscription) != before:
        subscription.setdefault(FORMER, []).append((time.time(), before))
    return response


def matches(inner: Function, subscription: Json, *message: Any) -> Any:
    topic = sns._topic_by_arn_any_scope(subscription["topic_arn"]) or {}
    behind = int(topic.get("attributes", {}).get(BEHIND, 0))
    recent = [it for end, it in subscription.get(FORMER, []) if time.time() < end + LONGEST_DELAY]
    if not (behind and recent):
        return inner(subscription, *message)
    policy = recent[-behind:][0]
    return policy is not None and inner({"attributes": {"FilterPolicy": policy}}, *message)


def install() -> None:
    wrap(sns, "_subscribe", subscribe)
    wrap(sns, "_set_subscription_attributes", set_attribute)
    wrap(sns, "_matches_filter_policy", matches)
