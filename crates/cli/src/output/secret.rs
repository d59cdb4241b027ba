//! A secret that the bus shows once: on the terminal, or in a file that only its owner reads.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow};
use clap::Args;
use serde_json::{Map, Value};
use storybus_protocol::admin::ClientSecret;
use storybus_protocol::id::SecretId;

use super::print::{self, note};
use super::table::{self, Cell, Fields, Tone};
use crate::exit::Failure;
use crate::private_file;

/// Where a new secret goes.
#[derive(Debug, Clone, Args)]
pub struct SecretFile {
    /// Write the secret to a new file (mode 600) instead of printing it. --client-secret-file reads such a file
    #[arg(long, value_name = "FILE")]
    pub(crate) secret_file: Option<PathBuf>,
}

/// Whether a text that was given as a client id may be a secret. The bus generates ids of 21 characters, and secrets of 43.
pub(crate) fn looks_like_secret(client_id: &str) -> bool {
    client_id.len() >= 40
}

/// A client id for an error, which may end in a log.
pub(crate) fn shown_client_id(client_id: &str) -> &str {
    match looks_like_secret(client_id) {
        true => "the client id (it looks like a secret)",
        false => client_id,
    }
}

/// Whether the file can take the secret, before there is one.
pub(crate) fn check(file: Option<&Path>) -> Result<(), Failure> {
    let Some(file) = file else { return Ok(()) };
    if file.exists() {
        // It may hold a secret that is in use.
        return Err(Failure::unusable(format!(
            "{} already exists; give the name of a new file",
            file.display()
        )));
    }
    private_file::check(file).map_err(|e| Failure::unusable(format!("cannot write {}: {e}", file.display())))
}

/// A secret in the only answer that shows it.
pub(crate) struct NewSecret<'a> {
    pub(crate) id: &'a SecretId,
    pub(crate) secret: &'a ClientSecret,
    /// The JSON text of that answer.
    pub(crate) answer: &'a str,
    /// What a file gets in place of the secret alone.
    pub(crate) file_text: Option<String>,
}

impl NewSecret<'_> {
    /// Writes the secret to the file, or prints it after the other fields.
    pub(crate) fn hand_over(
        &self,
        file: Option<&Path>,
        json: bool,
        mut fields: Fields,
    ) -> Result<(), Failure> {
        let secret = match file {
            Some(file) => {
                let alone = format!("{}\n", self.secret.0);
                private_file::write(file, self.file_text.as_ref().unwrap_or(&alone).as_bytes()).map_err(|e| {
                    anyhow!(
                        "it was created, but its secret cannot be written to {}: {e}\n  The secret is lost: create another with storybus secrets create, and delete this one with storybus secrets delete",
                        file.display()
                    )
                })?;
                if json {
                    return print_members(self.answer, Some(self.secret));
                }
                Cell::new(format!("in {}", file.display()))
            }
            None if json => return print::answer(self.answer),
            None => Cell::new(&self.secret.0).toned(Tone::Warn),
        };
        fields.extend([("secret id", Cell::value(self.id)), ("secret", secret)]);
        table::fields(&fields)?;
        if file.is_none() {
            note("This secret is shown only once; the bus stores only its hash.");
        }
        Ok(())
    }
}

/// Prints the members of an answer as JSON, except a secret that is in a file.
pub(crate) fn print_members(answer: &str, except: Option<&ClientSecret>) -> Result<(), Failure> {
    let mut members: Map<String, Value> = serde_json::from_str(answer).context("cannot read the answer")?;
    members.retain(|_, value| except.is_none_or(|secret| *value != secret.0));
    print::value(&members.into())
}
