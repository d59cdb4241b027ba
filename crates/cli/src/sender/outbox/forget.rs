//! `storybus outbox forget`.

use clap::Args;
use serde_json::json;
use storybus_sender::Outbox;

use super::{Confirmation, TargetArgs};
use crate::exit::{self, Failure};
use crate::output;
use crate::sender::settings::{self, failed};

#[derive(Debug, Args)]
pub(crate) struct ForgetArgs {
    /// Forget the story with this id
    #[arg(value_name = "STORY_ID")]
    story_id: String,
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    yes: Confirmation,
}

pub(super) async fn run(args: &ForgetArgs, outbox: &Outbox, json: bool) -> Result<u8, Failure> {
    let (target, story_id) = (settings::target(&args.target.target)?, &args.story_id);
    let database_failed = |error| failed(outbox, &error);
    if !outbox.has_save_tables().await.map_err(database_failed)? {
        return Err(Failure::unusable(format_args!(
            "the outbox {} lacks storybus_saves and sender_stories, or this role may not write there: run \
             `storybus outbox migrate`, or use the relay's role",
            outbox.address()
        )));
    }
    output::confirm(&format!("forget the story {story_id:?}"), args.yes.yes)?;
    if !outbox
        .forget_story(&target, story_id)
        .await
        .map_err(database_failed)?
    {
        let error = anyhow::anyhow!(
            "the outbox has no story {story_id:?} for {target}: check the id. If a library has saved the story, \
             call that library's `forget`"
        );
        return Err(Failure::new(exit::REFUSED, error));
    }
    match json {
        true => output::value(&json!({"forgotten": story_id}))?,
        false => output::text(&format!("forgot {story_id:?}; its next save is a first one\n"))?,
    }
    Ok(exit::DONE)
}
