//! The messages in the files of `storybus publish` and `storybus validate`.

use std::borrow::Cow;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::anyhow;
use serde::de::IgnoredAny;

use crate::output;
use crate::text_file::{self, Text, TextError};

/// The longest request body that a bus takes. It answers a message over 240,000 bytes with a rejection; what is longer than this
/// it would cut off.
const MAX_BODY: usize = 262_144;
/// The longest file with a message on each line.
const MAX_LINES_FILE: usize = 64 * 1024 * 1024;
/// How many bytes of files are kept between the check and the publish; the others are read again.
const KEPT_BYTES: usize = 16 * 1024 * 1024;

/// A message, with the name of its file and line.
pub(crate) struct Message {
    pub(super) name: String,
    /// The line of its file on which its text begins.
    pub(crate) line: usize,
    pub(crate) text: String,
}

/// A file that was checked.
pub(super) struct Checked<'a> {
    file: &'a Path,
    /// How many messages it has.
    pub(super) count: usize,
    /// Unless there are too many to keep them.
    messages: Option<Vec<Message>>,
}

impl Checked<'_> {
    pub(super) fn messages(self) -> anyhow::Result<Vec<Message>> {
        match self.messages {
            Some(messages) => Ok(messages),
            None => within_limit(split(self.file, read(self.file)?.text)),
        }
    }
}

/// Reads all files before the first is published: a wrong name should not be found half-way.
pub(super) fn check(files: &[PathBuf]) -> anyhow::Result<Vec<Checked<'_>>> {
    let (mut checked, mut kept) = (Vec::new(), 0);
    for file in files {
        let text = read_with_note(file)?;
        // Only a regular file gives its content twice.
        let keep = kept + text.len() <= KEPT_BYTES || !file.is_file();
        if keep {
            kept += text.len();
        }
        let messages = within_limit(split(file, text))?;
        checked.push(Checked {
            file,
            count: messages.len(),
            messages: keep.then_some(messages),
        });
    }
    Ok(checked)
}

/// The messages of a file, also those that are too large for a bus.
pub(crate) fn messages(file: &Path) -> anyhow::Result<Vec<Message>> {
    Ok(split(file, read_with_note(file)?))
}

fn within_limit(messages: Vec<Message>) -> anyhow::Result<Vec<Message>> {
    match messages.iter().find(|message| message.text.len() > MAX_BODY) {
        Some(message) => Err(too_large(&name_of(Path::new(&message.name)))),
        None => Ok(messages),
    }
}

/// The file as one message, or a message for each line.
fn split(file: &Path, text: String) -> Vec<Message> {
    let lines = || {
        (1..)
            .zip(text.lines())
            .filter(|(_, line)| !line.trim().is_empty())
    };
    let is_object =
        |line: &str| line.trim_start().starts_with('{') && serde_json::from_str::<IgnoredAny>(line).is_ok();
    let is_envelope =
        |line: &str| line.starts_with('{') && line.contains("\"message_id\"") && is_object(line);
    // The first line may be the damaged one.
    let has_lines = lines().next().is_some_and(|(_, first)| is_object(first))
        || (lines().any(|(_, line)| is_envelope(line)) && serde_json::from_str::<IgnoredAny>(&text).is_err());
    if lines().nth(1).is_none() || !has_lines {
        let name = file.display().to_string();
        return vec![Message { name, line: 1, text }];
    }
    let message = |(line, text): (usize, &str)| Message {
        name: format!("{}:{line}", file.display()),
        line,
        text: text.to_owned(),
    };
    lines().map(message).collect()
}

fn read_with_note(file: &Path) -> anyhow::Result<String> {
    let Text { text, recoded } = read(file)?;
    if let Some(recoded) = recoded {
        output::note(&format!("{}: {recoded}", file.display()));
    }
    Ok(text)
}

fn read(file: &Path) -> anyhow::Result<Text> {
    let read = if file.as_os_str() == "-" {
        text_file::read_from(io::stdin().lock(), MAX_LINES_FILE)
    } else {
        text_file::read(file, MAX_LINES_FILE)
    };
    read.map_err(|error| match error {
        TextError::TooLarge { .. } => anyhow!(
            "{}; a message may have 240,000 bytes, and a file with a message on each line 64 MiB",
            error.of(name_of(file))
        ),
        _ => anyhow!(error.of(name_of(file))),
    })
}

fn too_large(name: &str) -> anyhow::Error {
    let error = TextError::TooLarge { most: MAX_BODY }.of(name);
    anyhow!("{error}; a message may have 240,000 bytes: send references instead of content")
}

fn name_of(file: &Path) -> Cow<'_, str> {
    if file.as_os_str() == "-" {
        "standard input".into()
    } else {
        file.to_string_lossy()
    }
}
