//! `storybus outbox evidence`.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Context as _, anyhow};
use clap::Args;
use serde_json::json;
use storybus_edi::{Store, file_name};
use storybus_sender::message::Key;
use storybus_sender::outbox::{Entry, Outbox};

use super::exchange::Exchange;
use super::list::document;
use super::show::{targets, with_key};
use super::{answers, search};
use crate::exit::{self, Failure};
use crate::sender::edi;
use crate::sender::settings::{self, failed, not_done};
use crate::{output, private_file};

#[derive(Debug, Args)]
#[command(after_help = "\
The directory gets the payload, the body of each HTTP answer,
each request, MDN and AS4 signal with its header, each
acknowledgment, and summary.json. The partner's receipt confirms the digest of a file *-signed.mime
or *-signed.gz.

Example:
  storybus outbox evidence 4711 --into dispute")]
pub(crate) struct EvidenceArgs {
    /// Write the evidence of the message with this key. For EDI, also a document's number, a control number or a file's name
    key: String,
    /// Name the partner, if several have a message with this key
    #[arg(long, value_name = "NAME")]
    target: Option<String>,
    /// Write into this new or empty directory [default: evidence-KEY]
    #[arg(long, value_name = "DIR")]
    into: Option<PathBuf>,
}

pub(super) async fn run(
    args: &EvidenceArgs,
    outbox: &Outbox,
    carried: &str,
    json: bool,
) -> Result<u8, Failure> {
    let entry = find(args, outbox, carried).await?;
    let (exchange, records) = (
        Exchange::of(outbox, &entry).await?,
        answers::read(outbox, &entry).await?,
    );
    if exchange.is_none() && records.is_empty() {
        return Err(Failure::new(
            exit::REFUSED,
            anyhow!(
                "there is no stored AS2 or AS4 request of {} for {}, and no answer",
                entry.key,
                entry.target
            ),
        ));
    }
    let directory = args
        .into
        .clone()
        .unwrap_or_else(|| format!("evidence-{}", file_name(&entry.key)).into());
    if directory.read_dir().is_ok_and(|mut files| files.next().is_some()) {
        return Err(Failure::unusable(format_args!(
            "{} is not empty: choose another directory with --into",
            directory.display()
        )));
    }
    private_file::create_folder(&directory)
        .with_context(|| format!("cannot create {}", directory.display()))?;
    let mut files = Vec::new();
    let mut write = |name: &str, content: &[u8]| {
        let path = directory.join(name);
        files.push(path.display().to_string());
        private_file::write(&path, content).with_context(|| format!("cannot write {}", path.display()))
    };
    let key = Key::new(entry.key.as_str()).map_err(Failure::unusable)?;
    let payload = outbox.payload(&settings::target(&entry.target)?, &key).await;
    write("payload", &payload.map_err(|error| not_done(outbox, &error))?)?;
    let mut summary = document(&entry);
    summary["evidence"] = records.iter().map(answers::document).collect();
    for (index, record) in records.iter().enumerate() {
        if let Some(response) = record.response.as_ref().filter(|it| !it.body.is_empty()) {
            let name = format!("answer-{}", index + 1);
            write(&name, &response.body)?;
            summary["evidence"][index]["file"] = name.into();
        }
    }
    if let Some(exchange) = &exchange {
        write_exchange(outbox, exchange, &mut summary, &mut write).await?;
    }

    write("summary.json", format!("{summary:#}\n").as_bytes())?;
    match json {
        true => output::value(&json!({"files": files}))?,
        false => output::text(&(files.join("\n") + "\n"))?,
    }
    Ok(exit::DONE)
}

async fn write_exchange(
    outbox: &Outbox,
    exchange: &Exchange,
    summary: &mut serde_json::Value,
    mut write: impl FnMut(&str, &[u8]) -> anyhow::Result<()>,
) -> Result<(), Failure> {
    let store = Store::new(outbox.clone());
    summary["edi"] = exchange.document();
    for (number, evidence) in (1..).zip(&exchange.history.evidence) {
        let unread = |error| edi::failed(&outbox.address(), &error);
        let extension = if evidence.is_acknowledgment() {
            "edi"
        } else {
            "mime"
        };
        let name = format!(
            "{number}-{}.{extension}",
            file_name(&evidence.kind).to_lowercase()
        );
        let content = store.content(evidence).await.map_err(unread)?;
        if !content.is_empty() && evidence.kind != "operator" {
            write(&name, &content)?;
            summary["edi"]["evidence"][number - 1]["file"] = name.into();
        }
        if let Some(signed) = store
            .signed_content(evidence, &exchange.payload)
            .await
            .map_err(unread)?
        {
            let is_gzip = signed.starts_with(&[0x1f, 0x8b]);
            let extension = if is_gzip { "gz" } else { "mime" };
            write(&format!("{number}-signed.{extension}"), &signed)?;
        }
    }
    Ok(())
}

/// The message with this key, or else with this number or name.
async fn find(args: &EvidenceArgs, outbox: &Outbox, carried: &str) -> Result<Entry, Failure> {
    let (text, target) = (
        &args.key,
        settings::target(args.target.as_deref().unwrap_or(settings::BUS))?,
    );
    let targets = match args.target {
        Some(_) => BTreeSet::from([target.clone()]),
        None => targets(outbox).await.map_err(|error| failed(outbox, &error))?,
    };
    match &with_key(outbox, &targets, text).await[..] {
        [] => search::find(outbox, &target, text, ("evidence", carried))
            .await?
            .ok_or_else(|| {
                let of_target = String::from_iter(args.target.iter().map(|name| format!(" for {name}")));
                Failure::new(
                    exit::REFUSED,
                    anyhow!("the outbox has no message {text}{of_target}"),
                )
            }),
        [only] => Ok(only.clone()),
        [one, other, ..] => Err(Failure::unusable(format_args!(
            "both {} and {} have a message {text}: choose with --target",
            one.target, other.target
        ))),
    }
}
