//! Keeps a misplaced interchange from another company's partner.
//!
//! The ids in interchanges often differ from the AS2 names, so the outbox learns them from what it has sent.

use serde_json::{Value, json};
use storybus_sender::Target;
use storybus_sender::outbox::Conn;
use storybus_sender::outbox::extension::Arg;

use crate::error::Error;
use crate::rule;

/// The partners whose recipients a partner must not get, as a JSON array of rows. `None`: there are none.
#[derive(Debug, Clone, Default)]
pub(crate) struct OtherCompanies(Option<String>);

impl OtherCompanies {
    pub(crate) fn new<'a>(targets: impl IntoIterator<Item = &'a Target>) -> Self {
        let rows = Vec::from_iter(targets.into_iter().map(|it| json!([it.as_str()])));
        Self((!rows.is_empty()).then(|| Value::Array(rows).to_string()))
    }

    /// Refuses a recipient that one of them has had, unless `target` has had it too.
    pub(crate) async fn check(
        &self,
        conn: &mut Conn<'_>,
        target: &Target,
        recipient: &str,
    ) -> Result<(), Error> {
        let Some(others) = &self.0 else {
            return Ok(());
        };
        let Some((other, key)) = sent_to(conn, others, recipient).await? else {
            return Ok(());
        };
        let own = json!([[target.as_str()]]).to_string();
        if sent_to(conn, &own, recipient).await?.is_some() {
            return Ok(());
        }
        let detail = format!(
            "the interchange for {target} names the recipient {recipient}, which so far only {other} has had, so it \
             was not sent. If it is meant for {other}, send it there. If both use this id, set any_recipient = true for \
             one of them. If {other} got its message {key} by mistake, run `storybus outbox release {key} --all --target {other}`"
        );
        Err(Error::refused(rule::WRONG_RECIPIENT, detail))
    }
}

/// The target and the key of an interchange for this recipient that went to one of these partners.
///
/// One that is only enqueued does not count, or two misplaced ones would vouch for each other. Neither does
/// one that an operator has dropped or released.
async fn sent_to(
    conn: &mut Conn<'_>,
    targets: &str,
    recipient: &str,
) -> Result<Option<(String, String)>, Error> {
    let select = sql!(
        "SELECT target, message_key FROM (
            SELECT value ->> 0 AS target, (
                SELECT r.message_key FROM edi_references AS r
                WHERE r.name IN ('UNB.0020', 'ISA13') AND r.recipient = $2 AND r.target = value ->> 0
                    AND COALESCE((
                        SELECT (s.state = 'delivered' OR s.state <> 'refused'
                                AND EXISTS (SELECT 1 FROM edi_requests AS q WHERE q.message_id = s.id))
                            AND NOT EXISTS (SELECT 1 FROM edi_evidence AS e
                                WHERE e.message_id = s.id AND e.revision = 0 AND e.kind = 'release')
                        FROM sender_log AS s WHERE s.id = r.message_id), r.released = 0)
                LIMIT 1) AS message_key
            FROM {rows}) AS partners
        WHERE message_key IS NOT NULL LIMIT 1"
    );
    let row = conn
        .row(select, &[Arg::Text(targets), Arg::Text(recipient)])
        .await?;
    row.map(|row| Ok((row.text(0)?, row.text(1)?))).transpose()
}
