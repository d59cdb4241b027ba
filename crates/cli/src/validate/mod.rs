//! `storybus validate`: checks messages and the order of their stories without a bus.

mod lines;

use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::Args;
use serde::Serialize;
use serde_json::json;
use storybus_core::ops::publish::{Validation, Validator};
use storybus_protocol::Violation;

use self::lines::Lines;
use crate::exit::{self, Failure};
use crate::output;
use crate::output::json::plain;
use crate::publish::input::{self, Message};

/// `storybus validate`.
#[derive(Debug, Args)]
#[command(
    after_help = "A file contains one SOM envelope, or one on each line (up to 64 MiB). Each message gets the answer of an empty bus to which
the earlier ones were published, in the order of the files and lines. Only a producer's permissions are not checked.

Each finding is a line FILE:LINE: error: RULE at PATH: TEXT. A warning is something that the bus tolerates.

Exit codes: 0 all valid; 3 some invalid; 2 a file or a flag cannot be used.

Examples:
  storybus validate events/story/[1-5]-*.json
  storybus validate --json day.ndjson
  storybus validate --independent fixtures/*.json"
)]
pub struct ValidateArgs {
    /// Message files; - reads standard input
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Refuse types that SOM 1.0 does not know, as a strict workspace does
    #[arg(long)]
    strict: bool,
    /// Check each message alone, without the order of stories and the reuse of IDs
    #[arg(long)]
    independent: bool,
    /// Print one line of JSON for each message
    #[arg(long)]
    json: bool,
}

/// A violation, with the line of its file.
#[derive(Serialize)]
struct Finding {
    line: usize,
    #[serde(flatten)]
    violation: Violation,
}

/// The result for one message, as `--json` prints it.
#[derive(Serialize)]
struct Report {
    file: String,
    line: usize,
    valid: bool,
    duplicate: bool,
    message_id: Option<String>,
    violations: Vec<Finding>,
    tolerated: Vec<Finding>,
}

/// Checks all files, also after one that cannot be read.
pub fn validate(args: &ValidateArgs) -> Result<u8, Failure> {
    let mut validator = Validator::new(args.strict);
    let mut out = BufWriter::new(output::stdout());
    let (mut valid, mut invalid, mut unreadable) = (0, 0, 0);
    for file in &args.files {
        let messages = match input::messages(file) {
            Ok(messages) => messages,
            Err(error) => {
                unreadable += 1;
                if args.json {
                    let error = json!({"exit_code": exit::UNUSABLE, "message": error.to_string()});
                    let document = json!({"file": file.to_string_lossy(), "error": error});
                    writeln!(out, "{}", output::line(&document.to_string())).context("cannot write")?;
                }
                output::note(&format!("storybus: {}", plain(&error.to_string())));
                continue;
            }
        };
        for message in messages {
            if args.independent {
                validator = Validator::new(args.strict);
            }
            let report = Report::new(file, &message, validator.check(message.text.as_bytes()));
            *(if report.valid { &mut valid } else { &mut invalid }) += 1;
            let text = match args.json {
                true => output::line(&serde_json::to_string(&report).context("cannot write")?) + "\n",
                false => report.text(),
            };
            out.write_all(text.as_bytes()).context("cannot write")?;
        }
        out.flush().context("cannot write")?;
    }
    if !args.json {
        let files = match unreadable {
            0 => String::new(),
            1 => "; 1 file not read".to_owned(),
            _ => format!("; {unreadable} files not read"),
        };
        writeln!(out, "{valid} valid, {invalid} invalid{files}").context("cannot write")?;
    }
    out.flush().context("cannot write")?;
    Ok(match (unreadable, invalid) {
        (0, 0) => exit::DONE,
        (0, _) => exit::REFUSED,
        _ => exit::UNUSABLE,
    })
}

impl Report {
    fn new(file: &Path, message: &Message, validation: Validation) -> Self {
        let mut lines = Lines::of(&message.text);
        let mut locate = |violations: Vec<Violation>| -> Vec<Finding> {
            let finding = |mut violation: Violation| {
                let before = match (&violation.path, validation.offset) {
                    (None, Some(offset)) => lines.before_offset(offset),
                    (path, _) => lines.before_value(path.as_deref().unwrap_or_default()),
                };
                let line = message.line + before;
                if let (None, Some(offset)) = (&violation.path, validation.offset) {
                    // The bus counts bytes, which an editor does not show.
                    let place = format!("at line {line}, column {}", lines.column_of(offset));
                    violation.message = violation.message.replace(&format!("at byte {offset}"), &place);
                }
                Finding { line, violation }
            };
            violations.into_iter().map(finding).collect()
        };
        Self {
            file: file.display().to_string(),
            line: message.line,
            valid: validation.violations.is_empty(),
            duplicate: validation.duplicate,
            message_id: validation.message_id,
            violations: locate(validation.violations),
            tolerated: locate(validation.tolerated),
        }
    }

    /// In the form of a compiler's messages, which editors and CI systems link to the line.
    fn text(&self) -> String {
        let errors = self.violations.iter().map(|finding| ("error", finding));
        let warnings = self.tolerated.iter().map(|finding| ("warning", finding));
        let line = |(level, Finding { line, violation }): (&str, &Finding)| {
            let Violation { rule, message, .. } = violation;
            let place = match violation.path.as_deref() {
                None | Some("") => String::new(),
                Some(path) => format!(" at {path}"),
            };
            let text = format!("{}:{line}: {level}: {rule}{place}: {message}", self.file);
            format!("{}\n", plain(&text))
        };
        errors.chain(warnings).map(line).collect()
    }
}
