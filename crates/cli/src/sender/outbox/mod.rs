//! `storybus outbox`: what operators do with an outbox.

mod answers;
mod change;
mod documents;
mod evidence;
mod exchange;
mod forget;
mod list;
mod outlook;
mod receipt;
mod references;
mod republish;
mod resend;
mod search;
mod show;
mod unmatched;
mod upkeep;

pub(super) use list::time;

use clap::{Args, Subcommand};
use storybus_edi::Store;

use super::settings::{BUS, OutboxArgs};
use crate::exit::{self, Failure};
use crate::output;
use crate::output::Yes;
use crate::output::times::Span;
use crate::runtime::block_on;

/// `storybus outbox`.
#[derive(Debug, Args)]
#[command(
    subcommand_required = true,
    arg_required_else_help = true,
    after_help = "Example:\n  storybus outbox list --state parked"
)]
pub struct OutboxNoun {
    #[command(subcommand)]
    verb: OutboxVerb,
    /// Print one JSON document instead of text, also for a failure
    #[arg(long, global = true)]
    json: bool,
    #[command(flatten)]
    outbox: OutboxArgs,
}

#[derive(Debug, Subcommand)]
pub(crate) enum OutboxVerb {
    /// List messages, oldest first
    #[command(after_help = "Examples:\n  storybus outbox list\n  storybus outbox list --state parked")]
    List(list::ListArgs),
    /// Show one message: its state, attempts and last answer, and what it waits for
    #[command(
        after_help = "Examples:\n  storybus outbox show 0199b3d0-7a2e-7b31-8c55-4d2f9e6a1b07\n  storybus outbox show INV-1002 --target acme"
    )]
    Show(show::ShowArgs),
    /// Resend parked messages with the same bytes and keys, or delivered ones to a restored bus
    #[command(after_help = RESEND_HELP)]
    Resend(Box<resend::ResendArgs>),
    /// Mark messages as delivered, because the partner says that it has them
    #[command(after_help = CONFIRM_HELP)]
    Confirm(change::ConfirmArgs),
    /// Treat all pending and parked messages as possibly arrived, after a restore of the database
    #[command(after_help = RESTORED_HELP)]
    Restored(Confirmation),
    /// Drop messages: refuse them in your own name, and release their order groups
    #[command(after_help = DROP_HELP)]
    Drop(change::DropArgs),
    /// Forget a story of the table storybus_saves, so that its next save is a first one
    #[command(after_help = FORGET_HELP)]
    Forget(forget::ForgetArgs),
    /// Count messages and saves by state, and show the age of the oldest pending one
    #[command(after_help = "Example:\n  storybus outbox stats")]
    Stats,
    /// Delete messages that were delivered or refused long ago
    #[command(after_help = "\
Messages are kept for at least 7 days after they were delivered or refused: for so long a bus also
knows them. A deleted key is not recognised any more. The requests and receipts of an EDI message are deleted with it.

Example:
  storybus outbox purge --older-than 30d")]
    Purge {
        /// Delete what was delivered or refused longer ago than this, at least 7d
        #[arg(long, value_name = "SPAN")]
        older_than: Span,
    },
    /// Create the outbox's table, or bring it up to date
    #[command(after_help = "\
On SQLite `storybus send` does this by itself. On PostgreSQL it needs a role that may create tables;
`send` and `relay` need no such role. Running it again changes nothing. It exits with 2 if the outbox
lacks a part that this role may not create.

Example:
  storybus outbox migrate")]
    Migrate {
        /// Also create the tables for AS2 and AS4 partners
        #[arg(long)]
        edi: bool,
    },
    /// Print the SQL that creates the outbox's table, or brings it up to date
    #[command(after_help = "\
Run this SQL once, where no program may create tables. Its comments say how any program enqueues
messages, and which rights the roles need.

Examples:
  storybus outbox schema --postgres > outbox.sql
  storybus outbox schema --postgres --upgrade > upgrade.sql")]
    Schema(upkeep::SchemaArgs),
    /// Allocate the next control number for an interchange to an EDI partner
    Number(references::NumberArgs),
    /// Apply an MDN or an EDI acknowledgment from a file
    Receipt(receipt::ReceiptArgs),
    /// Write the answers, requests, receipts and acknowledgments of a message into a directory
    Evidence(evidence::EvidenceArgs),
    /// Let another message use the numbers of rejected documents
    Release(references::ReleaseArgs),
}

const RESEND_HELP: &str = "\
A resent message is pending again and goes before the later ones of its order group. A running relay
sends it, or the next `storybus send`. A pause that the target has asked for delays it: SIGHUP ends
the pauses of a relay with --partners, and a restart those of any relay.

When the partner may have received the message, and may have forgotten its key since (a bus: after
7 days), the command asks first, or needs --yes. The command says when an AS2 or AS4 message gets a
new id, which the partner cannot recognise as a repetition.

After a failover, a restore or a lost outbox, the later messages of an order group are in doubt too,
and would be parked one after another. --include-pending resends them with the parked ones.

With --delivered-since, the command itself publishes, with the producer's credentials. It counts the
messages that were new to the bus, known, or overtaken by a later snapshot. It can be repeated.

Exit codes:
  0  all of them are pending again, or published
  3  some are not, and the message says why
  2  nothing was done
  4  the bus did not answer, or refused the credentials

Examples:
  storybus outbox resend 0199b3d0-7a2e-7b31-8c55-4d2f9e6a1b07
  storybus outbox resend --all-parked
  storybus outbox resend --cause http.415 --target acme
  storybus outbox resend --delivered-since 2026-09-11T02:00:00Z";

const CONFIRM_HELP: &str = "\
A parked or pending message becomes delivered, with the rule operator.confirmed, and its order group
goes on. Of a delivered EDI message, the documents that an acknowledgment has left in doubt become
accepted. This cannot be undone.

Example:
  storybus outbox confirm INV-1001 --target acme --note 'Ms Okafor, by phone'";

const RESTORED_HELP: &str = "\
A restored database lacks the attempts that were made after its backup. Run this before any relay or
application starts. A relay then sends these messages only to partners that recognise a repetition,
and parks the others.

Example:
  storybus outbox restored --yes";

const FORGET_HELP: &str = "\
The relay keeps the last snapshot of each story, and builds the next one on it. This command deletes that
snapshot from the outbox. Run it after `storybus stories reset` or `storybus stories erase`. It changes
nothing on the bus, and saves that wait are still sent. It exits with 3 if the outbox does not know the story.

Example:
  storybus outbox forget ferry-strike --yes";

const DROP_HELP: &str = "\
A parked or pending message becomes refused, with the rule operator.dropped. Its bytes and its key
stay in the outbox, and the same key is never sent again. This cannot be undone.

The command says if a message is a takedown: a story.context whose story_type is KILLED or SPIKED.
Consumers keep showing that story until the producer sends the takedown again.

Example:
  storybus outbox drop 0199b3d0-7a2e-7b31-8c55-4d2f9e6a1b07";

/// Which target's messages are named.
#[derive(Debug, Clone, Args)]
pub(crate) struct TargetArgs {
    /// Choose the target of the messages
    #[arg(long, value_name = "NAME", default_value = BUS)]
    target: String,
}

/// For what a person has to confirm.
pub(crate) type Confirmation = Yes;

/// Runs it. With `--json` a failure is a document, too.
pub fn run(noun: &OutboxNoun) -> Result<u8, Failure> {
    let ran = block_on(ran(noun));
    if let Err(failure) = &ran
        && noun.json
    {
        output::value(&serde_json::json!({
            "error": {"exit_code": failure.code, "message": format!("{:#}", failure.error)}
        }))?;
    }
    ran
}

async fn ran(noun: &OutboxNoun) -> Result<u8, Failure> {
    let json = noun.json;
    let outbox = match &noun.verb {
        OutboxVerb::Schema(args) => {
            upkeep::schema(args, &noun.outbox.place(output::note)?)?;
            return Ok(exit::DONE);
        }
        OutboxVerb::Migrate { .. } => noun.outbox.place(output::note)?,
        _ => noun.outbox.open().await?,
    };
    if !matches!(noun.verb, OutboxVerb::Migrate { .. } | OutboxVerb::Restored(_)) {
        super::database::check_database(&outbox, &Store::new(outbox.clone()), output::note).await?;
    }
    let carried = noun.outbox.carried();
    let code = match &noun.verb {
        OutboxVerb::List(args) => list::run(args, &outbox, &carried, json).await,
        OutboxVerb::Show(args) => show::run(args, &outbox, &carried, json).await,
        OutboxVerb::Resend(args) => resend::run(args, &outbox, &carried, json).await,
        OutboxVerb::Drop(args) => change::drop(args, &outbox, json).await,
        OutboxVerb::Confirm(args) => change::confirm(args, &outbox, json).await,
        OutboxVerb::Restored(yes) => change::restored(yes, &outbox, json).await,
        OutboxVerb::Forget(args) => forget::run(args, &outbox, json).await,
        OutboxVerb::Stats => upkeep::stats(&outbox, &carried, json).await,
        OutboxVerb::Purge { older_than } => upkeep::purge(*older_than, &outbox, json).await,
        OutboxVerb::Migrate { edi } => upkeep::migrate(&noun.outbox, &outbox, *edi, json).await,
        OutboxVerb::Number(args) => references::number(args, &outbox, json).await,
        OutboxVerb::Receipt(args) => receipt::run(args, &outbox, json).await,
        OutboxVerb::Evidence(args) => evidence::run(args, &outbox, &carried, json).await,
        OutboxVerb::Release(args) => references::release(args, &outbox, json).await,
        OutboxVerb::Schema(_) => Ok(exit::DONE),
    };
    outbox.close().await;
    code
}
