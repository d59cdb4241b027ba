//! Reserves the references of interchanges whose attempts a failover or a restore may have lost.
//!
//! After a plain `INSERT`, only the first attempt reserves them. Without them, a document that is built
//! again would go out a second time, and an acknowledgment would not find its interchange.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use async_trait::async_trait;
use serde_json::{Value, json};
use storybus_sender::outbox::Conn;
use storybus_sender::outbox::extension::Arg;
use storybus_sender::transport::AttemptRecovery;
use storybus_sender::{Outbox, Target};

use super::Store;
use super::own_tables::open_own_tables;
use super::references::{Reservation, keep_if_ok, savepoint};
use super::targets::TargetSet;
use super::writer::{Writer, share_of_turn};
use crate::checks::Checks;
use crate::error::Error;
use crate::interchange::{Interchange, Standard};

#[derive(Debug)]
pub(crate) struct LostAttempts {
    outbox: Outbox,
    writer: Writer,
    /// By partner. For any other partner, the references that are unique by default are reserved.
    own_checks: Mutex<BTreeMap<String, Checks>>,
}

impl LostAttempts {
    pub(super) fn new(outbox: Outbox, writer: Writer) -> Self {
        Self {
            outbox,
            writer,
            own_checks: Mutex::default(),
        }
    }

    /// Notes which references are unique for a partner.
    pub(crate) fn set_checks(&self, target: &Target, checks: Option<&Checks>) {
        match checks.filter(|checks| checks.names_unique_references()) {
            Some(checks) => self.own_checks().insert(target.to_string(), checks.clone()),
            None => self.own_checks().remove(target.as_str()),
        };
    }

    fn own_checks(&self) -> MutexGuard<'_, BTreeMap<String, Checks>> {
        self.own_checks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reserves for one message in doubt, unless it has a stored request, or another one has its references.
    pub(super) async fn reserve(&self, conn: &mut Conn<'_>, id: i64) -> Result<(), Error> {
        let select = sql!(
            "SELECT target, key, payload, (SELECT count(*) FROM edi_references WHERE message_key = key AND message_id = id)
            FROM sender_log WHERE id = $1 AND NOT EXISTS (SELECT 1 FROM edi_requests WHERE message_id = id)"
        );
        let Some(row) = conn.row(select, &[Arg::Int(id)]).await? else {
            return Ok(());
        };
        let Ok(target) = Target::new(row.text(0)?) else {
            return Ok(());
        };
        let key = row.text(1)?;
        let checks = self.own_checks().get(target.as_str()).cloned();
        let sent = match &checks {
            // A command that does not know the partner may have reserved the default references.
            Some(checks) => checks
                .verify(&target, Some(&key), &row.bytes(2)?)
                .ok()
                .map(|(sent, _)| sent),
            None if row.int(3)? == 0 => Interchange::parse(&row.bytes(2)?).ok(),
            None => None,
        };
        let Some(sent) = sent else {
            return Ok(());
        };
        savepoint(conn).await?;
        let reservation = Reservation::new(&sent, &checks.unwrap_or_default());
        let reserved = reservation.insert(conn, &target, id, &key).await;
        match keep_if_ok(conn, reserved).await {
            Err(Error::Refused { .. }) => Ok(()),
            other => other,
        }
    }

    /// The interchanges in doubt that may lack references. It reads the whole backlog, so it takes no lock.
    async fn find(&self, targets: &TargetSet) -> Result<Vec<i64>, Error> {
        let select = sql!(&format!(
            "SELECT id, substr(payload, 1, 64) FROM sender_log
            WHERE state IN ('pending', 'parked') AND target <> 'bus' AND {} AND unsure_since IS NOT NULL
                AND NOT EXISTS (SELECT 1 FROM edi_requests WHERE message_id = id)
                AND (target IN (SELECT value ->> 0 FROM {{rows}})
                    OR NOT EXISTS (SELECT 1 FROM edi_references WHERE message_key = key AND message_id = id))",
            TargetSet::contains_sql("$2", "target")
        ));
        let with_own_checks =
            Value::from_iter(self.own_checks().keys().map(|name| json!([name]))).to_string();
        let args = [with_own_checks.as_str(), targets.as_parameter()].map(Arg::Text);
        let mut session = open_own_tables(&self.outbox).await?;
        let rows = session.search(select, &args).await;
        session.close().await;
        let mut ids = Vec::new();
        for row in rows? {
            if Standard::of(&row.bytes(1)?).is_some() {
                ids.push(row.int(0)?);
            }
        }
        // Of two copies of a document, the older one gets the number.
        ids.sort_unstable();
        Ok(ids)
    }

    /// Returns whether these targets had such interchanges.
    pub(crate) async fn reserve_for(&self, targets: &TargetSet) -> Result<bool, Error> {
        let ids = self.find(targets).await?;
        self.reserve_all(&ids).await?;
        Ok(!ids.is_empty())
    }

    async fn reserve_all(&self, ids: &[i64]) -> Result<(), Error> {
        let mut left = ids.iter();
        while left.len() > 0 {
            let mut turn = self.writer.turn().await?;
            for id in share_of_turn(&mut left) {
                self.reserve(&mut turn.conn(), *id).await?;
            }
            turn.commit().await?;
        }
        Ok(())
    }
}

/// Without the EDI tables no interchange can be sent, and the relay's other targets must go on.
fn allow_missing_tables<T: Default>(result: Result<T, Error>) -> Result<T, Error> {
    match result {
        Err(Error::NoTables) => Ok(T::default()),
        other => other,
    }
}

#[async_trait]
impl AttemptRecovery for LostAttempts {
    async fn find_messages(&self) -> Result<Vec<i64>, Box<dyn std::error::Error + Send + Sync>> {
        Ok(allow_missing_tables(self.find(&TargetSet::default()).await)?)
    }

    async fn recover(&self, ids: &[i64]) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        Ok(allow_missing_tables(self.reserve_all(ids).await)?)
    }
}

impl Store {
    /// Reserves the references of the interchanges that a failover or a restore has put in doubt, for one
    /// partner or for all. Returns whether there were any.
    ///
    /// A running relay does that by itself. Call it after [`Outbox::mark_restored`] or [`Outbox::notice_failover`].
    pub async fn reserve_lost_attempts(&self, target: Option<&Target>) -> Result<bool, Error> {
        self.lost_attempts
            .reserve_for(&TargetSet::from_iter(target))
            .await
    }
}
