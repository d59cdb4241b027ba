//! `storybus partners add`.

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use clap::{Args, ValueEnum};
use storybus_edi::{Partner, SelfSigned, file_name};
use storybus_sender::ports::SystemClock;

use super::conflicts;
use super::file::{self, DEFAULT_FILE};
use crate::exit::{self, Failure};
use crate::output::json::plain;
use crate::output::times::Span;
use crate::output::{self, quoted};
use crate::private_file;
use crate::text_file::{self, Recoded, TextError};

const VALID_FOR: Duration = Duration::from_hours(3 * 365 * 24);

#[derive(Debug, Args)]
#[command(after_help = "\
The key and the self-signed certificate are FROM.key and FROM.crt next to the file: RSA with 2048 bits,
valid for three years. If they exist, the new partner uses them too.

Examples:
  storybus partners add acme --url https://as2.acme.example/in --from HUB --to ACME
  storybus partners add grid --url https://as4.grid.example/in --from HUB --to GRID \\
    --protocol as4 --service urn:grid:billing --action invoice")]
pub(super) struct AddArgs {
    /// Name the partner; this is the target of its messages in the outbox
    name: String,
    /// Send to this endpoint of the partner
    #[arg(long)]
    url: String,
    /// Set your own AS2 name or AS4 party id
    #[arg(long, value_name = "NAME")]
    from: String,
    /// Set the partner's AS2 name or AS4 party id
    #[arg(long, value_name = "NAME")]
    to: String,
    /// Trust this certificate of the partner [default: TO.crt next to the file]
    #[arg(long, value_name = "FILE")]
    partner_certificate: Option<PathBuf>,
    /// Ask for asynchronous MDNs at this URL, which leads to `storybus relay --receipts-listen`
    #[arg(long, value_name = "URL")]
    receipt_url: Option<String>,
    /// Resend a message that may have arrived for this long, since the partner recognises its id [default: park it]
    #[arg(long, value_name = "SPAN")]
    memory: Option<Span>,
    /// Choose the protocol
    #[arg(long, value_enum, default_value = "as2")]
    protocol: Protocol,
    /// Send AS4 messages to this service of the partner
    #[arg(long, value_name = "URI", required_if_eq("protocol", "as4"))]
    service: Option<String>,
    /// Send AS4 messages with this action
    #[arg(long, required_if_eq("protocol", "as4"))]
    action: Option<String>,
    /// Append to this file, or create it
    #[arg(long, value_name = "FILE", default_value = DEFAULT_FILE)]
    partners: PathBuf,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Protocol {
    As2,
    As4,
}

impl AddArgs {
    /// The service and action of an AS4 partner.
    fn as4(&self) -> Option<(&str, &str)> {
        self.service.as_deref().zip(self.action.as_deref())
    }

    fn check_protocol(&self) -> Result<()> {
        match self.protocol {
            Protocol::As2 if self.service.is_some() || self.action.is_some() => {
                bail!("--service and --action are for AS4: add --protocol as4")
            }
            Protocol::As4 if self.receipt_url.is_some() => {
                bail!("AS4 receipts come in the HTTP answer: leave out --receipt-url")
            }
            _ => Ok(()),
        }
    }
}

pub(super) fn run(args: &AddArgs) -> Result<u8, Failure> {
    let report = add(args).map_err(|error| file::unusable(&args.partners, error))?;
    output::text(&report)?;
    for warning in conflicts::of_new_partner(&args.partners, &args.name) {
        output::note(&plain(&format!("warning: {warning}")));
    }
    let check = format!(
        "storybus partners check {}",
        quoted(&args.partners.to_string_lossy())
    );
    output::next(&[(check, "validates the settings and certificates")])?;
    Ok(exit::DONE)
}

fn add(args: &AddArgs) -> Result<String> {
    file::target(&args.name)?;
    args.check_protocol()?;
    for url in std::iter::once(&args.url).chain(&args.receipt_url) {
        match args.as4() {
            Some((service, action)) => {
                Partner::check_as4_address(url, [&args.from, &args.to], service, action)?
            }
            None => Partner::check_address(url, &args.from, &args.to)?,
        }
    }
    let before = existing(&args.partners)?;
    if file::names(&before)?.contains(&args.name) {
        bail!(
            "{} exists already: edit its table, or choose another name",
            args.name
        );
    }
    let (directory, ours) = (file::directory(&args.partners), file_name(&args.from));
    let theirs = match &args.partner_certificate {
        Some(path) if path.is_absolute() => path.clone(),
        Some(path) => path
            .strip_prefix(directory)
            .map(Path::to_owned)
            .or_else(|_| std::path::absolute(path))?,
        None => format!("{}.crt", file_name(&args.to)).into(),
    };
    let mut section = section(args, &ours, &theirs);
    if !before.is_empty() {
        section.insert(0, '\n');
    }
    if before.contains("\r\n") {
        section = section.replace('\n', "\r\n");
    }
    file::names(&(before + &section)).context("cannot append a table")?;

    let [key, certificate] = ["key", "crt"].map(|extension| directory.join(format!("{ours}.{extension}")));
    let mut report = create_identity(&args.from, &key, &certificate)?;
    let opened = OpenOptions::new().append(true).create(true).open(&args.partners);
    opened
        .and_then(|mut file| file.write_all(section.as_bytes()))
        .context("cannot write it")?;
    report += &format!(
        "added {} to {}\nGive {} to the partner.\n",
        args.name,
        args.partners.display(),
        certificate.display()
    );
    if !directory.join(&theirs).exists() {
        report += &format!(
            "Save the partner's certificate as {}. Messages to this partner wait until then.\n",
            directory.join(theirs).display()
        );
    }
    Ok(report)
}

fn existing(path: &Path) -> Result<String> {
    match text_file::read(path, file::LONGEST) {
        Ok(file) if file.recoded == Some(Recoded::Utf16) => {
            bail!("cannot append to UTF-16: save it as UTF-8")
        }
        Ok(file) => Ok(file.text),
        Err(TextError::Empty) => Ok(String::new()),
        Err(_) if !path.exists() => Ok(String::new()),
        Err(error) => Err(error.into()),
    }
}

/// Never replaces a key or a certificate.
fn create_identity(name: &str, key: &Path, certificate: &Path) -> Result<String> {
    let both = format!("{} and {}", key.display(), certificate.display());
    match (key.exists(), certificate.exists()) {
        (true, true) => return Ok(format!("using {both}\n")),
        (false, false) => {}
        _ => bail!("only one of {both} exists: restore the other, or move this one away"),
    }
    let new = SelfSigned::generate(name, storybus_edi::now(&SystemClock), VALID_FOR)?;
    private_file::write(key, new.key.expose().as_bytes())
        .and_then(|()| fs::write(certificate, new.certificate))
        .with_context(|| format!("cannot write {both}"))?;
    Ok(format!("created {both}\n"))
}

fn section(args: &AddArgs, ours: &str, theirs: &Path) -> String {
    // A JSON string is also a TOML string.
    let string = |text: &str| serde_json::Value::from(text).to_string();
    let name = if file_name(&args.name) == args.name {
        args.name.clone()
    } else {
        string(&args.name)
    };
    let [url, from, to, theirs] =
        [args.url.as_str(), &args.from, &args.to, &theirs.to_string_lossy()].map(string);
    let (table, id, settings) = match args.as4() {
        Some((service, action)) => (
            "as4",
            "MessageId",
            as4_settings(&name, &string(service), &string(action)),
        ),
        None => {
            let receipt = match &args.receipt_url {
                Some(url) => format!("{{ url = {}, within = \"1h\" }}", string(url)),
                None => string("sync"),
            };
            ("as2", "Message-ID", as2_settings(&name, &receipt))
        }
    };
    let unless_as4 = if args.as4().is_some() { "" } else { "# " };
    let memory = match args.memory.map(|span| span.duration().as_secs()) {
        None | Some(0) => "dedupes = false".to_owned(),
        Some(seconds) => {
            let units = [(86_400, "d"), (3600, "h"), (60, "m")];
            let (size, unit) = units
                .into_iter()
                .find(|(size, _)| seconds % size == 0)
                .unwrap_or((1, "s"));
            format!("dedupes = true\nmemory = \"{}{unit}\"", seconds / size)
        }
    };
    format!(
        r#"[partners.{name}]
url = {url}
timeout = "5m"
# Requests at once. If a relay is killed, up to this many messages are in doubt.
concurrency = 8
# Documents go out under their own names. Remove this if the partner overwrites equal names.
keep_file_names = true
# The receiver holds an XML, CSV or other file whose bytes come again under a new id within this
# time. Write "0s" if the partner repeats files on purpose.
hold_copies = "7d"
# With this, XML, CSV and other files may be sent too, and not only EDIFACT and X12.
{unless_as4}any_file = true
# For a feed, such as price lists: a file that returns to earlier content is sent, and not refused.
# send_reverted_files = true
# Whether the partner recognises a repeated {id}. If it does, also set `memory` to how
# long. If not, a message that may have arrived is parked.
{memory}

[partners.{name}.{table}]
from = {from}
to = {to}
key = {{ file = "{ours}.key" }}
certificate = "{ours}.crt"
partner_certificates = [{theirs}]
{settings}"#
    )
}

fn as2_settings(name: &str, receipt: &str) -> String {
    format!(
        r#"receipt = {receipt}
# If the partner sends with an old algorithm, as OpenAS2 does by default:
# accept = ["3des"]

# Verifies EDIFACT and X12: it refuses damaged files and used invoice numbers.
[partners.{name}.edi]
# key = "invoice-{{BGM.1004}}-{{UNB.0020}}"
# ack = {{ within = "24h" }}
"#
    )
}

fn as4_settings(name: &str, service: &str, action: &str) -> String {
    format!(
        r#"service = {service}
action = {action}
# Ask the partner for the types of both party ids. This is the default:
# from_type = "urn:oasis:names:tc:ebcore:partyid-type:unregistered"
# to_type = "urn:oasis:names:tc:ebcore:partyid-type:unregistered"

# Verifies EDIFACT and X12: it refuses damaged files and used invoice numbers.
[partners.{name}.edi]
"#
    )
}
