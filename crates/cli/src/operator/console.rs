//! `storybus console`: signs the operator in to the web console, or everyone out.

use clap::Args;
use serde_json::json;
use storybus_client::text::percent_encoded;

use super::api::Api;
use super::flags::Common;
use crate::exit::Failure;
use crate::output::{self, Yes};
use crate::settings::console_url;

pub(super) const HELP: &str = "The link works once, within five minutes. Treat it like a secret until then.

Examples:
  storybus console
  storybus console --sign-out-everyone";

#[derive(Debug, Args)]
pub struct ConsoleArgs {
    /// End all sessions of the console instead of printing a link
    #[arg(long)]
    sign_out_everyone: bool,
    #[command(flatten)]
    yes: Yes,
    #[command(flatten)]
    pub(super) common: Common,
}

pub(super) fn run(args: &ConsoleArgs) -> Result<(), Failure> {
    let api = Api::new(&args.common)?;
    if args.sign_out_everyone {
        return sign_out_everyone(&api, args);
    }
    let answer = api.call_once(api.operator.create_ticket(), "storybus console")?;
    let ticket = percent_encoded(&answer.ticket.0);
    let url = format!("{}sign-in?ticket={ticket}", console_url(&api.url));
    if args.common.json {
        return output::value(&json!({"url": url, "expires_in": answer.expires_in}));
    }
    output::text(&format!("{url}\n"))
}

fn sign_out_everyone(api: &Api, args: &ConsoleArgs) -> Result<(), Failure> {
    output::confirm("Sign everyone out of the console", args.yes.yes)?;
    api.call(api.operator.sign_out_everyone())?;
    if args.common.json {
        return output::value(&json!({"signed_out": true}));
    }
    output::text("signed everyone out of the console\n")
}
