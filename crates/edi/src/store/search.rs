//! Finds messages by what a partner calls them: a document's number, a control number, or a file's name.

use std::collections::BTreeSet;

use storybus_sender::outbox::extension::Arg;
use storybus_sender::outbox::{Conn, Entry};

use super::Store;
use super::documents::payload;
use super::own_tables::open_own_tables;
use super::references::spellings;
use crate::checks::is_identifying;
use crate::document_name;
use crate::error::Error;
use crate::interchange::document::without_zeros;
use crate::interchange::element::is_document_number;
use crate::interchange::{Interchange, ORDER, Reference};

/// How many messages without reserved references are read in a search.
const UNRESERVED_READ: usize = 1_000;
/// So many of the newest messages are searched for a name even if that is in no index.
const NEWEST_NAMES: usize = 20_000;

/// The kinds of reference for a file's name, and for the digest of its path.
pub(crate) const FILE_NAME: &str = "file";
pub(crate) const FILE_PATH: &str = "file path";

/// Stores a message's file name or path as a reference that collides with none, so that an index finds it.
pub(crate) async fn index_file(
    conn: &mut Conn<'_>,
    id: i64,
    (target, key): (&str, &str),
    (kind, name): (&str, &str),
) -> Result<(), Error> {
    let insert = sql!(
        "INSERT INTO edi_references (target, name, reference, sender, recipient, series, released, message_id, message_key)
         VALUES ($1, $5, $2, '', '', '', $3, $3, $4) ON CONFLICT DO NOTHING"
    );
    let name = name.replace('\0', "");
    let args = [
        Arg::Text(target),
        Arg::Text(&name),
        Arg::Int(id),
        Arg::Text(key),
        Arg::Text(kind),
    ];
    conn.run(insert, &args).await?;
    Ok(())
}

fn names_document(name: &str) -> bool {
    is_document_number(name) || name == ORDER
}

/// Its references, if it is an interchange.
async fn references(conn: &mut Conn<'_>, id: i64) -> Result<Vec<Reference>, Error> {
    let parsed = Interchange::parse(&payload(conn, id).await?);
    Ok(parsed.map(|it| it.references).unwrap_or_default())
}

impl Store {
    /// The targets and keys of the messages that have this number or file name, the oldest first. Leading
    /// zeros of a number do not matter.
    pub async fn search(&self, text: &str) -> Result<Vec<(String, String)>, Error> {
        let indexed = sql!(
            "SELECT s.id, s.target, s.key FROM {rows} CROSS JOIN edi_references AS r CROSS JOIN sender_log AS s
             WHERE r.reference = value ->> 'reference' AND s.id = r.message_id"
        );
        // A name is indexed with its first request, which earlier releases did not do.
        let named = sql!(&format!(
            "SELECT id, target, key FROM sender_log
             WHERE id IN (SELECT id FROM sender_log WHERE state IN ('pending', 'parked') AND target <> 'bus'
                    UNION SELECT id FROM sender_log WHERE id > (SELECT max(id) FROM sender_log) - {NEWEST_NAMES})
                AND substr(content_type, length(content_type) - length($1) + 1) = $1"
        ));
        // A plain INSERT has no references before its first request.
        let unreserved = sql!(&format!(
            "SELECT id, target, key FROM sender_log WHERE state IN ('pending', 'parked') AND target <> 'bus'
                AND NOT EXISTS (SELECT 1 FROM edi_references WHERE message_key = key AND message_id = id)
             ORDER BY id DESC LIMIT {UNRESERVED_READ}"
        ));
        let parameter = format!("; {}", document_name::parameter("name", text));
        let mut session = open_own_tables(&self.outbox).await?;
        let conn = &mut session.conn();
        let mut rows = conn.rows(indexed, &[Arg::Text(&spellings(text))]).await?;
        rows.extend(conn.rows(named, &[Arg::Text(&parameter)]).await?);
        let is_meant =
            |it: &Reference| is_identifying(&it.name) && without_zeros(&it.value) == without_zeros(text);
        for row in conn.rows(unreserved, &[]).await? {
            if references(conn, row.int(0)?).await?.iter().any(is_meant) {
                rows.push(row);
            }
        }
        session.close().await;
        let mut found = BTreeSet::new();
        for row in rows {
            found.insert((row.int(0)?, row.text(1)?, row.text(2)?));
        }
        Ok(found.into_iter().map(|(_, target, key)| (target, key)).collect())
    }

    /// The numbers of the documents in each of these messages.
    pub async fn document_numbers(&self, entries: &[&Entry]) -> Result<Vec<Vec<String>>, Error> {
        let reserved = sql!(
            "SELECT name, reference FROM edi_references WHERE message_key = $1 AND message_id = $2 ORDER BY reference"
        );
        let mut session = open_own_tables(&self.outbox).await?;
        let conn = &mut session.conn();
        let mut all = Vec::with_capacity(entries.len());
        for entry in entries {
            let mut found = Vec::new();
            for row in conn
                .rows(reserved, &[Arg::Text(&entry.key), Arg::Int(entry.id)])
                .await?
            {
                found.push((row.text(0)?, row.text(1)?));
            }
            if found.iter().all(|(name, _)| !is_identifying(name)) {
                found.extend(
                    references(conn, entry.id)
                        .await?
                        .into_iter()
                        .map(|it| (it.name, it.value)),
                );
            }
            found.retain(|(name, _)| names_document(name));
            all.push(found.into_iter().map(|(_, number)| number).collect());
        }
        session.close().await;
        Ok(all)
    }
}
