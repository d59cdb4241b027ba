//! The clients of one deployment.

use std::sync::Arc;
use std::time::Duration;

use aws_config::SdkConfig;
use aws_smithy_types::timeout::TimeoutConfig;

use crate::call::{
    Caller, command_time_limits, retries_off, sdk_behavior, time_limits, watch_only_downloads,
};
use crate::config::Config;

/// A deployment and the clients that reach it. Cheap to clone; a client connects when it is first used.
#[derive(Clone)]
pub struct Aws {
    pub(crate) config: Arc<Config>,
    pub(crate) dynamodb: aws_sdk_dynamodb::Client,
    pub(crate) sns: aws_sdk_sns::Client,
    pub(crate) sqs: aws_sdk_sqs::Client,
    pub(crate) caller: Caller,
    pub(crate) shared: SdkConfig,
    /// The ARN of the operator's KMS key.
    pub(crate) kms_key: Option<Arc<str>>,
    /// How long erasures and the retention of snapshots are cached.
    pub(crate) cache_time: Duration,
}

impl Aws {
    /// The clients, by settings that were loaded as every AWS tool loads them. Their own retries are turned off and their time is
    /// limited, whatever the settings say.
    #[must_use]
    pub fn new(shared: &SdkConfig, config: Config) -> Self {
        let shared = shared
            .to_builder()
            .stalled_stream_protection(watch_only_downloads());
        Self::with_time_limits(&shared.build(), config, time_limits())
    }

    /// The clients of a command, which may run far from the region and have slow credentials.
    #[must_use]
    pub fn for_command(shared: &SdkConfig, config: Config) -> Self {
        Self::for_slow_calls(shared, config).in_background()
    }

    /// The clients of a function, with a command's time for one call. They retry no longer than a function does.
    #[must_use]
    pub fn for_slow_calls(shared: &SdkConfig, config: Config) -> Self {
        Self::with_time_limits(shared, config, command_time_limits())
    }

    /// The same with the time limits of a command. AWS can take long for the first use of one of its own KMS keys.
    /// <https://docs.aws.amazon.com/secretsmanager/latest/apireference/API_CreateSecret.html>
    #[must_use]
    pub fn for_deployment(&self) -> Self {
        Self {
            kms_key: self.kms_key.clone(),
            cache_time: self.cache_time,
            ..Self::for_command(&self.shared, (*self.config).clone())
        }
    }

    fn with_time_limits(shared: &SdkConfig, config: Config, limits: TimeoutConfig) -> Self {
        let shared = shared
            .to_builder()
            .behavior_version(sdk_behavior())
            .retry_config(retries_off())
            .timeout_config(limits)
            .build();
        Self {
            config: Arc::new(config),
            dynamodb: aws_sdk_dynamodb::Client::new(&shared),
            sns: aws_sdk_sns::Client::new(&shared),
            sqs: aws_sdk_sqs::Client::new(&shared),
            caller: Caller::REQUEST,
            shared,
            kms_key: None,
            cache_time: Duration::ZERO,
        }
    }

    /// The same, with the ARN of a KMS key for the topics, queues and tables that it creates.
    #[must_use]
    pub fn with_kms_key(self, key: Option<String>) -> Self {
        Self {
            kms_key: key.map(Arc::from),
            ..self
        }
    }

    /// The same, with erasures and the retention of snapshots cached for so long.
    #[must_use]
    pub fn with_cache_time(self, cache_time: Duration) -> Self {
        Self { cache_time, ..self }
    }

    /// The same for work that no client waits for: throttled calls are repeated for up to a minute.
    pub(crate) fn in_background(&self) -> Self {
        Self {
            caller: Caller::BACKGROUND,
            ..self.clone()
        }
    }

    /// Its names.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// For the alarms of a consumer.
    pub(crate) fn cloudwatch(&self) -> aws_sdk_cloudwatch::Client {
        aws_sdk_cloudwatch::Client::new(&self.shared)
    }

    /// For the keys that sign tokens, and the tags of the stack.
    pub(crate) fn secrets(&self) -> aws_sdk_secretsmanager::Client {
        aws_sdk_secretsmanager::Client::new(&self.shared)
    }
}
