//! `storybus example`: a valid message of each type that SOM 1.0 defines.

use clap::Args;
use clap::builder::PossibleValuesParser;
use storybus_core::examples;

use crate::exit::{self, Failure};
use crate::output::{self, times};
use crate::ports::OsRandom;

/// The system that the producer of `storybus serve --demo` publishes for.
const DEMO_SYSTEM: &str = "demo-ncs";

/// `storybus example`.
#[derive(Debug, Args)]
#[command(
    after_help = "The message has new ids and the current time, so each one is published as a new message. Without TYPE the types are listed.

Examples:
  storybus example story.context | storybus publish -
  storybus example link.committed --system-id ncs-1 > link.json"
)]
pub struct ExampleArgs {
    /// Message type
    #[arg(value_name = "TYPE", value_parser = PossibleValuesParser::new(som_types()))]
    message_type: Option<String>,
    /// System that the message comes from: one that your producer may publish for
    #[arg(long, value_name = "ID", default_value = DEMO_SYSTEM)]
    system_id: String,
}

/// The message types that SOM 1.0 defines.
pub(crate) fn som_types() -> impl Iterator<Item = &'static str> {
    examples::types().map(|(name, _)| name)
}

/// A new id for a sample message.
pub(crate) fn new_id() -> String {
    examples::uuid(&OsRandom)
}

/// Runs it.
pub fn example(args: &ExampleArgs) -> Result<u8, Failure> {
    let Some(wanted) = &args.message_type else {
        let widest = som_types().map(str::len).max().unwrap_or(0);
        let list = examples::types().map(|(name, about)| format!("{name:widest$}  {about}\n"));
        output::text(&list.collect::<String>())?;
        return Ok(exit::DONE);
    };
    if let Some(message) = examples::example(wanted, &args.system_id, times::now(), &OsRandom) {
        output::text(&message)?;
    }
    Ok(exit::DONE)
}
