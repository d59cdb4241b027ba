//! What an account would refuse, or what would stop a bus that it has accepted.

use http::Method;
use serde_json::{Value, json};

use super::key_policy::{KeyAccess, key_access};
use super::requests::{self, CODE_DEPLOY, DYNAMODB, KMS, LAMBDA, is_code};
use super::stack::{self, Account, Stack};
use super::{parameters, say, traffic};
use crate::aws::DeployPreflightArgs;
use crate::exit::Failure;

/// Each waiting consumer takes one of the functions that an account may run at the same time. New
/// accounts have 10 instead of 1,000.
const FEW_FUNCTIONS: u64 = 100;
/// What Lambda keeps unreserved. <https://docs.aws.amazon.com/lambda/latest/dg/configuration-concurrency.html>
const UNRESERVED: u64 = 100;
/// The code of one deployment, with room to spare.
const CODE_BYTES: u64 = 300_000_000;
/// A queue's name has at most 80 characters.
const LONGEST_PREFIX: usize = 40;
const RESERVING: [(&str, &str); 3] = [
    ("PublishConcurrency", "publish"),
    ("PullConcurrency", "pull"),
    ("PushConcurrency", "push"),
];

const WOULD_FAIL: &str = "the deployment would fail: correct what is marked `fails`";

/// The result of one check.
enum Finding {
    Ok(String),
    Warning(String),
    Fails(String),
}

/// A deployment that is planned.
struct Plan<'a> {
    args: &'a DeployPreflightArgs,
    account: Account,
    /// The parameters of the stack, if it exists.
    deployed: Option<std::collections::HashMap<String, String>>,
}

pub(super) async fn run(args: &DeployPreflightArgs) -> Result<(), Failure> {
    let account = Account::load(&args.stack).await?;
    let found = match requests::describe_stack(&account.caller(), &args.stack.stack).await {
        // A refused first change set leaves this status. Such a stack has no resources, and SAM creates it anew.
        Ok(stack) if stack.status == "REVIEW_IN_PROGRESS" => None,
        Ok(stack) => Some(stack),
        Err(error) if is_code(&error, "ValidationError") => None,
        Err(error) => return Err(Failure::unusable(format!("cannot ask CloudFormation: {error:#}"))),
    };
    if let Some(obstacle) = found.as_ref().and_then(|stack| obstacle(&stack.status)) {
        Finding::Fails(format!("the stack {} {obstacle}", args.stack.stack)).print()?;
        return Err(anyhow::anyhow!(WOULD_FAIL).into());
    }
    let plan = Plan {
        args,
        account,
        deployed: found.map(|stack| stack.parameters),
    };
    let mut failures = 0;
    for (subject, findings) in [
        ("the name", Ok(vec![plan.name()])),
        ("the parameters", Ok(plan.parameters())),
        ("whether a restore is in progress", plan.restore().await),
        ("Lambda's quotas", plan.quotas().await),
        ("the tables", plan.tables().await),
        ("CodeDeploy", plan.release().await),
        ("the KMS key", plan.key().await),
    ] {
        let unchecked = |error| vec![Finding::Warning(format!("cannot check {subject}: {error:#}"))];
        for finding in findings.unwrap_or_else(unchecked) {
            failures += usize::from(matches!(finding, Finding::Fails(_)));
            finding.print()?;
        }
    }
    match failures {
        0 => Ok(()),
        _ => Err(anyhow::anyhow!(WOULD_FAIL).into()),
    }
}

/// Why CloudFormation does not update a stack of this status, and what to do.
/// <https://docs.aws.amazon.com/AWSCloudFormation/latest/UserGuide/view-stack-events.html>
fn obstacle(status: &str) -> Option<String> {
    let remedy = match status {
        "ROLLBACK_COMPLETE" | "ROLLBACK_FAILED" | "DELETE_FAILED" => "Delete it with `sam delete`",
        "UPDATE_ROLLBACK_FAILED" => "Finish the rollback with `aws cloudformation continue-update-rollback`",
        busy if busy.ends_with("_IN_PROGRESS") => "Wait until that has ended",
        _ => return None,
    };
    Some(format!(
        "has the status {status}, and cannot be updated. {remedy}."
    ))
}

/// Warns about quotas and reservations that stop a deployed bus.
pub(super) async fn check_deployed(stack: &Stack) -> Result<(), Failure> {
    match limits(&stack.account).await {
        Ok(settings) => match concurrency(&settings) {
            Finding::Ok(_) => {}
            finding => finding.print()?,
        },
        Err(error) => say(&format!(
            "not checked: how many functions the account may run at the same time ({error:#})"
        ))?,
    }
    let caller = stack.account.caller();
    for (parameter, function) in RESERVING {
        let function = stack.function(function);
        let path = format!("/2019-09-30/functions/{function}/concurrency");
        match caller.rest(LAMBDA, Method::GET, &path, Value::Null).await {
            Ok(reserved) if reserved["ReservedConcurrentExecutions"] == 0 => say(&format!(
                "warning: {function} has a reserved concurrency of 0, so it never runs. Set {parameter}, or run \
                 `aws lambda delete-function-concurrency --function-name {function} --region {}`.",
                stack.account.region
            ))?,
            Ok(_) => {}
            Err(error) => return say(&format!("not checked: the reserved concurrency ({error:#})")),
        }
    }
    Ok(())
}

impl Finding {
    fn print(&self) -> Result<(), Failure> {
        match self {
            Self::Ok(text) => say(&format!("ok: {text}")),
            Self::Warning(text) => say(&format!("warning: {text}")),
            Self::Fails(text) => say(&format!("fails: {text}")),
        }
    }
}

/// <https://docs.aws.amazon.com/lambda/latest/api/API_GetAccountSettings.html>
async fn limits(account: &Account) -> anyhow::Result<Value> {
    let caller = account.caller();
    caller
        .rest(LAMBDA, Method::GET, "/2016-08-19/account-settings", Value::Null)
        .await
}

fn concurrency(settings: &Value) -> Finding {
    match settings["AccountLimit"]["ConcurrentExecutions"].as_u64() {
        Some(quota) if quota < FEW_FUNCTIONS => Finding::Warning(format!(
            "this account runs at most {quota} functions at the same time, and each waiting consumer takes one, each slow push endpoint five. \
             Ask for more \"Concurrent executions\" of AWS Lambda in the console, under Service Quotas."
        )),
        Some(quota) => Finding::Ok(format!("the account runs {quota} functions at the same time")),
        None => Finding::Warning("Lambda does not say how many functions the account may run".to_owned()),
    }
}

impl Plan<'_> {
    fn given(&self, name: &str) -> Option<&str> {
        let given = self.args.parameters.iter().rfind(|(key, _)| key == name);
        given.map(|(_, value)| value.as_str())
    }

    fn deployed(&self, name: &str) -> Option<&str> {
        self.deployed.as_ref()?.get(name).map(String::as_str)
    }

    /// The value that a parameter will have, unless it is empty or the default.
    fn parameter(&self, name: &str) -> Option<&str> {
        self.given(name)
            .or(self.deployed(name))
            .filter(|value| !value.is_empty())
    }

    fn prefix(&self) -> &str {
        self.parameter("Prefix").unwrap_or(&self.args.stack.stack)
    }

    fn name(&self) -> Finding {
        let (name, region) = (self.prefix(), &self.account.region);
        let fits = name.len() <= LONGEST_PREFIX
            && name.starts_with(|first: char| first.is_ascii_alphabetic())
            && name
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        match (fits, &self.deployed) {
            (false, _) => Finding::Fails(format!(
                "the name must begin with a letter, and have at most {LONGEST_PREFIX} letters, digits and hyphens"
            )),
            (true, None) => Finding::Ok(format!("{name} will be a new stack in {region}")),
            (true, Some(_)) => Finding::Ok(format!("{name} exists in {region}, and will be updated")),
        }
    }

    fn parameters(&self) -> Vec<Finding> {
        let given = self.args.parameters.iter();
        let faults = given.filter_map(|(name, value)| parameters::fault(name, value));
        let conflicts = parameters::conflicts(|name| self.parameter(name)).map(str::to_owned);
        faults.chain(conflicts).map(Finding::Fails).collect()
    }

    async fn restore(&self) -> anyhow::Result<Vec<Finding>> {
        if self.deployed.is_none() {
            return Ok(Vec::new());
        }
        let stack = stack::find(&self.args.stack).await;
        let is_stopped = traffic::is_stopped(&stack.map_err(|failure| failure.error)?).await?;
        let finding = is_stopped.then(|| Finding::Fails(traffic::STOPPED.to_owned()));
        Ok(finding.into_iter().collect())
    }

    async fn quotas(&self) -> anyhow::Result<Vec<Finding>> {
        let settings = limits(&self.account).await?;
        let limit = |name| settings["AccountLimit"][name].as_u64();
        let mut findings = vec![concurrency(&settings)];
        let number = |value: Option<&str>| {
            value
                .and_then(|text| text.parse::<u32>().ok())
                .map_or(0, u64::from)
        };
        let wanted: u64 = RESERVING
            .iter()
            .map(|(name, _)| number(self.parameter(name)))
            .sum();
        let held: u64 = RESERVING
            .iter()
            .map(|(name, _)| number(self.deployed(name)))
            .sum();
        let free =
            limit("UnreservedConcurrentExecutions").map(|free| (free + held).saturating_sub(UNRESERVED));
        if let Some(free) = free.filter(|free| wanted > *free) {
            findings.push(Finding::Fails(format!(
                "the parameters reserve {wanted} instances, and the account can reserve {free}. \
                 Lower PublishConcurrency, PullConcurrency and PushConcurrency, or ask for a higher quota."
            )));
        }
        let used = settings["AccountUsage"]["TotalCodeSize"].as_u64().unwrap_or(0);
        if limit("TotalCodeSize").is_some_and(|most| used + CODE_BYTES > most) {
            findings.push(Finding::Fails(
                "Lambda's storage for code is full. Delete old versions of functions.".to_owned(),
            ));
        }
        Ok(findings)
    }

    async fn tables(&self) -> anyhow::Result<Vec<Finding>> {
        let mut findings = Vec::new();
        if self.deployed.is_some() && self.deployed("ExistingTables") != Some("true") {
            return Ok(findings);
        }
        let (caller, is_wanted) = (
            self.account.caller(),
            self.parameter("ExistingTables") == Some("true"),
        );
        for table in ["bus", "archive"].map(|name| format!("{}-{name}", self.prefix())) {
            let described = caller.rpc(
                DYNAMODB,
                "DynamoDB_20120810.DescribeTable",
                json!({"TableName": table}),
            );
            let exists = match described.await {
                Err(error) if is_code(&error, "ResourceNotFoundException") => false,
                described => described.map(|_| true)?,
            };
            match (exists, is_wanted) {
                (true, false) => findings.push(Finding::Fails(format!(
                    "the table {table} exists. Use it with ExistingTables=true, or delete it."
                ))),
                (false, true) => findings.push(Finding::Fails(format!(
                    "ExistingTables=true needs the table {table}, which does not exist"
                ))),
                _ => {}
            }
        }
        Ok(findings)
    }

    async fn release(&self) -> anyhow::Result<Vec<Finding>> {
        let Some(release) = self
            .parameter("Release")
            .filter(|release| *release != "AllAtOnce")
        else {
            return Ok(Vec::new());
        };
        let caller = self.account.caller();
        Ok(vec![match caller
            .rpc(CODE_DEPLOY, "CodeDeploy_20141006.ListApplications", json!({}))
            .await
        {
            Err(error) if is_code(&error, "SubscriptionRequiredException") => Finding::Fails(format!(
                "Release={release} needs CodeDeploy, which this account cannot use yet. Leave the parameter out."
            )),
            listed => listed.map(|_| Finding::Ok("the account can use CodeDeploy".to_owned()))?,
        }])
    }

    /// SNS accepts a message that it cannot encrypt for a queue, and drops it.
    /// <https://github.com/aws/aws-cdk/issues/12120>
    async fn key(&self) -> anyhow::Result<Vec<Finding>> {
        let Some(key) = self.parameter("KmsKeyArn") else {
            return Ok(Vec::new());
        };
        let (caller, request) = (
            self.account.caller(),
            json!({"KeyId": key, "PolicyName": "default"}),
        );
        let policy = match caller.rpc(KMS, "TrentService.GetKeyPolicy", request).await {
            Err(error) if is_code(&error, "NotFoundException") => {
                return Ok(vec![Finding::Fails(format!(
                    "there is no key {key} in this region"
                ))]);
            }
            answer => serde_json::from_str(answer?["Policy"].as_str().unwrap_or_default())?,
        };
        let logs = format!("logs.{}.amazonaws.com", self.account.region);
        let needs = [
            (
                "sns.amazonaws.com",
                &["kms:GenerateDataKey", "kms:Decrypt"][..],
                "SNS would drop every message",
            ),
            (
                &logs,
                &["kms:Encrypt", "kms:Decrypt", "kms:GenerateDataKey"],
                "no log group could be created",
            ),
        ];
        let findings = needs.map(|(service, actions, otherwise)| {
            let access = actions.iter().map(|action| (key_access(&policy, service, action), action));
            match access.min_by_key(|(access, _)| *access) {
                Some((KeyAccess::Denied, action)) => Finding::Fails(format!(
                    "the key's policy must allow {service} {action}: {otherwise}. docs/aws.md has the statements, under Encryption."
                )),
                Some((KeyAccess::Conditional, action)) => Finding::Warning(format!(
                    "the key's policy has a condition on {service} {action}, which cannot be judged here. If it does not hold, {otherwise}."
                )),
                _ => Finding::Ok(format!("the key's policy allows {service}")),
            }
        });
        let state = match caller
            .rpc(KMS, "TrentService.DescribeKey", json!({"KeyId": key}))
            .await
        {
            Ok(described) => key_state(&described["KeyMetadata"]),
            Err(error) => Finding::Warning(format!("cannot check the key's state: {error:#}")),
        };
        Ok(findings.into_iter().chain([state]).collect())
    }
}

fn key_state(key: &Value) -> Finding {
    match (key["KeyState"].as_str(), key["KeySpec"].as_str()) {
        (Some("Enabled"), Some("SYMMETRIC_DEFAULT") | None) => Finding::Ok("the key is enabled".to_owned()),
        (Some("Enabled"), Some(spec)) => Finding::Fails(format!(
            "the key is of the kind {spec}. Use a symmetric key for encryption."
        )),
        (state, _) => Finding::Fails(format!(
            "the key's state is {}. Enable it, or use another key.",
            state.unwrap_or("unknown")
        )),
    }
}
