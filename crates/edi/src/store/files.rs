//! Tells a repetition of a file from a file that returns to earlier content.
//!
//! A file that is no interchange has its content's hash as its key. So when a price goes from 9.90 to 4.90
//! and back, the third list has the key of the first, although the partner needs it.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::{Value, json};
use storybus_sender::message::PayloadHash;
use storybus_sender::outbox::extension::{Arg, Row};
use storybus_sender::outbox::{Conn, Enqueued, State};
use storybus_sender::{Key, Message};

use super::search::{FILE_NAME, FILE_PATH, index_file};
use crate::checks::{Checks, content_key};
use crate::document_name::file_name_in;
use crate::error::Error;
use crate::rule;

/// A message of the outbox that was made from a file.
struct StoredFile {
    id: i64,
    key: String,
    state: State,
    /// The key that its content gives. A plain `INSERT` into SQLite has no hash before its first attempt.
    content_key: Option<String>,
}

impl StoredFile {
    fn read(row: &Row) -> Result<Self, Error> {
        let hash = row.bytes_or_null(3)?.and_then(|hash| hash.try_into().ok());
        Ok(Self {
            id: row.int(0)?,
            key: row.text(1)?,
            state: State::parse(&row.text(2)?).unwrap_or(State::Pending),
            content_key: hash.map(|hash| content_key(&PayloadHash(hash))),
        })
    }

    fn has_content_of(&self, message: &Message) -> bool {
        self.content_key.as_deref() == Some(message.key.as_str())
    }

    fn into_known(self) -> (Enqueued, Option<Key>) {
        let Self { id, key, state, .. } = self;
        (Enqueued::Known { id, state }, Key::new(key).ok())
    }
}

/// Enqueues a file that is no interchange. Returns its key too, if the outbox has it under another one.
pub(super) async fn enqueue(
    conn: &mut Conn<'_>,
    checks: &Checks,
    message: &Message,
    path: Option<&Path>,
) -> Result<(Enqueued, Option<Key>), Error> {
    let name = file_name_in(message.content_type.as_deref()).map(|name| (FILE_NAME, name));
    // A digest, because a path can be too long for an index.
    let path = path.map(|it| {
        (
            FILE_PATH,
            PayloadHash::of(it.as_os_str().as_encoded_bytes()).to_string(),
        )
    });
    let sources = Vec::from_iter(path.into_iter().chain(name));
    let (enqueued, key) = match storybus_sender::enqueue(conn.reborrow(), message).await? {
        known @ Enqueued::Known { .. }
            if message.key.as_str() != content_key(&PayloadHash::of(&message.body)) =>
        {
            return Ok((known, None));
        }
        known @ Enqueued::Known { id, .. } => {
            // By their names alone, a repeated `send a/invoice.xml b/invoice.xml` would look like a feed.
            for (kind, source) in &sources {
                if let Some(newest) = newest_from(conn, message, (kind, source)).await?
                    && newest.has_content_of(message)
                {
                    return Ok(newest.into_known());
                }
            }
            match newest_since(conn, message, id).await? {
                Some(newest) if newest.has_content_of(message) => newest.into_known(),
                Some(newest) => enqueue_reverted(conn, checks, message, &newest).await?,
                None => (known, None),
            }
        }
        new @ Enqueued::New { .. } => (new, None),
    };
    for (kind, source) in &sources {
        let key = key.as_ref().unwrap_or(&message.key).as_str();
        index_file(
            conn,
            enqueued.id(),
            (message.target.as_str(), key),
            (kind, source),
        )
        .await?;
    }
    Ok((enqueued, key))
}

/// Enqueues known bytes that follow another file, if the partner's settings allow that.
async fn enqueue_reverted(
    conn: &mut Conn<'_>,
    checks: &Checks,
    message: &Message,
    newest: &StoredFile,
) -> Result<(Enqueued, Option<Key>), Error> {
    let Message { target, key, .. } = message;
    if !checks.sends_reverted_files {
        let detail = format!(
            "not sent: an earlier file for {target} has the same bytes ({key}), and another one has come since. If this is a copy, delete it. If the \
             partner needs it, as a price list that returns to an earlier price, set send_reverted_files = true for \
             {target}, or use `storybus send --key`"
        );
        return Err(Error::refused(rule::REVERTED_FILE, detail));
    }
    let key = Key::new(format!("{key}-{}", newest.id)).map_err(|invalid| Error::Enqueue(invalid.into()))?;
    let message = Message {
        key,
        ..message.clone()
    };
    let enqueued = storybus_sender::enqueue(conn.reborrow(), &message).await?;
    Ok((enqueued, Some(message.key)))
}

/// The partner's newest message that has come under this name, or from this path.
async fn newest_from(
    conn: &mut Conn<'_>,
    message: &Message,
    (kind, source): (&str, &str),
) -> Result<Option<StoredFile>, Error> {
    let select = sql!(
        "SELECT id, key, state, payload_hash FROM sender_log WHERE id = (
            SELECT max(released) FROM edi_references
            WHERE reference = $2 AND name = $3 AND sender = '' AND recipient = '' AND target = $1 AND series = '')"
    );
    let source = source.replace('\0', "");
    let args = [message.target.as_str(), &source, kind].map(Arg::Text);
    conn.row(select, &args)
        .await?
        .as_ref()
        .map(StoredFile::read)
        .transpose()
}

/// The partner's newest message that is no interchange, unless that is the one with this id.
async fn newest_since(conn: &mut Conn<'_>, message: &Message, id: i64) -> Result<Option<StoredFile>, Error> {
    // `target || ''` leaves only the index of the ids, in which the search ends at its first match.
    let select = sql!(
        "SELECT id, key, state, payload_hash FROM sender_log WHERE id > $2 AND target || '' = $1
            AND NOT EXISTS (SELECT 1 FROM edi_references
                WHERE message_key = key AND message_id = id AND name IN ('UNB.0020', 'ISA13'))
        ORDER BY id DESC LIMIT 1"
    );
    let args = [Arg::Text(message.target.as_str()), Arg::Int(id)];
    conn.row(select, &args)
        .await?
        .as_ref()
        .map(StoredFile::read)
        .transpose()
}

/// For each message, whether it is a file whose key the outbox or an earlier message of the batch has. What
/// happens to such a file depends on all files before it.
pub(super) async fn find_known(
    conn: &mut Conn<'_>,
    checks: &Checks,
    messages: &[Message],
) -> Result<Vec<bool>, Error> {
    let select = sql!(
        "SELECT s.key FROM {rows} CROSS JOIN sender_log AS s WHERE s.target = value ->> 0 AND s.key = value ->> 1"
    );
    let is_file = |it: &&Message| checks.is_other_format(&it.body);
    let files = messages.iter().filter(is_file);
    let files = Vec::from_iter(files.map(|it| json!([it.target.as_str(), it.key.as_str()])));
    let mut keys = BTreeSet::new();
    if !files.is_empty() {
        for row in conn
            .rows(select, &[Arg::Text(&Value::from(files).to_string())])
            .await?
        {
            keys.insert(row.text(0)?);
        }
    }
    Ok(Vec::from_iter(
        messages
            .iter()
            .map(|it| is_file(&it) && !keys.insert(it.key.to_string())),
    ))
}
