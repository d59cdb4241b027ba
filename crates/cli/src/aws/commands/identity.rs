//! Logs an operator in with the caller's AWS credentials.

use std::sync::Arc;

use async_trait::async_trait;
use aws_config::SdkConfig;
use storybus_client::Signer;
use storybus_server::ports::SystemClock;
use tokio::sync::OnceCell;

use super::credentials::with_cached_credentials;
use super::requests::Caller;
use crate::exit::Failure;

/// Signs with the credentials that every AWS tool would use.
pub(crate) fn signer() -> Result<Arc<dyn Signer>, Failure> {
    Ok(Arc::new(AwsIdentity::default()))
}

#[derive(Default)]
struct AwsIdentity(OnceCell<SdkConfig>);

#[async_trait]
impl Signer for AwsIdentity {
    async fn sign(&self, request: &mut http::Request<String>) -> Result<(), String> {
        let load = || async {
            with_cached_credentials(aws_config::defaults(storybus_aws::sdk_behavior()).load().await)
        };
        let shared = self.0.get_or_init(load).await;
        let of_url = request.uri().host().and_then(region_of).map(str::to_owned);
        let region = of_url
            .or_else(|| shared.region().map(ToString::to_string))
            .ok_or("in which region is the bus? Set AWS_REGION, or use an AWS profile that has one")?;
        let caller = Caller {
            shared,
            region: &region,
            clock: &SystemClock::new(),
        };
        let signed = caller.sign("execute-api", request).await;
        signed.map_err(|error| format!("log in to AWS first, or set AWS_PROFILE: {error:#}"))
    }
}

/// The region in the API's own host name. A custom domain names none.
fn region_of(host: &str) -> Option<&str> {
    let (region, suffix) = host.split_once(".execute-api.")?.1.split_once('.')?;
    (suffix == storybus_aws::AwsPartition::from_region(region).dns_suffix).then_some(region)
}

#[cfg(test)]
mod tests {
    use super::region_of;

    #[test]
    fn only_the_own_host_of_an_api_names_its_region() {
        assert_eq!(
            region_of("a1.execute-api.eu-west-2.amazonaws.com"),
            Some("eu-west-2")
        );
        assert_eq!(region_of("a1.execute-api.localhost"), None);
        assert_eq!(
            region_of("a1.execute-api.eusc-de-east-1.amazonaws.eu"),
            Some("eusc-de-east-1")
        );
        assert_eq!(region_of("bus.example.org"), None);
    }
}
