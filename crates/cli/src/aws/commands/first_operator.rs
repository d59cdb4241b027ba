//! Who runs a deployed bus: made straight in its table, since an operator can be made over the API by an operator alone.

use std::sync::Arc;

use anyhow::{Context, anyhow};
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::{Issued, OperatorMembers};
use storybus_core::{Bus, Settings};
use storybus_host::credentials::{self, Client, Clients, Credentials};
use storybus_host::private_file;
use storybus_protocol::rights::OperatorRole;
use storybus_server::ports::{Argon2Hasher, OsRandom, SystemClock};

use super::say;
use super::stack::Stack;
use crate::aws::DeployCheckArgs;
use crate::exit::Failure;

const FIRST: &str = "first operator";
const NEW: &str = "operator made with --new-operator";

/// The operator of the file; or a new one, whose credentials are in the file then.
pub(super) async fn of(stack: &Stack, args: &DeployCheckArgs) -> Result<Client, Failure> {
    let file = &args.credentials_file;
    let known = credentials::read(file).map_err(Failure::unusable)?;
    let base_url = args.url.as_ref().unwrap_or(&stack.base_url);
    let operator = known.as_ref().and_then(|k| k.clients.operator.clone());
    let earlier = operator.as_ref().map(|operator| operator.client_id.clone());
    let named = known.as_ref().map_or(base_url, |known| &known.base_url);
    let names_this_bus = [base_url, &stack.base_url]
        .iter()
        .any(|url| url.trim_end_matches('/') == named.trim_end_matches('/'));
    let (clock, random) = (Arc::new(SystemClock::new()), Arc::new(OsRandom));
    let hasher = Arc::new(Argon2Hasher::new(random.clone()));
    let bus = Bus::new(stack.aws.ports(clock, random, hasher), Settings::default());
    if let Some(id) = &earlier
        && is_unknown(&bus, id).await
    {
        let file = file.display();
        if !names_this_bus {
            return Err(Failure::unusable(format!(
                "{file} belongs to another bus, {named}: this one has no operator {id}\n  \
                 to do: give this bus a file of its own with --credentials-file, or delete {file} if the other bus is gone"
            )));
        }
        if !args.new_operator {
            return Err(Failure::unusable(format!(
                "the bus has no operator {id}, which {file} names\n  \
                 to do: give another --credentials-file, or make a new operator with --new-operator"
            )));
        }
    }
    if let Some(operator) = operator.filter(|o| o.client_secret.is_some() && !args.new_operator) {
        if !names_this_bus {
            say(&format!(
                "warning: {} sends the other commands to {named}. If the bus has moved, set its base_url to {base_url}",
                file.display()
            ))?;
        }
        return Ok(operator);
    }
    stack.refuse_if_newer()?;
    // Before an operator is made whose secret could not be kept.
    private_file::check(file)
        .with_context(|| format!("cannot write {}", file.display()))
        .map_err(Failure::unusable)?;
    let first = bus.registry().operator_bootstrap(FIRST, Default::default()).await;
    let Issued { connection, secret } = match first.map_err(refused)? {
        Some(first) => first,
        None if args.new_operator => {
            let members = OperatorMembers {
                name: Some(NEW.to_owned()),
                role: Some(OperatorRole::Admin.to_string()),
                ..OperatorMembers::default()
            };
            bus.registry().operator_create(&members).await.map_err(refused)?
        }
        None => {
            return Err(Failure::unusable(format!(
                "the bus has operators, and {} holds no secret of one: give another --credentials-file, or make one more with --new-operator",
                file.display()
            )));
        }
    };
    let operator = Client {
        client_id: connection.id.as_str().to_owned(),
        client_secret: Some(secret.secret),
        system_id: None,
    };
    let content = Credentials {
        base_url: base_url.clone(),
        clients: Clients {
            operator: Some(operator.clone()),
            ..known.map(|k| k.clients).unwrap_or_default()
        },
    };
    let text = serde_json::to_vec_pretty(&content).map_err(|e| anyhow!(e))?;
    private_file::write(file, &text).with_context(|| format!("cannot write {}", file.display()))?;
    say(&format!(
        "operator {} made; its credentials are in {}",
        operator.client_id,
        file.display()
    ))?;
    if let Some(earlier) = earlier {
        say(&format!(
            "the file no longer has the operator {earlier}. If nobody else has its secret: storybus operators delete {earlier}"
        ))?;
    }
    Ok(operator)
}

/// Whether the bus certainly has no such operator. Without the permission to look, the log-in shows it.
async fn is_unknown(bus: &Bus, client_id: &str) -> bool {
    match client_id.parse() {
        Ok(id) => matches!(bus.ports().connections.get(&id).await, Ok(None)),
        Err(_) => true,
    }
}

/// A refusal as an error of the command line.
#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
fn refused(refusal: Refusal) -> Failure {
    let why: Vec<String> = refusal
        .violations
        .iter()
        .map(|v| format!("{}: {}", v.rule, v.message))
        .collect();
    anyhow!("cannot make an operator: {}", why.join("; ")).into()
}
