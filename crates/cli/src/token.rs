//! `storybus token`: prints an access token.

use std::time::Duration;

use clap::Args;
use storybus_client::{BusConfig, Operator, Secret};

use crate::exit::{self, Failure};
use crate::output::times::patience;
use crate::output::{self, refusals};
use crate::runtime::block_on;
use crate::settings::{BusArgs, Variables, Who};

/// `storybus token`.
#[derive(Debug, Args)]
#[command(
    after_help = "The token is valid for one hour. Keep it as secret as the client secret.

Exit codes: 0 printed; 3 the bus refused the login; 4 no answer; 2 a flag or the credentials cannot be used.

Examples:
  TOKEN=$(storybus token producer)
  curl -H \"Authorization: Bearer $(storybus token operator)\" http://127.0.0.1:8787/v1/admin/tenants"
)]
pub struct TokenArgs {
    /// Which client of the credentials file [default: the only one, or that of the variables]
    #[arg(value_name = "CLIENT")]
    client: Option<Who>,
    /// How long to retry when the bus is unreachable, in seconds or as 90s, 10m or 1h30m
    #[arg(long, value_name = "SPAN", default_value = "30", value_parser = patience)]
    patience: Duration,
    /// Log in with your AWS credentials instead of a secret, as the operator of --client-id (a bus on AWS only)
    #[arg(
        long,
        hide_short_help = true,
        help_heading = "Bus",
        conflicts_with = "client_secret_file"
    )]
    aws_identity: bool,
    #[command(flatten)]
    bus: BusArgs,
}

/// Logs in, and prints the token and a line end.
pub fn token(args: &TokenArgs) -> Result<u8, Failure> {
    let unusable = |error| Failure::new(exit::UNUSABLE, error);
    let sources = args.bus.sources()?;
    let authorities = sources.authorities().map_err(unusable)?;
    // Every kind of client logs in alike.
    let client = match sources.aws_login(args.aws_identity).map_err(unusable)? {
        Some(login) => {
            let signer = crate::aws::signer()?;
            Operator::with_signer(&login.url, &login.client_id, signer, &authorities)
        }
        None => {
            let settings = args.bus.client(args.client, Variables::Use)?;
            let secret = Secret::new(settings.client_secret);
            Operator::with_authorities(
                BusConfig::new(settings.url, settings.client_id, secret),
                &authorities,
            )
        }
    };
    let client = client
        .map_err(|error| Failure::new(exit::UNUSABLE, error))?
        .patience(args.patience)
        .on_retry(|retry| output::again(retry.reason, retry.pause));
    let token = block_on(async {
        let token = client.access_token().await;
        token.map_err(|error| refusals::failed(error, &client.client_id(), ""))
    })?;
    output::text(&format!("{}\n", token.expose()))?;
    Ok(exit::DONE)
}
