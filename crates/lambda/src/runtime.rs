//! Runs a Lambda function: reads its settings, creates the AWS clients, and handles one event at a
//! time.

use std::process::ExitCode;
use std::sync::Arc;

use aws_config::environment::EnvironmentVariableCredentialsProvider;
use aws_config::{Region, SdkConfig};
use aws_credential_types::provider::SharedCredentialsProvider;
use aws_smithy_http_client::tls::{Provider, rustls_provider::CryptoMode};
use futures::future::LocalBoxFuture;
use lambda_runtime::{Error, LambdaEvent, Runtime, service_fn};
use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};
use storybus_aws::{Aws, MessageService};
use storybus_core::ports::{Clock, Random};
use tracing::level_filters::LevelFilter;

use crate::aws_http::AwsHttp;
use crate::invocation::Invocation;
use crate::logs::{self, Lines};
use crate::metrics::Meter;
use crate::ports::{OsRandom, WallClock};
use crate::settings::Settings;

/// The settings and shared resources from which a function builds its ports.
pub struct Deployment {
    /// The settings from the function's environment variables.
    pub settings: Settings,
    /// The AWS SDK clients.
    pub aws: Aws,
    /// The source of the current time.
    pub clock: Arc<dyn Clock>,
    /// The source of random bytes.
    pub random: Arc<dyn Random>,
    /// Collects the metrics of each invocation.
    pub meter: Arc<Meter>,
}

/// Handles the events of a Lambda function.
pub trait Handler {
    /// The response, which is returned to Lambda as JSON.
    type Answer: Serialize;

    /// Handles one event. An error fails the invocation; whether it is retried depends on what
    /// invoked the function.
    fn handle(
        &self,
        event: &RawValue,
        invocation: &Invocation,
    ) -> impl Future<Output = Result<Self::Answer, Error>> + Send;
}

/// A type-erased [`Handler`], so that the runtime's loop is compiled once and not for each handler.
trait AnyHandler {
    fn answer<'a>(
        &'a self,
        event: &'a RawValue,
        invocation: &'a Invocation,
    ) -> LocalBoxFuture<'a, Result<Box<RawValue>, Error>>;
}

impl<H: Handler> AnyHandler for H {
    fn answer<'a>(
        &'a self,
        event: &'a RawValue,
        invocation: &'a Invocation,
    ) -> LocalBoxFuture<'a, Result<Box<RawValue>, Error>> {
        Box::pin(async move { Ok(to_raw_value(&self.handle(event, invocation).await?)?) })
    }
}

type Wire<'a> = Box<dyn FnOnce(&Deployment) -> Box<dyn AnyHandler> + 'a>;

/// The function's name without the prefix of its deployment, such as `admin`.
///
/// It is taken from `AWS_LAMBDA_FUNCTION_NAME` and not from a variable of our own. CloudFormation
/// updates variables and code in separate steps, so new code may briefly run with the old
/// variables.
#[must_use]
pub fn own_name() -> String {
    let variable = |name| std::env::var(name).unwrap_or_default();
    let (name, prefix) = (variable("AWS_LAMBDA_FUNCTION_NAME"), variable("STORYBUS_PREFIX"));
    name.strip_prefix(&format!("{prefix}-"))
        .unwrap_or(&name)
        .to_owned()
}

/// Logs that the program has no function of this name.
pub fn unknown_function(function: &str) -> ExitCode {
    logs::start(LevelFilter::INFO, logs::stdout());
    let error = "this program has no such function; name it as template.yaml does";
    tracing::error!(function, error, "the function cannot start");
    ExitCode::FAILURE
}

/// Runs a function until Lambda shuts it down. `wire` builds its handler. One thread is enough,
/// because an execution environment handles one invocation at a time.
pub fn run<H: Handler + 'static>(function: &'static str, wire: impl FnOnce(&Deployment) -> H) -> ExitCode {
    run_any(function, Box::new(|deployment| Box::new(wire(deployment))))
}

fn run_any(function: &'static str, wire: Wire<'_>) -> ExitCode {
    let lines = logs::stdout();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let ended = match (Settings::from_env(), runtime) {
        (Ok(settings), Ok(runtime)) => {
            logs::start(settings.log, Arc::clone(&lines));
            runtime.block_on(serve(function, settings, lines, wire))
        }
        (Err(error), _) => {
            logs::start(LevelFilter::INFO, lines);
            Err(error.into())
        }
        (_, Err(error)) => {
            logs::start(LevelFilter::INFO, lines);
            Err(error.into())
        }
    };
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!(function, %error, "the function cannot start");
            ExitCode::FAILURE
        }
    }
}

async fn serve(
    function: &'static str,
    settings: Settings,
    lines: Lines,
    wire: Wire<'_>,
) -> Result<(), Error> {
    let http = AwsHttp::new()?;
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let is_on = |name| variable(name).is_some_and(|value| value.eq_ignore_ascii_case("true"));
    // Lambda provides credentials only in environment variables. The SDK's default chain of
    // profiles and other sources would slow every cold start.
    let credentials = SharedCredentialsProvider::new(EnvironmentVariableCredentialsProvider::new());
    let mut shared = SdkConfig::builder()
        .behavior_version(storybus_aws::sdk_behavior())
        .region(Region::new(settings.config.region.clone()))
        .credentials_provider(credentials)
        .use_fips(is_on("AWS_USE_FIPS_ENDPOINT"))
        .use_dual_stack(is_on("AWS_USE_DUALSTACK_ENDPOINT"))
        .http_client(http.clone());
    shared.set_endpoint_url(variable("AWS_ENDPOINT_URL"));
    let shared = shared.build();
    let version = variable("AWS_LAMBDA_FUNCTION_VERSION").unwrap_or_default();
    let deployment = Deployment {
        aws: Aws::new(&shared, settings.config.clone())
            .with_kms_key(variable("STORYBUS_KMS_KEY"))
            .with_cache_time(settings.grants_cached),
        clock: Arc::new(WallClock::default()),
        random: Arc::new(OsRandom),
        meter: Meter::of_version(settings.config.prefix.clone(), function, version, lines),
        settings,
    };
    if let Some(service) = message_service(function)
        && let Some(endpoint) = deployment.aws.endpoint(service).await
        && let Ok(endpoint) = endpoint.parse()
    {
        http.connect_ahead_to(endpoint);
    }
    let handler = wire(&deployment);
    let handler = &*handler;
    let service = service_fn(async |event: LambdaEvent<Box<RawValue>>| {
        let invocation = Invocation::from(&event.context);
        let answer = handler.answer(&event.payload, &invocation).await;
        http.stop_connecting().await;
        answer
    });
    Runtime::new(service).run().await
}

/// The service that this function calls after DynamoDB. `AwsHttp` opens the connection to it ahead
/// of time.
fn message_service(function: &str) -> Option<MessageService> {
    match function {
        "publish" => Some(MessageService::Sns),
        "pull" => Some(MessageService::Sqs),
        _ => None,
    }
}

/// An HTTP client for requests outside the SDK: to CloudFormation's response URL, and to the
/// identity provider.
pub(crate) fn connector() -> aws_smithy_http_client::Connector {
    aws_smithy_http_client::Connector::builder()
        .tls_provider(Provider::Rustls(CryptoMode::AwsLc))
        .build()
}
