//! What the two endpoints for trading partners share: the receiver, and a relay's endpoint for receipts.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use http::StatusCode;
use http::header::X_CONTENT_TYPE_OPTIONS;
use http_body_util::BodyExt as _;
use hyper::body::Body as _;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::Registry;
use storybus_edi::{Error, Partner};
use storybus_sender::ports::{Clock as _, SystemClock};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{Instant, timeout_at};

use storybus_host::listener::{Certificate, Counts, Limits, Listener, Socket};

/// Leaves room for files and the database within the usual 1,024 file descriptors.
const CONNECTIONS: usize = 256;
/// How long a body may pause, and how long it may take.
const STALL: Duration = Duration::from_secs(30);
const BODY_TIME: Duration = Duration::from_secs(600);
/// How many of the largest bodies fit into memory at once.
const LARGEST_AT_ONCE: usize = 8;
/// How long a request waits for a database that fails. Partners wait about a minute for the answer.
const DATABASE_PATIENCE: Duration = Duration::from_secs(20);
const DATABASE_PAUSE: Duration = Duration::from_millis(250);

pub(crate) fn serve(socket: impl Into<Socket>, router: Router) -> Listener {
    let limits = Limits {
        connections: CONNECTIONS,
        folded_headers: true,
        ..Limits::default()
    };
    Listener::start(
        socket,
        router,
        limits,
        Counts::default(),
        watch::Sender::new(false),
    )
}

/// Reads request bodies within limits on size, time and total memory.
pub(crate) struct Bodies {
    largest: usize,
    memory: Arc<Semaphore>,
}

impl Bodies {
    pub(crate) fn new(largest: usize) -> Self {
        Self {
            largest,
            memory: Arc::new(Semaphore::new(largest * LARGEST_AT_ONCE)),
        }
    }

    /// Keep the permit as long as the body. Memory is counted as bytes arrive, so a client cannot
    /// reserve it by announcing a length.
    pub(crate) async fn read(
        &self,
        mut body: Body,
    ) -> Result<(Bytes, OwnedSemaphorePermit), (StatusCode, String)> {
        let reserve = |bytes: usize| {
            let permit = self
                .memory
                .clone()
                .try_acquire_many_owned(u32::try_from(bytes).unwrap_or(u32::MAX));
            permit.map_err(|_| {
                (
                    StatusCode::SERVICE_UNAVAILABLE,
                    "too many large requests at once; retry later".to_owned(),
                )
            })
        };
        let (mut bytes, mut permit, end) = (Vec::new(), reserve(0)?, Instant::now() + BODY_TIME);
        while body.size_hint().lower().saturating_add(bytes.len() as u64) <= self.largest as u64 {
            let data = match timeout_at(end.min(Instant::now() + STALL), body.frame()).await {
                Ok(None) => return Ok((bytes.into(), permit)),
                Ok(Some(Ok(frame))) => frame.into_data().unwrap_or_default(),
                Ok(Some(Err(_))) | Err(_) => {
                    return Err((
                        StatusCode::REQUEST_TIMEOUT,
                        "the body is incomplete or too slow".to_owned(),
                    ));
                }
            };
            permit.merge(reserve(data.len())?);
            bytes.extend_from_slice(&data);
        }
        Err((
            StatusCode::PAYLOAD_TOO_LARGE,
            format!("the request is larger than {} MiB", self.largest >> 20),
        ))
    }
}

pub(crate) fn text(status: StatusCode, line: &str) -> Response {
    (status, [(X_CONTENT_TYPE_OPTIONS, "nosniff")], format!("{line}\n")).into_response()
}

/// Repeats the storing of a receipt or an acknowledgment while the database fails, for as long as a restart
/// takes. Not every partner sends one again after a 503. Both are safe to store twice.
pub(crate) async fn outlast_restart<T, F>(store: impl Fn() -> F) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>>,
{
    let end = SystemClock.elapsed() + DATABASE_PATIENCE;
    loop {
        match store().await {
            Err(error) if error.is_of_database() && SystemClock.elapsed() < end => {
                SystemClock.sleep(DATABASE_PAUSE).await;
            }
            result => return result,
        }
    }
}

/// The cause is in the log, and not the partner's business.
pub(crate) fn unavailable() -> Response {
    text(
        StatusCode::SERVICE_UNAVAILABLE,
        "the request cannot be stored now; send it again later",
    )
}

/// Logs the certificates that are invalid or expire soon.
pub(crate) fn warn_of_certificates(partners: &[Arc<Partner>]) {
    let now = storybus_edi::now(&SystemClock);
    for partner in partners {
        for warning in partner
            .certificates()
            .filter_map(|certificate| certificate.warning(now))
        {
            tracing::warn!(target_name = partner.target().as_str(), "{warning}");
        }
    }
}

/// The state of the certificate with which an endpoint serves TLS.
#[derive(Debug)]
pub(crate) struct TlsMetrics(Certificate);

impl TlsMetrics {
    pub(crate) fn register(registry: &mut Registry, certificate: Option<Certificate>) {
        if let Some(certificate) = certificate {
            registry.register_collector(Box::new(Self(certificate)));
        }
    }
}

impl Collector for TlsMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let needs_renewal = self.0.has_failed_renewal() || self.0.health().certificate_expiring;
        let gauge = ConstGauge::new(i64::from(needs_renewal));
        gauge.encode(encoder.encode_descriptor(
            "tls_needs_renewal",
            "1 if the TLS certificate expires soon, or its files cannot be used",
            None,
            gauge.metric_type(),
        )?)
    }
}

/// When the certificates of partners expire. Clones share their values.
#[derive(Debug, Clone, Default)]
pub(crate) struct CertificateMetrics(Family<[(&'static str, String); 2], Gauge>);

impl CertificateMetrics {
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let all = Self::default();
        registry.register(
            "certificate_expiry_timestamp_seconds",
            "When a certificate expires",
            all.0.clone(),
        );
        all
    }

    /// Forgets the certificates of earlier calls.
    pub(crate) fn set(&self, partners: &[Arc<Partner>]) {
        self.0.clear();
        for partner in partners {
            for certificate in partner.certificates() {
                let labels = [
                    ("target", partner.target().to_string()),
                    ("fingerprint", format!("{:.16}", certificate.fingerprint())),
                ];
                self.0
                    .get_or_create(&labels)
                    .set(certificate.expires_at().0 / 1000);
            }
        }
    }
}
