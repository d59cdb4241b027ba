//! `storybus demo`: plays a small newsroom against a running bus.

mod newsroom;
mod player;
mod script;

use std::time::Duration;

use clap::Args;
use storybus_client::text::percent_encoded;
use storybus_protocol::demo::DEMO_WORKSPACE;

use super::api::Api;
use super::flags::Common;
use crate::exit::Failure;
use crate::output;
use crate::settings::console_url;
use newsroom::DemoNewsroom;
use player::DemoPlayer;

pub(super) const HELP: &str =
    "It needs an admin of all workspaces. It works in the workspace \"Coast News (demo)\", which stays
for you to look at and which the next run uses again. A run takes about half a minute.

Examples:
  storybus demo
  storybus demo --keep-going
  storybus demo --receive
  storybus demo --remove";

#[derive(Debug, Args)]
#[command(mut_arg("json", |flag| flag.help("Print one line of JSON for each event")))]
pub struct DemoArgs {
    /// Go on publishing stories until Ctrl-C, as traffic for your own consumer
    #[arg(long)]
    keep_going: bool,
    /// Milliseconds between two messages
    #[arg(long, value_name = "N", default_value_t = 800, value_parser = clap::value_parser!(u64).range(..=60_000))]
    pause_ms: u64,
    /// Publish nothing: let the demo's consumers receive what a redrive or a replay has put into their queues
    #[arg(long, conflicts_with_all = ["keep_going", "remove"])]
    receive: bool,
    /// Delete the demo's workspace with all its clients instead
    #[arg(long, conflicts_with = "keep_going")]
    remove: bool,
    #[command(flatten)]
    pub(super) common: Common,
}

pub(super) fn run(args: &DemoArgs) -> Result<(), Failure> {
    let api = Api::new(&args.common)?;
    if api.narrowed {
        return Err(Failure::unusable(
            "the demo works in a workspace of its own: leave out --workspace",
        ));
    }
    if args.remove {
        let removed = newsroom::remove(&api)?;
        if args.common.json {
            return output::value(&serde_json::json!({"removed": removed}));
        }
        let outcome = if removed { "deleted the" } else { "there is no" };
        return output::text(&format!("{outcome} workspace \"{DEMO_WORKSPACE}\"\n"));
    }
    let authorities = args
        .common
        .bus
        .sources()?
        .authorities()
        .map_err(Failure::unusable)?;
    if args.receive && newsroom::find_workspace(&api)?.is_none() {
        return Err(Failure::unusable(format!(
            "there is no workspace \"{DEMO_WORKSPACE}\" to receive in: run storybus demo first"
        )));
    }
    let newsroom = DemoNewsroom::open(&api, &authorities)?;
    if args.receive {
        return DemoPlayer::new(&api, &newsroom, Duration::ZERO, args.common.json).empty_queues();
    }
    let ticket = api.call_once(api.operator.create_ticket(), "storybus console")?;
    let (workspace, carried) = (&newsroom.workspace, &api.carried);
    output::note(&format!(
        "Playing in the workspace \"{DEMO_WORKSPACE}\". This link signs you in once, within five minutes:"
    ));
    let next = percent_encoded(&format!("stories?w={workspace}"));
    output::note(&format!(
        "{}sign-in?ticket={}&next={next}",
        console_url(&api.url),
        percent_encoded(&ticket.ticket.0)
    ));
    let add_consumer =
        format!("storybus consumers create mine --from-latest --workspace {workspace}{carried}");
    if args.keep_going {
        output::note(&format!(
            "Ctrl-C ends it. To receive its messages: {add_consumer}"
        ));
    }
    let mut player = DemoPlayer::new(
        &api,
        &newsroom,
        Duration::from_millis(args.pause_ms),
        args.common.json,
    );
    player.play_round(true)?;
    if args.keep_going {
        loop {
            player.play_round(false)?;
        }
    }
    if args.common.json {
        return Ok(());
    }
    output::next(&[
        (
            format!("storybus dead-letters list graphics --workspace {workspace}{carried}"),
            "see what failed",
        ),
        (
            format!("storybus demo --receive{carried}"),
            "let graphics read what you redrive",
        ),
        (add_consumer, "add your own consumer"),
        (
            format!("storybus demo --keep-going{carried}"),
            "publish until Ctrl-C",
        ),
        (format!("storybus demo --remove{carried}"), "delete the workspace"),
    ])
}
