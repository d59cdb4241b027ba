//! What a receiver answers.

use std::sync::Arc;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use http::{Response, StatusCode};
use storybus_client::text::clean;
use storybus_sender::Target;
use url::Url;

use crate::config::http_url;
use crate::connection::spelling;
use crate::format::mime::Entity;
use crate::http_entity::header_map;
use crate::partner::Partner;

/// The answer to a request, and perhaps an MDN to post afterwards.
#[derive(Debug, Clone)]
pub struct Reply(pub(super) Kind);

#[derive(Debug, Clone)]
pub(super) enum Kind {
    Text(StatusCode, String),
    /// The header and body of an MDN or an AS4 signal. Empty if no MDN was requested.
    Synchronous(StatusCode, Bytes),
    Asynchronous {
        mdn: Bytes,
        partner: Arc<Partner>,
        url: Url,
        wire_id: String,
    },
}

impl Reply {
    /// The HTTP answer.
    #[must_use]
    pub fn response(&self) -> Response<Bytes> {
        let mut response = Response::new(Bytes::new());
        match &self.0 {
            Kind::Text(status, text) => {
                *response.status_mut() = *status;
                *response.body_mut() = format!("{text}\n").into();
                let headers = response.headers_mut();
                headers.insert(
                    CONTENT_TYPE,
                    HeaderValue::from_static("text/plain; charset=utf-8"),
                );
                headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
            }
            Kind::Synchronous(status, mdn) => match Entity::parse(mdn) {
                Ok(entity) => {
                    *response.status_mut() = *status;
                    *response.headers_mut() = header_map(&entity);
                    *response.body_mut() = mdn.slice_ref(entity.body);
                }
                Err(_) => *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR,
            },
            Kind::Asynchronous { .. } => {}
        }
        response
    }

    /// The same for a server on hyper, which then spells the header names as RFC 4130 does.
    pub async fn spelt_response(&self) -> Response<Bytes> {
        let mut response = self.response();
        *response.extensions_mut() = spelling().await;
        response
    }

    /// Whether there is an MDN to [`post`](Self::post).
    #[must_use]
    pub fn is_asynchronous(&self) -> bool {
        matches!(self.0, Kind::Asynchronous { .. })
    }

    /// Posts the asynchronous MDN once, if there is one. It is safe to call again after an error.
    pub async fn post(&self) -> std::io::Result<()> {
        let Kind::Asynchronous {
            mdn,
            partner,
            url,
            wire_id,
        } = &self.0
        else {
            return Ok(());
        };
        let (kind, why) = match partner.post(url, mdn.clone()).await {
            Ok(reply) if (200..300).contains(&reply.status) => return Ok(()),
            Ok(reply) => (std::io::ErrorKind::Other, format!("it answers {}", reply.status)),
            Err(none) => (std::io::ErrorKind::NotConnected, none.detail),
        };
        Err(std::io::Error::new(
            kind,
            format!("cannot post the MDN for <{wire_id}> to {}: {why}", partner.target),
        ))
    }
}

/// No signature covers the header that names this URL, so only configured servers are allowed.
pub(super) fn allowed_url(partner: &Partner, text: &str) -> Option<Url> {
    let mut known = std::iter::once(&partner.url).chain(&partner.agreement.as2()?.partner_receipt_urls);
    http_url(text)
        .ok()
        .filter(|url| known.any(|known| known.origin() == url.origin()))
}

/// A request that has no message to process. Its id stays unused.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{reason}")]
#[non_exhaustive]
pub struct Rejected {
    /// Names the partner and the fault.
    pub reason: String,
    /// An error MDN, an AS4 signal, or an HTTP error.
    pub reply: Reply,
    /// It is a valid AS4 test message, and the reply is its receipt.
    pub is_test: bool,
    /// The configured partner that it claims to come from.
    pub partner: Option<Target>,
}

impl Rejected {
    pub(super) fn new(reason: &str, reply: Reply) -> Box<Self> {
        Box::new(Self {
            reason: clean(reason),
            reply,
            is_test: false,
            partner: None,
        })
    }

    /// With the header and body of an AS4 error.
    pub(super) fn signal(reason: &str, error: Vec<u8>) -> Box<Self> {
        Self::new(
            reason,
            Reply(Kind::Synchronous(StatusCode::BAD_REQUEST, error.into())),
        )
    }

    pub(super) fn http(status: StatusCode, reason: &str) -> Box<Self> {
        Self::new(reason, Reply(Kind::Text(status, clean(reason))))
    }
}
