//! What goes over the wire: how many requests a publish takes, and what is sure when one of them is lost, late, refused or throttled.

mod attributes;
mod bookkeeping;
mod error_codes;
mod faults;
mod foreign;
mod forged;
mod giving_up;
mod gone;
mod jobs;
mod proxied;
mod rates;
mod receiving;
mod refused_calls;
mod repeated;
mod requests;
mod rivals;
mod signing_keys;
mod taking;
mod topic;

use crate::engine;
use storybus_aws::Aws;

use storybus_testaws::Proxy;

/// A fresh deployment, reached through a proxy of its own and past it.
pub(crate) struct Wire {
    /// Through the proxy.
    pub(crate) aws: Aws,
    /// Past it.
    pub(crate) direct: Aws,
    pub(crate) proxy: Proxy,
}

impl Wire {
    pub(crate) async fn new() -> Self {
        let direct = engine::deployment().await;
        let proxy = Proxy::start(engine::address());
        let aws = Aws::new(&engine::shared_at(proxy.address()), direct.config().clone());
        Self { aws, direct, proxy }
    }

    /// Makes a workspace's topic.
    pub(crate) async fn topic(&self, workspace: &str) {
        let name = self.direct.config().topic_name(&workspace.parse().unwrap());
        aws_sdk_sns::Client::new(&engine::shared())
            .create_topic()
            .name(name)
            .attributes("FifoTopic", "true")
            .attributes("FifoThroughputScope", "MessageGroup")
            .send()
            .await
            .unwrap();
    }
}
