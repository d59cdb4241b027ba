//! When a message is built again under a new wire id. No partner recognises that as a repetition.

use std::fmt;

use storybus_sender::outbox::{Conn, Entry};

use crate::decision::Disposition;
use crate::error::Error;
use crate::names;
use crate::partner::Partner;
use crate::store::Store;
use crate::store::own_tables::open_own_tables;
use crate::store::requests::Request;

/// Why the next attempt has a new `Message-ID` or `eb:MessageId`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum NewIdReason {
    /// The partner has reported an error, and may remember the id as that of a failed message.
    ErrorReported,
    /// The stored request is from or to another name than the settings have now.
    NamesChanged,
    /// Other settings have changed, and the id protects nothing: the partner does not deduplicate, or
    /// has processed no attempt.
    SettingsChanged,
}

impl fmt::Display for NewIdReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ErrorReported => "the partner has reported an error",
            Self::NamesChanged => "your name or the partner's has changed",
            Self::SettingsChanged => "the settings have changed",
        })
    }
}

/// The id that a message has after an operator's resend.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ResendId {
    /// The relay repeats the stored request.
    Same,
    /// The same, unless settings have changed. They were not given.
    DependsOnSettings,
    /// The relay builds a new request.
    New(NewIdReason),
}

/// `None`: the stored request is repeated. Without a `partner`, its settings count as unchanged.
pub(crate) async fn new_id_reason(
    conn: &mut Conn<'_>,
    request: &Request,
    partner: Option<&Partner>,
    is_in_doubt: bool,
) -> Result<Option<NewIdReason>, Error> {
    if request.progress.is_spent || (!is_in_doubt && request.has_error_receipt(conn).await?) {
        return Ok(Some(NewIdReason::ErrorReported));
    }
    let Some(partner) = partner.filter(|_| !is_in_doubt) else {
        return Ok(None);
    };
    // The partner could read a request that it has confirmed, and knows it by its id.
    let confirmations = [Disposition::Processed, Disposition::Duplicate];
    if !have_settings_changed(conn, request, partner).await?
        || request.has_receipt(conn, &confirmations).await?
    {
        return Ok(None);
    }
    // An operator's word that it has not arrived may be a script's, so it does not count here.
    if !partner.dedupes() || !request.progress.may_be_processed() {
        return Ok(Some(NewIdReason::SettingsChanged));
    }
    let has_names = partner.agreement.has_names_of(&request.content(conn).await?);
    Ok((!has_names).then_some(NewIdReason::NamesChanged))
}

async fn have_settings_changed(
    conn: &mut Conn<'_>,
    request: &Request,
    partner: &Partner,
) -> Result<bool, Error> {
    if let Some(hash) = request.settings_hash(conn).await? {
        return Ok(hash != partner.settings_hash());
    }
    // An id protects nothing at a partner that does not deduplicate. The default id has both names.
    let id = names::message_id(&request.key, request.revision, partner.agreement.domain())?;
    Ok(!partner.dedupes() || request.expected.wire_id != id)
}

impl Store {
    /// The id that each of these messages has after a resend with an operator's confirmation, if the relay
    /// has the settings of `partner`. `None`: the message has no stored request.
    pub async fn resend_ids(
        &self,
        entries: &[Entry],
        partner: Option<&Partner>,
    ) -> Result<Vec<Option<ResendId>>, Error> {
        let mut session = open_own_tables(&self.outbox).await?;
        let mut ids = Vec::with_capacity(entries.len());
        for entry in entries {
            let conn = &mut session.conn();
            let Some(request) = Request::latest(conn, entry.id).await? else {
                ids.push(None);
                continue;
            };
            ids.push(Some(
                match new_id_reason(conn, &request, partner, false).await? {
                    Some(reason) => ResendId::New(reason),
                    None if partner.is_some() => ResendId::Same,
                    None => ResendId::DependsOnSettings,
                },
            ));
        }
        session.close().await;
        Ok(ids)
    }
}
