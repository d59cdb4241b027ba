//! Keeps a misplaced interchange from another company's partner.
//!
//! The ids in interchanges often differ from the AS2 names, so the outbox also learns them from what it has sent.
//! An interchange with a test flag teaches it nothing about real ones.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use storybus_sender::Target;
use storybus_sender::outbox::Conn;
use storybus_sender::outbox::extension::Arg;

use crate::error::Error;
use crate::rule;

/// The name of a reference that marks an interchange with a test flag.
pub(super) const TEST_MARK: &str = "test";

/// The partners whose recipients a partner must not get.
#[derive(Debug, Clone, Default)]
pub(crate) struct OtherCompanies {
    /// Their targets, as a JSON array of rows. `None`: there are none.
    targets: Option<String>,
    /// Their targets by their AS2 names or AS4 party ids, in upper case.
    by_name: BTreeMap<String, Target>,
}

impl OtherCompanies {
    /// `own` is this partner's name, and `owners` has each partner with its name.
    pub(crate) fn new(own: &str, owners: &[(Target, String)]) -> Self {
        let others = || owners.iter().filter(|(_, name)| name != own);
        let rows = Vec::from_iter(others().map(|(target, _)| json!([target.as_str()])));
        let named = others().filter(|(_, name)| !name.eq_ignore_ascii_case(own));
        Self {
            targets: (!rows.is_empty()).then(|| Value::Array(rows).to_string()),
            by_name: named
                .map(|(target, name)| (name.to_ascii_uppercase(), target.clone()))
                .collect(),
        }
    }

    /// Refuses a recipient that one of them has had or has as its name, unless `target` has had it too.
    pub(crate) async fn check(
        &self,
        conn: &mut Conn<'_>,
        target: &Target,
        recipient: &str,
        is_test: bool,
    ) -> Result<(), Error> {
        let Some(others) = &self.targets else {
            return Ok(());
        };
        // A partner's test system has another AS2 name, and often the real one as its recipient.
        let named = self
            .by_name
            .get(&recipient.to_ascii_uppercase())
            .filter(|_| !is_test);
        let (other, why, way_out) = match (sent_to(conn, others, recipient, false).await?, named) {
            (_, Some(other)) => (
                other.to_string(),
                format!("is the name of {other}"),
                String::new(),
            ),
            (Some((other, key)), None) => {
                let why = format!("so far only {other} has had");
                let way_out = format!(
                    ". If {other} got its message {key} by mistake, run `storybus outbox release {key} --all --target {other}`"
                );
                (other, why, way_out)
            }
            (None, None) => return Ok(()),
        };
        let own = json!([[target.as_str()]]).to_string();
        if sent_to(conn, &own, recipient, is_test).await?.is_some() {
            return Ok(());
        }
        let detail = format!(
            "the interchange for {target} names the recipient {recipient}, which {why}, so it was not sent. If it is meant \
             for {other}, send it there. If both use this id, set any_recipient = true for one of them{way_out}"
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
    with_tests: bool,
) -> Result<Option<(String, String)>, Error> {
    let select = sql!(&format!(
        "SELECT target, message_key FROM (
            SELECT value ->> 0 AS target, (
                SELECT r.message_key FROM edi_references AS r
                WHERE r.name IN ('UNB.0020', 'ISA13') AND r.recipient = $2 AND r.target = value ->> 0
                    AND ($3 = 1 OR NOT EXISTS (SELECT 1 FROM edi_references AS t
                        WHERE t.message_key = r.message_key AND t.message_id = r.message_id AND t.name = '{TEST_MARK}'))
                    AND COALESCE((
                        SELECT (s.state = 'delivered' OR s.state <> 'refused'
                                AND EXISTS (SELECT 1 FROM edi_requests AS q WHERE q.message_id = s.id))
                            AND NOT EXISTS (SELECT 1 FROM edi_evidence AS e
                                WHERE e.message_id = s.id AND e.revision = 0 AND e.kind = 'release')
                        FROM sender_log AS s WHERE s.id = r.message_id), r.released = 0)
                LIMIT 1) AS message_key
            FROM {{rows}}) AS partners
        WHERE message_key IS NOT NULL LIMIT 1"
    ));
    let row = conn
        .row(
            select,
            &[
                Arg::Text(targets),
                Arg::Text(recipient),
                Arg::Int(with_tests.into()),
            ],
        )
        .await?;
    row.map(|row| Ok((row.text(0)?, row.text(1)?))).transpose()
}
