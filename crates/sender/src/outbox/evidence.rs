//! The table `sender_evidence`: answers of partners and statements of operators.

use std::sync::LazyLock;

use serde::Serialize;

use super::additions::{IS_OF_ANOTHER_OUTBOX, is_of_another_outbox};
use super::conn::{Arg, Conn, Row, Sql};
use super::write::rows;
use crate::message::PayloadHash;

/// A partner's HTTP answer.
#[derive(Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartnerResponse {
    /// The status.
    pub status: u16,
    /// The header `Content-Type`.
    pub content_type: Option<String>,
    /// The header `Location`.
    pub location: Option<String>,
    /// The first [`MAX_BODY`](Self::MAX_BODY) bytes, without our credentials. Empty in a record whose
    /// detail says that the error page is stored elsewhere, or not at all.
    pub body: Vec<u8>,
}

impl PartnerResponse {
    /// How much of a body is kept.
    pub const MAX_BODY: usize = 16 * 1024;
}

/// Without the body, which may quote the payload.
impl std::fmt::Debug for PartnerResponse {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("PartnerResponse").field(&self.status).finish()
    }
}

/// The end of an attempt, or what an operator did.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct EvidenceRecord {
    /// `answer` or `operator`.
    pub kind: String,
    /// Milliseconds since 1970.
    pub recorded_at: i64,
    /// For people.
    pub detail: Option<String>,
    /// `None`: no answer came, or this is an operator's record.
    pub response: Option<PartnerResponse>,
}

/// A row to insert.
#[derive(Clone, Serialize)]
pub(crate) struct NewEvidence {
    pub(crate) id: i64,
    number: i64,
    kind: &'static str,
    detail: Option<String>,
    status: Option<u16>,
    content_type: Option<String>,
    location: Option<String>,
    /// In hexadecimal digits, so that all rows of a step are one JSON parameter.
    body: Option<String>,
}

impl std::fmt::Debug for NewEvidence {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("NewEvidence").field(&self.id).finish()
    }
}

impl NewEvidence {
    pub(crate) fn answer(
        id: i64,
        fence: i64,
        detail: Option<String>,
        response: Option<&PartnerResponse>,
    ) -> Self {
        let hex = |response: &PartnerResponse| {
            let digits = response
                .body
                .iter()
                .take(PartnerResponse::MAX_BODY)
                .flat_map(|byte| [byte >> 4, byte & 15]);
            digits
                .filter_map(|digit| char::from_digit(digit.into(), 16))
                .collect()
        };
        Self {
            id,
            number: fence,
            kind: "answer",
            detail,
            status: response.map(|it| it.status),
            content_type: response.and_then(|it| it.content_type.clone()),
            location: response.and_then(|it| it.location.clone()),
            body: response.map(hex),
        }
    }

    pub(crate) fn body_size(&self) -> usize {
        self.body.as_ref().map_or(0, |digits| digits.len() / 2)
    }

    /// Equal for equal bodies.
    pub(crate) fn body_hash(&self) -> PayloadHash {
        PayloadHash::of(self.body.as_deref().unwrap_or_default().as_bytes())
    }

    pub(crate) fn omit_body(&mut self, why: &str) {
        self.body = None;
        self.detail = Some(match &self.detail {
            Some(detail) => format!("{detail}; {why}"),
            None => why.to_owned(),
        });
    }

    pub(super) fn operator(id: i64, fence: i64, detail: &str) -> Self {
        Self {
            kind: "operator",
            ..Self::answer(id, fence, Some(detail.to_owned()), None)
        }
    }
}

/// Of a message's answers, the first and so many of the latest are kept.
const LATEST: i64 = 9;

static USABLE: LazyLock<Sql> = LazyLock::new(|| {
    Sql::each(
        "SELECT 1 FROM sqlite_master WHERE name = 'sender_database'",
        &format!("SELECT 1 FROM unnest(ARRAY['sender_evidence', 'sender_database']) AS name,
            unnest(ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE']) AS needed
        HAVING bool_and(COALESCE(has_table_privilege(to_regclass(name), needed), false) AND NOT {IS_OF_ANOTHER_OUTBOX})"),
    )
});

static INSERT: LazyLock<Sql> = LazyLock::new(|| {
    let insert = |body| {
        format!(
            "INSERT INTO sender_evidence
                (message_id, number, kind, recorded_at, detail, status, content_type, location, body)
            SELECT CAST(value ->> 'id' AS BIGINT), CAST(value ->> 'number' AS BIGINT), value ->> 'kind', $2,
                value ->> 'detail', CAST(value ->> 'status' AS BIGINT), value ->> 'content_type',
                value ->> 'location', {body}
            FROM {{rows}} WHERE true ON CONFLICT DO NOTHING"
        )
    };
    Sql::each(
        &insert("unhex(value ->> 'body')"),
        &insert("decode(value ->> 'body', 'hex')"),
    )
});

static TRIM: LazyLock<Sql> = LazyLock::new(|| {
    let answers = "SELECT e.number FROM sender_evidence AS e
        WHERE e.message_id = sender_evidence.message_id AND e.kind = 'answer' ORDER BY e.number";
    Sql::new(&format!(
        "DELETE FROM sender_evidence
        WHERE message_id IN (SELECT CAST(value ->> 'id' AS BIGINT) FROM {{rows}}) AND kind = 'answer'
            AND number > ({answers} LIMIT 1) AND number <= ({answers} DESC LIMIT 1 OFFSET {LATEST})"
    ))
});

/// Whether the tables exist and this role may write them. Relays need them, and other commands do not.
pub(super) async fn is_usable(conn: &mut Conn<'_>) -> Result<bool, sqlx::Error> {
    Ok(conn.row(&USABLE, &[]).await?.is_some())
}

pub(super) async fn insert(conn: &mut Conn<'_>, new: &[&NewEvidence], now: i64) -> Result<(), sqlx::Error> {
    let all = rows(new);
    conn.run(&INSERT.bound(), &[Arg::Text(&all), Arg::Int(now)])
        .await?;
    let many = new.iter().filter(|it| it.number > LATEST);
    let many = Vec::from_iter(many.map(|it| serde_json::json!({"id": it.id})));
    if !many.is_empty() {
        conn.run(&TRIM, &[Arg::Text(&rows(&many))]).await?;
    }
    Ok(())
}

pub(super) async fn list(mut conn: Conn<'_>, id: i64) -> Result<Vec<EvidenceRecord>, sqlx::Error> {
    if is_of_another_outbox(&mut conn, "sender_evidence").await? {
        return Ok(Vec::new());
    }
    let select = Sql::new(
        "SELECT kind, recorded_at, detail, status, content_type, location, body
        FROM sender_evidence WHERE message_id = $1 ORDER BY number",
    );
    let read = |row: &Row| {
        let (content_type, location) = (row.text_or_null(4)?, row.text_or_null(5)?);
        let body = row.bytes_or_null(6)?.unwrap_or_default();
        let status = row.int_or_null(3)?.and_then(|status| u16::try_from(status).ok());
        Ok(EvidenceRecord {
            kind: row.text(0)?,
            recorded_at: row.int(1)?,
            detail: row.text_or_null(2)?,
            response: status.map(|status| PartnerResponse {
                status,
                content_type,
                location,
                body,
            }),
        })
    };
    conn.rows(&select, &[Arg::Int(id)])
        .await?
        .iter()
        .map(read)
        .collect()
}
