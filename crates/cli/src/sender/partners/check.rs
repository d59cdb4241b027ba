//! `storybus partners check`.

use std::path::PathBuf;

use clap::Args;
use storybus_edi::{EdiTransport, Partner, Repetition};
use storybus_sender::answer::About;
use storybus_sender::ports::SystemClock;

use super::file::{self, DEFAULT_FILE};
use crate::exit::{self, Failure};
use crate::output::{self, json::plain};
use crate::sender::settings::{Purpose, REST_TIMEOUT};

#[derive(Debug, Args)]
#[command(after_help = "\
For a partner with OAuth 2 settings, it asks the token endpoint for a token. It checks the dates of the
certificates in the tables as2 and as4, but not those of a client certificate in the table tls.

Exit codes:
  0  all partners are valid; a certificate that expires within 30 days is a warning
  2  a setting, key or certificate is invalid, a certificate in use has expired, or a token is refused
  3  the partner rejected the test message
  4  the test message or a request for a token got no valid answer

Examples:
  storybus partners check partners.toml
  storybus partners check partners.toml --send-test acme")]
pub(super) struct CheckArgs {
    /// Check this file
    #[arg(default_value = DEFAULT_FILE)]
    file: PathBuf,
    /// Send a test message to this AS2 or AS4 partner, verify its receipt, and send it again
    #[arg(long, value_name = "PARTNER")]
    send_test: Option<String>,
}

pub(super) async fn run(args: &CheckArgs) -> Result<u8, Failure> {
    let (partners, faults) = file::read_each(
        &args.file,
        Purpose::Send {
            rest_timeout: REST_TIMEOUT,
        },
    )?;
    let mut is_valid = faults.is_empty() && partners.unusable.is_empty();
    let mut failures = Vec::new();
    for (target, transport) in &partners.rest {
        match transport.check_credentials().await {
            Ok(()) => line("ok", &format!("{target}: REST"))?,
            Err(answer) => {
                line(
                    "error",
                    &format!("{target}: {}", answer.detail.unwrap_or_default()),
                )?;
                failures.push(answer.about);
            }
        }
    }
    for partner in &partners.edi {
        let failure = partner.check_credentials().await.err();
        failures.extend(failure.as_ref().map(|answer| answer.about));
        is_valid &= describe(partner, failure.and_then(|answer| answer.detail))?;
    }
    for warning in partners.warnings() {
        line("warning", &warning)?;
    }
    for (_, why) in &partners.unusable {
        line("error", why)?;
    }
    for fault in faults {
        line("error", &Failure::from(fault).to_string())?;
    }
    if !is_valid || failures.contains(&About::Sender) {
        return Err(Failure::unusable(format_args!(
            "{} has errors",
            args.file.display()
        )));
    }
    if !failures.is_empty() {
        return Ok(exit::GAVE_UP);
    }
    let Some(name) = &args.send_test else {
        return Ok(exit::DONE);
    };
    let partner = partners
        .edi
        .iter()
        .find(|partner| partner.target().as_str() == name);
    let partner = partner.ok_or_else(|| {
        Failure::unusable(format_args!(
            "{} has no AS2 or AS4 partner {name}",
            args.file.display()
        ))
    })?;
    let test = EdiTransport::test(partner).await;
    let answer = test.answer;
    let (word, code) = match (answer.outcome.is_yes(), answer.about) {
        (true, _) => ("ok", exit::DONE),
        (false, About::Moment) => ("error", exit::GAVE_UP),
        (false, _) => ("error", exit::REFUSED),
    };
    line(
        word,
        &format!("{name}: test message: {}", answer.detail.unwrap_or_default()),
    )?;
    if let Some(repetition) = &test.repetition {
        let (word, text) = judge(partner, repetition);
        line(word, &format!("{name}: repetition: {text}"))?;
    }
    Ok(code)
}

/// What the partner did with the same request a second time, and whether the settings fit that.
fn judge(partner: &Partner, repetition: &Repetition) -> (&'static str, String) {
    let (is_known, what) = match repetition {
        Repetition::SameReceipt => (true, "recognised, and answered with the first receipt".to_owned()),
        Repetition::Duplicate => (true, "recognised, and answered as a duplicate".to_owned()),
        Repetition::NewReceipt => (false, "answered like a new message".to_owned()),
        Repetition::Failed(why) => (false, format!("failed: {why}")),
    };
    let has_failed = matches!(repetition, Repetition::Failed(_));
    let (word, advice) = match (is_known, partner.dedupes()) {
        // Even if the partner drops the copy, a retry would make a delivered document look rejected.
        (_, true) if has_failed => (
            "warning",
            "; set dedupes = false, because a retry could fail in the same way",
        ),
        (_, false) if has_failed => (
            "ok",
            "; keep dedupes = false, because a retry could fail in the same way",
        ),
        (true, true) => ("ok", ""),
        (true, false) => (
            "ok",
            "; ask how long it remembers an id, and set dedupes and memory",
        ),
        (false, true) => (
            "warning",
            "; set dedupes = false, unless the partner confirms that it drops copies",
        ),
        (false, false) => (
            "ok",
            "; keep dedupes = false, unless the partner confirms that it drops copies",
        ),
    };
    (word, what + advice)
}

/// Returns whether the certificates in use are valid.
fn describe(partner: &Partner, no_token: Option<String>) -> Result<bool, Failure> {
    let (target, fault) = (partner.target(), partner.certificate_fault());
    for fault in fault.iter().chain(&no_token) {
        line("error", &format!("{target}: {fault}"))?;
    }
    if fault.is_none() && no_token.is_none() {
        line("ok", &format!("{target}: {partner}"))?;
    }
    if partner.checks().is_none() {
        let text = format!("{target}: no table edi, so only the key prevents a second copy of a document");
        line("note", &text)?;
    }
    for certificate in partner.certificates() {
        let (path, until) = (
            certificate.path().display(),
            certificate.expires_at().to_rfc3339(),
        );
        line(
            "",
            &format!(
                "{path}: {}, until {until:.10}, SHA-256 {}",
                certificate.owner(),
                certificate.fingerprint()
            ),
        )?;
        if let Some(doubt) = certificate.doubt() {
            line("warning", &format!("{target}: {doubt}"))?;
        }
        let warning = certificate.warning(storybus_edi::now(&SystemClock));
        if let Some(warning) = warning.filter(|warning| Some(warning) != fault.as_ref()) {
            line("warning", &format!("{target}: {warning}"))?;
        }
    }
    Ok(fault.is_none())
}

fn line(word: &str, text: &str) -> Result<(), Failure> {
    output::text(&format!("{word:8} {}\n", plain(text)))
}
