//! `storybus outbox number` and `storybus outbox release`.

use anyhow::anyhow;
use clap::Args;
use serde_json::json;
use storybus_edi::{Error, ReleaseScope, Store};
use storybus_outbox_admin::{AdminError, OutboxAdmin, ReleaseRefusal};
use storybus_sender::message::Key;
use storybus_sender::outbox::{ArrivalStatus, Outbox};

use super::{Confirmation, search};
use crate::exit::{self, Failure};
use crate::output;
use crate::sender::settings::action_failed;
use crate::sender::{edi, settings};

#[derive(Debug, Args)]
#[command(after_help = "\
Each call prints a higher number, up to 999999999. Write it into the interchange once: a retry sends
the same file.

Example:
  storybus outbox number acme --digits 9")]
pub(crate) struct NumberArgs {
    /// Count for this partner
    partner: String,
    /// Skip ahead to this number, to continue those of an earlier system
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=999_999_999))]
    at_least: u32,
    /// Pad with zeros to this many digits; ISA13 has 9
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=14))]
    digits: u8,
}

#[derive(Debug, Args)]
#[command(after_help = "\
A clear rejection frees a document's number by itself, and this command ends the alert about it.
If no document is rejected, it takes your word and frees a message that has one document or no
acknowledgment. Then resend a message that is parked as edi.reference_reused.

Examples:
  storybus outbox release 4711 --target acme
  storybus outbox release --unmatched --target acme")]
pub(crate) struct ReleaseArgs {
    /// Release the references of the message with this key
    #[arg(required_unless_present = "unmatched")]
    key: Option<String>,
    /// End the alert about the partner's rejections that match no message; this frees no number
    #[arg(long, conflicts_with_all = ["key", "document", "all"])]
    unmatched: bool,
    /// Name the message's partner
    #[arg(long, value_name = "NAME")]
    target: String,
    /// Release this document, whatever the acknowledgments say; repeatable
    #[arg(long, value_name = "NUMBER")]
    document: Vec<String>,
    /// Release all documents and control numbers, whatever the acknowledgments say
    #[arg(long, conflicts_with = "document")]
    all: bool,
    #[command(flatten)]
    yes: Confirmation,
}

pub(super) async fn number(args: &NumberArgs, outbox: &Outbox, json: bool) -> Result<u8, Failure> {
    let (target, store) = (settings::target(&args.partner)?, Store::new(outbox.clone()));
    // On PostgreSQL, an application's role has fewer rights than `prepare` checks.
    if outbox.file().is_some() {
        edi::prepare(outbox, &store).await?;
    }
    let number = match store.next_number(&target, args.at_least).await {
        Ok(number) => number,
        Err(Error::NoTables) if store.probe().await.is_ok() => {
            return Err(Failure::unusable(format_args!(
                "{}: this role may not count control numbers\n\
                 As the database's owner, run: GRANT SELECT, INSERT, UPDATE ON edi_numbers TO ROLE",
                outbox.address()
            )));
        }
        Err(error) => return Err(edi::failed(&outbox.address(), &error)),
    };
    let text = format!("{number:00$}", usize::from(args.digits));
    match json {
        true => output::value(&json!({"target": args.partner, "number": number, "text": text}))?,
        false => output::text(&format!("{text}\n"))?,
    }
    Ok(exit::DONE)
}

pub(super) async fn release(args: &ReleaseArgs, outbox: &Outbox, json: bool) -> Result<u8, Failure> {
    let target = settings::target(&args.target)?;
    let Some(key) = &args.key else {
        return super::unmatched::release(&target, args.yes.yes, outbox, json).await;
    };
    let key = Key::new(key.as_str()).map_err(Failure::unusable)?;
    let (admin, failed) = (OutboxAdmin::new(outbox.clone()), |error| {
        action_failed(outbox, &error)
    });
    let which = match (&args.document[..], args.all) {
        ([], false) => key.to_string(),
        ([], true) => format!("all documents of {key}"),
        (numbers, _) => numbers.join(", "),
    };
    let doubt = match admin.release_risk(&target, &key).await.map_err(failed)? {
        Some(ArrivalStatus::Accepted) => ", which has arrived and is not rejected",
        Some(ArrivalStatus::MayHaveArrived) => ", which may have arrived",
        _ => "",
    };
    output::confirm(
        &format!("release the references of {which}{doubt}: {target} can then get the same document again"),
        args.yes.yes,
    )?;

    let scope = match (args.all, &args.document[..]) {
        (true, _) => ReleaseScope::All,
        (false, []) => ReleaseScope::Rejected,
        (false, numbers) => ReleaseScope::Documents(numbers),
    };
    let released = match admin.release(&target, &key, scope).await {
        Err(error @ AdminError::NotReleased(ReleaseRefusal::NothingReserved(..))) => {
            let (hint, mut failure) = (
                search::key_hint(outbox, &target, key.as_str()).await,
                failed(error),
            );
            failure.error = anyhow!("{}{}", failure.error, hint.unwrap_or_default());
            return Err(failure);
        }
        released => released.map_err(failed)?,
    };
    if json {
        output::value(
            &json!({"released": released.references, "documents": released.documents, "kept": released.kept}),
        )?;
        return Ok(exit::DONE);
    }
    let mut line = format!(
        "{key}  {} released",
        output::count(released.references, "reference", "references")
    );
    if released.kept > 0 {
        let kept = output::count(released.kept as u64, "document stays", "documents stay");
        line += &format!(": {}; {kept} reserved", released.documents.join(", "));
    }
    output::text(&(output::json::plain(&line) + "\n"))?;
    Ok(exit::DONE)
}
