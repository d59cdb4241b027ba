//! The metrics of the bus, for Prometheus.
//!
//! Label values come from closed sets (methods, route templates, statuses, rule ids) and never from a client, so that no
//! client can make the number of series grow. Queues have their own series, up to a number.

use std::fmt::Error;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use http::{Method, StatusCode};
use prometheus_client::encoding::{EncodeLabelSet, prometheus_text};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::Registry;
use storybus_core::domain::delivery::QueueKey;
use storybus_protocol::push::PushResult;
use storybus_protocol::rule;

use storybus_host::process::ProcessMetrics;

/// From a quarter of a millisecond to ten seconds.
const PUBLISH_BUCKETS: [f64; 16] = [
    0.000_25, 0.000_5, 0.001, 0.002, 0.003, 0.005, 0.007_5, 0.01, 0.02, 0.03, 0.05, 0.1, 0.25, 1.0, 2.5, 10.0,
];

const PUBLISH_ROUTES: [&str; 2] = ["/tenants/{tenant}/messages", "/jwt/messages"];
/// The answers to a publish that a shipped chart or alert selects, by status and rule.
const WATCHED_ANSWERS: [(u16, &str); 7] = [
    (202, ""),
    (200, ""),
    (409, rule::MESSAGE_SUPERSEDED),
    (409, rule::MESSAGE_ID_REUSED),
    (500, rule::BUS_INTERNAL_ERROR),
    (503, rule::MESSAGE_IN_FLIGHT),
    (503, rule::BUS_UNAVAILABLE),
];

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RequestLabels {
    route: &'static str,
    method: &'static str,
    status: u16,
    rule: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct PushLabels {
    result: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct EndpointLabels {
    tenant: String,
    consumer: String,
    result: &'static str,
}

const PUSH_RESULTS: [PushResult; 3] = [PushResult::Delivered, PushResult::Rejected, PushResult::Failed];

impl EndpointLabels {
    fn of(queue: &QueueKey, result: PushResult) -> Self {
        Self {
            tenant: queue.workspace.to_string(),
            consumer: queue.consumer.to_string(),
            result: result.as_str(),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct BuildLabels {
    version: &'static str,
}

/// The counters and gauges.
pub struct Metrics {
    requests: Family<RequestLabels, Counter>,
    pushes: Family<PushLabels, Counter>,
    endpoint_requests: Family<EndpointLabels, Counter>,
    endpoint_seconds: Family<EndpointLabels, Counter<f64, AtomicU64>>,
    /// Requests to push endpoints that are under way.
    pub pushes_in_flight: Gauge,
    publish_seconds: Histogram,
    /// Requests that are being worked on.
    pub in_flight: Gauge,
    /// Open connections.
    pub connections: Gauge,
    /// Connections that were answered 503 because there was no room.
    pub connections_refused: Counter,
    /// Connections that were closed to make room.
    pub connections_evicted: Counter,
    /// Receives under way.
    pub receives: Gauge,
    /// Messages put into the queues: published now, not before.
    pub publications: Counter,
    /// Publications that failed or whose outcome is unknown.
    pub publications_failed: Counter,
    /// Messages handed to consumers.
    pub deliveries: Counter,
    /// Messages that jobs put into the queues.
    pub redelivered: Counter,
    /// Messages acknowledged.
    pub acknowledged: Counter,
    /// Messages given back.
    pub released: Counter,
    /// Messages that consumers sent to the dead letters.
    pub rejected: Counter,
    login_failures: Counter,
    /// Handlers that panicked.
    pub panics: Counter,
    registry: Registry,
}

impl Default for Metrics {
    fn default() -> Self {
        let mut all = Registry::default();
        all.register_collector(Box::new(ProcessMetrics));
        let registry = all.sub_registry_with_prefix("storybus");
        let mut counter = |name: &str, help: &str| {
            let counter = Counter::<u64, AtomicU64>::default();
            registry.register(name, help, counter.clone());
            counter
        };
        let publications = counter("publications", "Messages published to the queues");
        let publications_failed = counter(
            "publications_failed",
            "Publications that failed, or whose outcome is unknown",
        );
        let deliveries = counter(
            "deliveries",
            "Messages handed to consumers, every receive counted",
        );
        let redelivered = counter(
            "redelivered",
            "Messages put into the queues by replays and redrives",
        );
        let acknowledged = counter("acknowledged", "Messages acknowledged");
        let released = counter("released", "Messages given back by consumers");
        let rejected = counter("rejected", "Messages that consumers sent to the dead letters");
        let login_failures = counter(
            "login_failures",
            "Token requests with credentials that do not hold, or over the limit",
        );
        let panics = counter("panics", "Requests whose handler broke off");
        let connections_refused = counter(
            "connections_refused",
            "Connections answered 503: all the others were at work",
        );
        let connections_evicted = counter(
            "connections_evicted",
            "Connections closed to make room for others",
        );
        let mut gauge = |name: &str, help: &str| {
            let gauge = Gauge::default();
            registry.register(name, help, gauge.clone());
            gauge
        };
        let in_flight = gauge("requests_in_flight", "Requests that are being worked on");
        let connections = gauge("connections", "Open connections");
        let receives = gauge(
            "receives_under_way",
            "Receives that wait for a message, or for their answer to be taken",
        );
        let pushes_in_flight = gauge(
            "pushes_in_flight",
            "Requests to push endpoints that are under way",
        );
        let (endpoint_requests, endpoint_seconds) = (Family::default(), Family::default());
        let help = "Requests to a consumer's push endpoint, by result";
        registry.register("push_requests", help, endpoint_requests.clone());
        let help = "Time spent in requests to a consumer's push endpoint, by result";
        registry.register("push_request_seconds", help, endpoint_seconds.clone());
        let requests = Family::<RequestLabels, Counter>::default();
        registry.register(
            "requests",
            "Requests by route, method, status and first rule",
            requests.clone(),
        );
        let pushes = Family::<PushLabels, Counter>::default();
        registry.register("pushes", "Requests to push endpoints, by result", pushes.clone());
        // A rate cannot see the first count of a series, so these begin at 0.
        for route in PUBLISH_ROUTES {
            for (status, rule) in WATCHED_ANSWERS {
                let labels = RequestLabels {
                    route,
                    method: "POST",
                    status,
                    rule: rule.to_owned(),
                };
                requests.get_or_create(&labels).inc_by(0);
            }
        }
        for result in PUSH_RESULTS.map(PushResult::as_str) {
            pushes.get_or_create(&PushLabels { result }).inc_by(0);
        }
        let publish_seconds = Histogram::new(PUBLISH_BUCKETS);
        registry.register(
            "publish_seconds",
            "Time from a publish's last byte to its answer",
            publish_seconds.clone(),
        );
        registry.register(
            "build",
            "The program",
            Info::new(BuildLabels {
                version: env!("CARGO_PKG_VERSION"),
            }),
        );
        Self {
            requests,
            pushes,
            endpoint_requests,
            endpoint_seconds,
            pushes_in_flight,
            publish_seconds,
            in_flight,
            connections,
            connections_refused,
            connections_evicted,
            receives,
            publications,
            publications_failed,
            deliveries,
            redelivered,
            acknowledged,
            released,
            rejected,
            login_failures,
            panics,
            registry: all,
        }
    }
}

impl Metrics {
    /// Counts a request that has been answered.
    pub fn answered(
        &self,
        route: Option<&'static str>,
        method: &Method,
        status: StatusCode,
        rule: Option<&str>,
        took: Duration,
    ) {
        let labels = RequestLabels {
            route: route.unwrap_or("none"),
            method: known_method(method),
            status: status.as_u16(),
            rule: rule.unwrap_or_default().to_owned(),
        };
        self.requests.get_or_create(&labels).inc();
        match route {
            Some(route) if method == Method::POST && PUBLISH_ROUTES.contains(&route) => {
                self.publish_seconds.observe(took.as_secs_f64());
            }
            Some("/oauth/token")
                if matches!(status, StatusCode::UNAUTHORIZED | StatusCode::TOO_MANY_REQUESTS) =>
            {
                self.login_failures.inc();
            }
            _ => {}
        }
    }

    /// Counts a request to a push endpoint.
    pub fn pushed(&self, queue: &QueueKey, result: PushResult, took: Duration) {
        let labels = EndpointLabels::of(queue, result);
        self.pushes
            .get_or_create(&PushLabels {
                result: labels.result,
            })
            .inc();
        if let Some(requests) = self.endpoint_requests.get(&labels) {
            requests.inc();
        }
        if let Some(seconds) = self.endpoint_seconds.get(&labels) {
            seconds.inc_by(took.as_secs_f64());
        }
    }

    /// Adds the series of a consumer that has got an endpoint, or removes them when it has none.
    pub fn show_endpoint(&self, queue: &QueueKey, has_endpoint: bool) {
        for labels in PUSH_RESULTS.map(|result| EndpointLabels::of(queue, result)) {
            if has_endpoint {
                self.endpoint_requests.get_or_create(&labels).inc_by(0);
                self.endpoint_seconds.get_or_create(&labels).inc_by(0.0);
            } else {
                self.endpoint_requests.remove(&labels);
                self.endpoint_seconds.remove(&labels);
            }
        }
    }

    /// All of it in the text format, with the metrics that were read from the store.
    pub fn render(&self, of_store: &Registry) -> Result<String, Error> {
        let mut text = String::with_capacity(16 * 1024);
        prometheus_text::encode(&mut text, &self.registry)?;
        prometheus_text::encode(&mut text, of_store)?;
        Ok(text)
    }
}

/// A method of HTTP; a client may make up others.
fn known_method(method: &Method) -> &'static str {
    match *method {
        Method::GET => "GET",
        Method::POST => "POST",
        Method::PATCH => "PATCH",
        Method::DELETE => "DELETE",
        Method::PUT => "PUT",
        Method::HEAD => "HEAD",
        Method::OPTIONS => "OPTIONS",
        _ => "other",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn is_in_the_text_format() {
        let metrics = Metrics::default();
        let route = Some("/tenants/{tenant}/messages");
        metrics.answered(
            route,
            &Method::POST,
            StatusCode::ACCEPTED,
            None,
            Duration::from_millis(3),
        );
        metrics.answered(
            route,
            &Method::POST,
            StatusCode::CONFLICT,
            Some("message_id.reused"),
            Duration::from_millis(1),
        );
        metrics.answered(
            Some("/oauth/token"),
            &Method::POST,
            StatusCode::UNAUTHORIZED,
            Some("invalid_client"),
            Duration::ZERO,
        );
        let made_up = Method::from_bytes(b"FROBNICATE").unwrap();
        metrics.answered(
            None,
            &made_up,
            StatusCode::NOT_FOUND,
            Some("route.not_found"),
            Duration::ZERO,
        );
        metrics.publications.inc();
        let text = metrics.render(&Registry::default()).unwrap();
        for line in [
            r#"storybus_requests_total{route="/tenants/{tenant}/messages",method="POST",status="202",rule=""} 1"#,
            r#"storybus_requests_total{route="/jwt/messages",method="POST",status="200",rule=""} 0"#,
            r#"storybus_requests_total{route="none",method="other",status="404",rule="route.not_found"} 1"#,
            r#"storybus_publish_seconds_bucket{le="0.003"} 2"#,
            "storybus_publish_seconds_count 2",
            "storybus_publications_total 1",
            "storybus_login_failures_total 1",
            concat!(
                r#"storybus_build_info{version=""#,
                env!("CARGO_PKG_VERSION"),
                r#""} 1"#
            ),
            "# TYPE storybus_connections gauge",
        ] {
            assert!(text.contains(line), "{line} is missing in\n{text}");
        }
        #[cfg(target_os = "linux")]
        assert!(text.contains("\nprocess_resident_memory_bytes "));
        assert!(
            text.lines()
                .all(|l| l.starts_with('#')
                    || l.rsplit_once(' ').is_some_and(|(_, v)| v.parse::<f64>().is_ok())),
            "{text}"
        );
    }
}
