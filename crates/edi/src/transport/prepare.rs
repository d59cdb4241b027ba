//! Finds or stores the request of an attempt. No byte is sent before this has committed.

use std::sync::Arc;
use std::time::Duration;

use storybus_sender::answer::{About, Answer, Left};
use storybus_sender::outbox::Conn;
use storybus_sender::transport::{Claimed, Outgoing};

use crate::crypto::offload;
use crate::decision::{Expected, rejection};
use crate::error::Error;
use crate::interchange::Interchange;
use crate::partner::Partner;
use crate::store::Store;
use crate::store::doubts::proof_of_arrival;
use crate::store::originals::CorrectedDocuments;
use crate::store::references::Reservation;
use crate::store::requests::{NewRequest, Request, is_claimed};
use crate::store::search::{FILE_NAME, index_file};
use crate::wire_id::new_id_reason;
use crate::{document_name, rule};

/// A larger message has the transaction for itself: a shared one would copy its request.
const MAX_SHARING_BYTES: usize = 256 * 1024;

pub(super) enum Prepared {
    /// Post this header and body.
    Send(Vec<u8>, Expected),
    /// The attempt ends without a request.
    Skip(Answer),
    /// It corrects the unfinished message with this key.
    AwaitOriginal(String),
}

/// Everything that is stored before the first attempt of a revision.
struct Draft {
    revision: i64,
    request: NewRequest,
    settings_hash: String,
    reservation: Option<Reservation>,
    corrected: Option<CorrectedDocuments>,
    ack_within: Option<Duration>,
}

pub(super) async fn prepare(
    partner: &Arc<Partner>,
    store: &Store,
    claimed: Claimed<'_>,
) -> Result<Prepared, Error> {
    // Signing takes too long for a transaction, so it happens between two. A first attempt needs only the second.
    let mut missing = claimed.is_first.then_some(1);
    loop {
        let draft = match missing {
            Some(revision) => Some(draft(partner, claimed.message, revision).await?),
            None => None,
        };
        if let Some(corrected) = draft.as_ref().and_then(|draft| draft.corrected.as_ref())
            && let Some(key) = store
                .unfinished_original(corrected, partner.target.as_str(), claimed.id)
                .await?
        {
            return Ok(Prepared::AwaitOriginal(key));
        }
        let footprint = (claimed.message.body.len() <= MAX_SHARING_BYTES).then(|| {
            let reservation = draft.as_ref().and_then(|draft| draft.reservation.as_ref());
            let references = reservation.map(|it| it.footprint_of_attempt(&partner.target));
            references.unwrap_or_default().with(claimed.id)
        });
        let mut turn = store.writer.turn_with(footprint).await?;
        let (now, conn) = (turn.now, &mut turn.conn());
        if !is_claimed(conn, claimed.id, claimed.fence).await? {
            turn.commit().await?;
            return Err(Error::Database(
                "the claim ended before the request was sent".to_owned(),
            ));
        }
        if !claimed.is_first
            && let Some(answer) = proof_of_arrival(conn, claimed.id).await?
        {
            turn.commit().await?;
            return Ok(Prepared::Skip(answer));
        }
        // While the claim is valid, no other relay can have stored the missing revision.
        let prepared = match draft {
            Some(draft) => insert(conn, partner, claimed, draft, now).await?,
            None => match latest(conn, partner, claimed).await? {
                Some(request) if !request.progress.is_spent || request.unsettled().is_some() => {
                    repeat(conn, partner, request).await?
                }
                latest => {
                    missing = Some(latest.map_or(1, |spent| spent.revision + 1));
                    turn.commit().await?;
                    continue;
                }
            },
        };
        // A lost attempt counts, so that the partner's "duplicate" is a delivery.
        if claimed.follows_restore
            && let Some(mut request) = Request::latest(conn, claimed.id).await?
        {
            request.progress.arrivals += 1;
            request.save(conn).await?;
        }
        turn.commit().await?;
        return Ok(prepared);
    }
}

/// The latest request. It is spent if the next attempt needs a new id.
async fn latest(
    conn: &mut Conn<'_>,
    partner: &Partner,
    claimed: Claimed<'_>,
) -> Result<Option<Request>, Error> {
    let mut latest = Request::latest(conn, claimed.id).await?;
    if let Some(request) = &mut latest {
        let reason = new_id_reason(conn, request, Some(partner), claimed.is_in_doubt).await?;
        request.progress.is_spent = reason.is_some();
    }
    Ok(latest)
}

async fn draft(partner: &Arc<Partner>, message: Outgoing<'_>, revision: i64) -> Result<Draft, Error> {
    let (partner, key, body) = (partner.clone(), message.key.to_owned(), message.body.to_vec());
    let (content_type, name) = document_name::split(message, partner.keeps_file_names);
    let content_type = content_type
        .or(partner.content_type.as_deref())
        .map(str::to_owned);
    offload(move || {
        let mut reservation = None;
        let mut ack_within = None;
        // A plain INSERT has bypassed the checks of `enqueue`.
        let interchange = match &partner.checks {
            Some(checks) if checks.is_other_format(&body) => None,
            Some(checks) => {
                let (interchange, _) = checks.verify(&partner.target, Some(&key), &body)?;
                reservation = Some(Reservation::new(&interchange, checks));
                ack_within = checks.ack_within(&interchange);
                Some(interchange)
            }
            None => Interchange::parse(&body).ok(),
        };
        let corrected = interchange
            .as_ref()
            .and_then(CorrectedDocuments::from_interchange);
        let message = Outgoing {
            key: &key,
            body: &body,
            content_type: content_type.as_deref(),
        };
        let request = partner
            .agreement
            .request(message, name.as_deref(), revision, partner.now())?;
        Ok(Draft {
            revision,
            request,
            settings_hash: partner.settings_hash(),
            reservation,
            corrected,
            ack_within,
        })
    })
    .await
}

async fn insert(
    conn: &mut Conn<'_>,
    partner: &Partner,
    claimed: Claimed<'_>,
    draft: Draft,
    now: i64,
) -> Result<Prepared, Error> {
    let (target, key) = (&partner.target, claimed.message.key);
    if let (Some(reservation), Some(checks)) = (&draft.reservation, &partner.checks) {
        let refusal = match reservation.check_recipient(conn, checks, target).await {
            Err(refusal @ Error::Refused { .. }) => Some(refusal),
            Err(error) => return Err(error),
            Ok(()) => match reservation.try_insert(conn, target, claimed.id, key).await? {
                // This rolls the transaction back. The next attempt is refused before it stores anything.
                Some(conflict) if conflict.has_left_rows => {
                    let why = "another transaction has reserved one of its references at the same moment";
                    return Err(Error::Database(why.to_owned()));
                }
                conflict => conflict.map(|it| it.refusal),
            },
        };
        if let Some(refusal) = refusal {
            return Ok(Prepared::Skip(super::failure(&refusal, Left::Nothing)));
        }
    }
    if let Some(name) = document_name::file_name_in(claimed.message.content_type) {
        index_file(conn, claimed.id, (target.as_str(), key), (FILE_NAME, &name)).await?;
    }
    Request::insert(
        conn,
        (claimed.id, draft.revision),
        &draft.request,
        &draft.settings_hash,
        draft.ack_within,
        now,
    )
    .await?;
    Ok(Prepared::Send(draft.request.content, draft.request.expected))
}

async fn repeat(conn: &mut Conn<'_>, partner: &Partner, mut request: Request) -> Result<Prepared, Error> {
    if let Some(decision) = request.unsettled() {
        return Ok(Prepared::Skip(decision.answer()));
    }
    let prepared = if request.expected.is_async && request.unconfirmed > partner.resends {
        let (rule, what) = match request.has_stopped_resends() {
            true => (
                rule::MDN_UNVERIFIED,
                "has the message, but its MDN does not count",
            ),
            false => (
                rule::RECEIPT_OVERDUE,
                "took the request, but sent no valid MDN in time",
            ),
        };
        request.unconfirmed = 0;
        let detail = format!("{} {what}", partner.target);
        Prepared::Skip(rejection(rule, &detail, About::Message, Left::Maybe))
    } else {
        request.progress.arrivals += 1;
        Prepared::Send(request.content(conn).await?, request.expected.clone())
    };
    request.save(conn).await?;
    Ok(prepared)
}
