//! A deployed bus, found by the outputs of its stack.

use std::time::Duration;

use aws_config::{Region, SdkConfig};
use storybus_aws::{ARCHIVE_SETTLE, Aws, Config};

use super::credentials::with_cached_credentials;
use super::requests::{self, Caller, Description};
use crate::aws::StackArgs;
use crate::exit::Failure;
use crate::output::quoted;
use storybus_server::ports::SystemClock;

/// A deployed bus.
pub(super) struct Stack {
    pub(super) aws: Aws,
    pub(super) base_url: String,
    pub(super) account: Account,
    pub(super) description: Description,
    /// What names the stack in a printed command: its name, and `--region` if that was given.
    pub(super) arguments: String,
}

impl Stack {
    /// The value of a parameter, unless it is empty.
    pub(super) fn parameter(&self, name: &str) -> Option<&str> {
        self.description.parameters.get(name).map(String::as_str)
    }

    /// Call it before a command writes to the stack's tables, keys or queues itself: it would do so by the
    /// rules of its own release, and could drop what a later one has stored.
    pub(super) fn refuse_if_newer(&self) -> Result<(), Failure> {
        let own = env!("CARGO_PKG_VERSION");
        match self.description.outputs.get("ReleaseVersion") {
            Some(deployed) if minor_release(deployed) > minor_release(own) => {
                Err(Failure::unusable(format!(
                    "the stack runs storybus {deployed}, and this program is of the older release {own}, so it has changed nothing\n  \
                 to do: install storybus {deployed} or later, and run the command again"
                )))
            }
            _ => Ok(()),
        }
    }

    /// Whether its functions know the hold after a restore.
    pub(super) fn can_hold(&self) -> bool {
        let deployed = self.description.outputs.get("ReleaseVersion");
        deployed.is_some_and(|deployed| minor_release(deployed) >= vec![0, 15])
    }

    /// The name of one of its functions.
    pub(super) fn function(&self, name: &str) -> String {
        format!("{}-{name}", self.aws.config().prefix)
    }
}

/// The first two numbers of a version. Patch releases store the same data.
fn minor_release(version: &str) -> Vec<u64> {
    let numbers = version.split('.').take(2);
    numbers.map_while(|number| number.parse().ok()).collect()
}

/// The caller's AWS settings, with a region.
pub(super) struct Account {
    shared: SdkConfig,
    pub(super) region: String,
    clock: SystemClock,
}

impl Account {
    pub(super) async fn load(args: &StackArgs) -> Result<Self, Failure> {
        let mut loader = aws_config::defaults(storybus_aws::sdk_behavior());
        if let Some(region) = &args.region {
            loader = loader.region(Region::new(region.clone()));
        }
        let shared = with_cached_credentials(loader.load().await);
        let Some(region) = shared.region().map(ToString::to_string) else {
            return Err(Failure::unusable(
                "which region? Give --region, AWS_REGION or an AWS profile that has one",
            ));
        };
        Ok(Self {
            shared,
            region,
            clock: SystemClock::new(),
        })
    }

    pub(super) fn caller(&self) -> Caller<'_> {
        Caller {
            shared: &self.shared,
            region: &self.region,
            clock: &self.clock,
        }
    }
}

/// Asks CloudFormation.
pub(super) async fn find(args: &StackArgs) -> Result<Stack, Failure> {
    let account = Account::load(args).await?;
    let stack = requests::describe_stack(&account.caller(), &args.stack).await;
    let stack = stack.map_err(|error| {
        Failure::unusable(format!(
            "cannot read the stack {} in {}: {error:#}\n  to do: check its name, --region and your AWS credentials",
            args.stack, account.region
        ))
    })?;
    let output = |key: &str| {
        stack.outputs.get(key).cloned().ok_or_else(|| {
            Failure::unusable(format!(
                "the stack {} has no output {key}: it is not a bus of this version, or its deployment has not ended well",
                args.stack
            ))
        })
    };
    let days = output("ArchiveDays")?.parse().unwrap_or(30);
    let place = Place::of(&stack.stack_id).ok_or_else(|| {
        Failure::unusable(format!("the stack {} has an id that cannot be read", args.stack))
    })?;
    let config = Config {
        prefix: stack.parameters.get("Prefix").unwrap_or(&args.stack).clone(),
        queue_endpoint: queue_endpoint(&account.shared, &place),
        partition: place.partition,
        region: place.region,
        account: place.account,
        table: output("Table")?,
        archive_table: output("ArchiveTable")?,
        archive_retention: Duration::from_secs(24 * 3600 * days),
        archive_settle: ARCHIVE_SETTLE,
        signing_keys: output("SigningKeys")?,
        alarm_topic: None,
    };
    Ok(Stack {
        base_url: output("BaseUrl")?,
        aws: Aws::for_command(&account.shared, config)
            .with_kms_key(stack.parameters.get("KmsKeyArn").cloned()),
        account,
        description: stack,
        arguments: match &args.region {
            Some(region) => format!("{} --region {}", quoted(&args.stack), quoted(region)),
            None => quoted(&args.stack),
        },
    })
}

fn queue_endpoint(shared: &SdkConfig, place: &Place) -> String {
    match shared.endpoint_url() {
        Some(endpoint) => endpoint.trim_end_matches('/').to_owned(),
        None => storybus_aws::service_endpoint("sqs", &place.region),
    }
}

/// What an ARN says of where a thing lies.
#[derive(Debug, PartialEq, Eq)]
struct Place {
    partition: String,
    region: String,
    account: String,
}

impl Place {
    fn of(arn: &str) -> Option<Self> {
        let mut parts = arn.split(':');
        let (Some("arn"), partition, _, region, account) = (
            parts.next(),
            parts.next()?,
            parts.next()?,
            parts.next()?,
            parts.next()?,
        ) else {
            return None;
        };
        Some(Self {
            partition: partition.to_owned(),
            region: region.to_owned(),
            account: account.to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_compare_by_their_first_two_numbers() {
        assert!(minor_release("0.10.0") > minor_release("0.9.3"));
        assert!(minor_release("1.0.0-rc.1") > minor_release("0.10.0"));
        assert_eq!(minor_release("0.7.2"), minor_release("0.7.0"));
    }

    #[test]
    fn an_arn_says_where_a_thing_lies() {
        let place = Place::of("arn:aws-cn:cloudformation:cn-north-1:111122223333:stack/bus/0199");
        let place = place.unwrap_or_else(|| unreachable!());
        assert_eq!(
            (&*place.partition, &*place.region, &*place.account),
            ("aws-cn", "cn-north-1", "111122223333")
        );
        assert_eq!(Place::of(""), None);
        assert_eq!(Place::of("bus"), None);
    }
}
