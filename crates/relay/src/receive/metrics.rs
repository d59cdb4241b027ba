//! What a receiver counts, and its `/metrics`.

use std::sync::Arc;

use axum::Router;
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use http::StatusCode;
use http::header::CONTENT_TYPE;
use prometheus_client::encoding::prometheus_text;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use storybus_edi::Partner;

use super::directory::Directory;
use crate::partner_endpoint::{CertificateMetrics, TlsMetrics, text};
use storybus_host::listener::Certificate;
use storybus_host::process::{METRICS_TYPE, ProcessMetrics};

/// What has become of a request.
#[derive(Debug, Clone, Copy)]
pub(super) enum Outcome {
    New,
    Repetition,
    Held,
    Rejected,
    Failed,
}

const OUTCOMES: [&str; 5] = ["new", "repetition", "held", "rejected", "failed"];

pub(super) struct Metrics {
    messages: Family<[(&'static str, String); 2], Counter>,
    held: Gauge,
    certificates: CertificateMetrics,
    registry: Registry,
}

impl Metrics {
    pub(super) fn new(tls: Option<Certificate>) -> Self {
        let mut all = Registry::default();
        all.register_collector(Box::new(ProcessMetrics));
        let registry = all.sub_registry_with_prefix("storybus_receiver");
        let (messages, held) = (Family::default(), Gauge::default());
        registry.register("messages", "Requests by partner and outcome", messages.clone());
        registry.register(
            "held_files",
            "Documents that wait for an operator's decision",
            held.clone(),
        );
        TlsMetrics::register(registry, tls);
        Self {
            certificates: CertificateMetrics::register(registry),
            messages,
            held,
            registry: all,
        }
    }

    /// An alert sees the first increase only if the series exists before it.
    pub(super) fn expect(&self, partners: &[Arc<Partner>]) {
        self.certificates.set(partners);
        for target in partners
            .iter()
            .map(|partner| partner.target().as_str())
            .chain([""])
        {
            for outcome in OUTCOMES {
                self.add(target, outcome, 0);
            }
        }
    }

    /// `None`: the request names no configured partner.
    pub(super) fn count(&self, target: Option<&str>, outcome: Outcome) {
        self.add(target.unwrap_or_default(), OUTCOMES[outcome as usize], 1);
    }

    fn add(&self, target: &str, outcome: &str, count: u64) {
        let labels = [("target", target.to_owned()), ("outcome", outcome.to_owned())];
        self.messages.get_or_create(&labels).inc_by(count);
    }

    pub(super) fn router(self: Arc<Self>, directory: Arc<Directory>) -> Router {
        Router::new().route("/metrics", get(async move || self.render(&directory).await))
    }

    async fn render(&self, directory: &Directory) -> Response {
        if let Ok(held) = directory.held().await {
            self.held.set(held.try_into().unwrap_or(i64::MAX));
        }
        let mut body = String::new();
        match prometheus_text::encode(&mut body, &self.registry) {
            Ok(()) => ([(CONTENT_TYPE, METRICS_TYPE)], body).into_response(),
            Err(_) => text(StatusCode::INTERNAL_SERVER_ERROR, "the metrics cannot be written"),
        }
    }
}
