//! `storybus outbox receipt`.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;
use storybus_edi::interchange::Standard;
use storybus_edi::{Error, Receipts, Store, rule};
use storybus_sender::message::MAX_BODY;
use storybus_sender::outbox::Outbox;
use storybus_sender::relay::Policy;

use crate::exit::{self, Failure};
use crate::output::{self, json::plain};
use crate::sender::settings::Purpose;
use crate::sender::{edi, partners, settings};

#[derive(Debug, Args)]
#[command(after_help = "\
The file is an MDN with its header, or interchanges with CONTRL, APERAK, 824, 997, 999 or TA1. An MDN
decides its message's state. An acknowledgment delivers a message that was in doubt. It is safe to give the
same file again.

Exit codes:
  0  everything is stored, whatever it says
  2  the file cannot be read
  3  something matches no message, one of several interchanges is invalid, or the MDN's signature is invalid

Example:
  storybus outbox receipt contrl.edi")]
pub(crate) struct ReceiptArgs {
    /// Read this file; - reads the standard input
    file: PathBuf,
    /// Verify an MDN with the certificates in this TOML file
    #[arg(long, value_name = "FILE", default_value = partners::DEFAULT_FILE)]
    partners: PathBuf,
    /// Match only messages to this partner
    #[arg(long, value_name = "NAME")]
    target: Option<String>,
}

pub(super) async fn run(args: &ReceiptArgs, outbox: &Outbox, json: bool) -> Result<u8, Failure> {
    let name = args.file.display().to_string();
    let bytes =
        read(&args.file).map_err(|error| Failure::unusable(format_args!("cannot read {name}: {error}")))?;
    let target = args.target.as_deref().map(settings::target).transpose()?;
    let store = Store::new(outbox.clone());
    let results = if Standard::of(&bytes).is_some() {
        store
            .acknowledge(target.as_ref(), &bytes)
            .await
            .map_err(|error| edi::failed(&name, &error))?
    } else {
        let partners = partners::read(&args.partners, Purpose::Receive)?;
        partners.require(&args.partners, |name| {
            partners.edi.is_empty() || Some(name) == target.as_ref()
        })?;
        partners
            .unusable
            .iter()
            .for_each(|(_, why)| output::note(&plain(why)));
        let mut partners = partners.edi;
        partners.retain(|partner| target.as_ref().is_none_or(|target| partner.target() == target));
        vec![
            Receipts::new(store, &partners, Policy::default())
                .saved(&bytes)
                .await,
        ]
    };
    if results.is_empty() {
        return Err(Failure::unusable(format_args!(
            "{name} has no CONTRL, APERAK, 824, 997, 999 or TA1"
        )));
    }
    let (mut done, mut failed, mut lines) = (Vec::new(), Vec::new(), String::new());
    for result in results {
        match result {
            Ok(it) => {
                let word = it.state.map_or(it.kind.as_str(), |state| state.as_str());
                lines += &format!("{word}  {}  {}: {}\n", it.key, it.target, plain(&it.detail));
                done.push(json!({"key": it.key, "target": it.target, "kind": it.kind, "result": it.result, "detail": it.detail, "state": it.state}));
            }
            Err(Error::Refused {
                rule: rule @ (rule::UNMATCHED | rule::MALFORMED | rule::MDN_UNVERIFIED),
                detail,
            }) => {
                output::note(&plain(&format!("{name}: {detail} ({rule})")));
                failed.push(json!({"rule": rule, "message": detail}));
            }
            Err(error) => return Err(edi::failed(&name, &error)),
        }
    }
    match json {
        true => output::value(&json!({"done": done, "failed": failed}))?,
        false => output::text(&lines)?,
    }
    Ok(if failed.is_empty() {
        exit::DONE
    } else {
        exit::REFUSED
    })
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let reader: Box<dyn Read> = if path.as_os_str() == "-" {
        Box::new(io::stdin())
    } else {
        Box::new(File::open(path)?)
    };
    let mut bytes = Vec::new();
    reader.take(MAX_BODY as u64 + 1).read_to_end(&mut bytes)?;
    match bytes[..] {
        [] => Err(io::Error::other("it is empty")),
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => Err(io::Error::other(
            "it is UTF-16; give the bytes as the partner sent them",
        )),
        _ if bytes.len() > MAX_BODY => Err(io::Error::other(
            "it is larger than 16 MiB; split it between its interchanges",
        )),
        _ => Ok(bytes),
    }
}
