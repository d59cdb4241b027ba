//! One HTTP request and its answer, within limits. It follows no redirects and repeats nothing.
//!
//! For programs with transports of their own. [`Producer`](crate::Producer),
//! [`Consumer`](crate::Consumer) and [`Operator`](crate::Operator) do the rest for a bus.

mod proxy;
mod tls;

use std::error::Error;
use std::io::ErrorKind;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::future::{Either, select};
use http::header::{CONNECTION, CONTENT_LENGTH};
use http::{HeaderMap, HeaderValue, Method};

use crate::answer::{About, Answer, Left, Outcome, Retry};
use crate::ports::Clock;
use crate::{retry_after, text};

pub use self::tls::{Authorities, Tls};
pub use crate::retry_after::LONGEST as LONGEST_WAIT;
pub use reqwest::{Request, RequestBuilder, Url, dns};

/// Settings of the connections.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// How long connecting may take.
    pub connect_timeout: Duration,
    /// The most idle connections that are kept open.
    pub idle_connections: usize,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(5),
            idle_connections: 64,
        }
    }
}

/// How long an idle connection is kept. Servers close theirs later (a bus after 75 s, many proxies
/// after 60 s): a request on a connection that the server closes at that moment has no known result.
const IDLE_TIME: Duration = Duration::from_secs(20);

/// How long the certificates that were read from this machine are used for further clients.
const CERTIFICATES: Duration = Duration::from_secs(60);

/// How long and how far a body that nobody needs is read, to keep its connection.
const LATE_BODY: Duration = Duration::from_secs(1);
const LONGEST_UNUSED_BODY: usize = 256 * 1024;

/// An HTTP client of one partner.
#[derive(Clone)]
pub struct Http {
    client: reqwest::Client,
    clock: Arc<dyn Clock>,
    /// Whether it talks to a bus, whose authority has a setting of its own.
    is_for_bus: bool,
    answered: Arc<AtomicBool>,
    /// Whether the last answer had a status of 500 or more.
    is_failing: Arc<AtomicBool>,
}

/// An answer.
#[derive(Debug)]
pub struct Reply {
    /// The status.
    pub status: u16,
    /// The headers.
    pub headers: HeaderMap,
    /// How long it asks to wait.
    pub retry_after: Option<Duration>,
    /// The body, cut to the limit of the call.
    pub body: Vec<u8>,
}

/// Why there is no complete answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum NoReplyKind {
    /// Nothing listens at that address.
    ConnectionRefused,
    /// The server does not speak TLS, and the URL begins with `https://`.
    NoTls,
    /// Another reason.
    Other,
    /// No trusted authority has issued the server's certificate.
    Untrusted,
    /// The bus uses TLS, and the URL begins with `http://`.
    NeedsTls,
}

/// There is no complete answer.
#[derive(Debug, Clone)]
pub struct NoReply {
    /// Why.
    pub kind: NoReplyKind,
    /// Whether the partner may have received the request.
    pub left: Left,
    /// The reason, for people.
    pub detail: String,
}

impl Reply {
    /// An answer that was read at this clock's present time.
    #[must_use]
    pub fn new(status: u16, headers: HeaderMap, body: Vec<u8>, clock: &dyn Clock) -> Self {
        Self {
            status,
            retry_after: retry_after::wait(&headers, clock.since_epoch()),
            headers,
            body,
        }
    }
}

impl NoReply {
    /// The same as the result of an attempt to send a message.
    #[must_use]
    pub fn answer(self) -> Answer {
        Answer {
            outcome: Outcome::NetworkError,
            status: None,
            rule: None,
            detail: Some(self.detail),
            retry: Retry::Backoff,
            retry_after: None,
            about: About::Moment,
            left: self.left,
        }
    }
}

impl Http {
    /// A client for the host of this URL. It uses the proxy of the environment (`HTTPS_PROXY`,
    /// `HTTP_PROXY`, `ALL_PROXY`, `NO_PROXY`), also a SOCKS proxy, but never for this machine itself.
    pub fn new(url: &Url, options: Options, clock: Arc<dyn Clock>) -> Result<Self, String> {
        let tls = match tls(&*clock) {
            // A slim container may have no certificates, and a bus behind http:// needs none.
            Err(_) if url.scheme() == "http" => tls_without_certificates(),
            config => config,
        };
        Self::with_tls(url, options, clock, tls)
    }

    /// The same for a bus, whose certificate may also be from one of `authorities`. Requests must
    /// not leave the URL's origin: plain HTTP on this machine saves the time to read certificates.
    pub fn for_bus(
        url: &Url,
        authorities: &Authorities,
        options: Options,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, String> {
        let http = if url.scheme() == "http" && is_loopback(url) {
            Self::with_tls(url, options, clock, tls_without_certificates())
        } else if authorities.0.is_empty() {
            Self::new(url, options, clock)
        } else {
            Self::with_tls(url, options, clock, tls_trusting(authorities))
        };
        Ok(Self {
            is_for_bus: true,
            ..http?
        })
    }

    /// The same for a partner, with its pinned certificates and our client certificate.
    pub fn for_partner(
        url: &Url,
        tls: &Tls,
        options: Options,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, String> {
        let config = tls.config(&*clock)?;
        Self::with_tls(url, options, clock, Ok(config))
    }

    /// Whether a request of this client or of a clone has had an answer.
    pub(crate) fn has_had_answer(&self) -> bool {
        self.answered.load(Ordering::Relaxed)
    }

    /// A client for any host, with TLS or without. It uses no proxy, so it connects only to the
    /// addresses that `resolver` returns and to those that a URL names.
    pub fn with_resolver(
        with_tls: bool,
        resolver: Arc<dyn dns::Resolve>,
        options: Options,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, String> {
        let tls = if with_tls {
            tls(&*clock)
        } else {
            tls_without_certificates()
        };
        let builder = reqwest::Client::builder().no_proxy().dns_resolver(resolver);
        Self::build(builder, options, clock, tls)
    }

    /// The same with TLS that trusts only these certificates: as a server's own, whatever its names and
    /// dates are, or as its authority.
    pub fn trusting_only(
        certificates: &Authorities,
        resolver: Arc<dyn dns::Resolve>,
        options: Options,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, String> {
        let builder = reqwest::Client::builder().no_proxy().dns_resolver(resolver);
        Self::build(builder, options, clock, certificates.alone())
    }

    fn with_tls(
        url: &Url,
        options: Options,
        clock: Arc<dyn Clock>,
        tls: Result<rustls::ClientConfig, rustls::Error>,
    ) -> Result<Self, String> {
        let mut builder = reqwest::Client::builder();
        if is_loopback(url) {
            builder = builder.no_proxy();
        } else if let Some(proxy) = proxy::with_patterns() {
            builder = builder.proxy(proxy);
        }
        Self::build(builder, options, clock, tls)
    }

    fn build(
        builder: reqwest::ClientBuilder,
        options: Options,
        clock: Arc<dyn Clock>,
        tls: Result<rustls::ClientConfig, rustls::Error>,
    ) -> Result<Self, String> {
        let builder = builder
            .http1_only()
            // RFC 9112, 5.2. An answer that is refused for its form causes a needless retry.
            .http1_allow_obsolete_multiline_headers_in_responses(true)
            .http1_allow_spaces_after_header_name_in_responses(true)
            .redirect(reqwest::redirect::Policy::none())
            .retry(reqwest::retry::never())
            .referer(false)
            .user_agent(concat!("storybus/", env!("CARGO_PKG_VERSION")))
            .connect_timeout(options.connect_timeout)
            .pool_max_idle_per_host(options.idle_connections)
            .pool_idle_timeout(IDLE_TIME)
            .tls_backend_preconfigured(tls.map_err(|error| error.to_string())?);
        Ok(Self {
            client: builder.build().map_err(|error| error.to_string())?,
            clock,
            is_for_bus: false,
            answered: Arc::default(),
            is_failing: Arc::default(),
        })
    }

    /// The clock of its time limits.
    #[must_use]
    pub fn clock(&self) -> &dyn Clock {
        &*self.clock
    }

    /// Sends the request and reads its answer, at most `most` bytes of the body.
    pub async fn exchange(&self, request: Request, most: usize) -> Result<Reply, NoReply> {
        let mut response = self.execute(request).await.map_err(|error| {
            let mut failed = no_reply(&error);
            if self.is_for_bus && failed.kind == NoReplyKind::Untrusted {
                failed.detail += "; name its authority with --ca-file (in Rust: with_authorities)";
            }
            failed
        })?;
        let status = response.status().as_u16();
        let mut body = Vec::new();
        while body.len() < most {
            match response.chunk().await {
                Ok(Some(chunk)) => body.extend_from_slice(&chunk[..chunk.len().min(most - body.len())]),
                Ok(None) => break,
                Err(_) => {
                    return Err(NoReply {
                        kind: NoReplyKind::Other,
                        left: Left::Maybe,
                        detail: format!("the connection ended in the middle of the answer (status {status})"),
                    });
                }
            }
        }
        // A bus, nginx and Go's servers answer plain HTTP at a TLS port with a 400 that names HTTPS.
        // Later answers are not examined, because they may quote a message.
        let is_first_plain = self.is_for_bus && !self.has_had_answer() && response.url().scheme() == "http";
        if is_first_plain && status == 400 && body.windows(5).any(|word| word == b"HTTPS") {
            return Err(NoReply {
                kind: NoReplyKind::NeedsTls,
                left: Left::Nothing,
                detail: "the server uses TLS; use https:// instead of http://".to_owned(),
            });
        }
        self.answered.store(true, Ordering::Relaxed);
        // Dropping the rest of the answer closes the connection.
        Ok(Reply::new(status, response.headers().clone(), body, self.clock()))
    }

    /// Sends a request whose status is all that counts, and returns within `timeout`. Of the body it keeps
    /// at most `most` bytes, and only what comes within a second.
    pub async fn exchange_for_status(
        &self,
        request: Request,
        most: usize,
        timeout: Duration,
    ) -> Result<Reply, NoReply> {
        let began = self.clock.elapsed();
        let Some(head) = within(self.clock(), timeout, self.execute(request)).await else {
            let rounded = Duration::from_secs_f64(timeout.as_secs_f64().round());
            return Err(NoReply {
                kind: NoReplyKind::Other,
                left: Left::Maybe,
                detail: format!("no answer within {}", seconds(rounded)),
            });
        };
        let (mut response, mut body, mut read) = (head?, Vec::new(), 0);
        // The connection can be used again only after the end of the body.
        let reading = async {
            while read < LONGEST_UNUSED_BODY
                && let Ok(Some(chunk)) = response.chunk().await
            {
                read += chunk.len();
                body.extend_from_slice(&chunk[..chunk.len().min(most - body.len())]);
            }
        };
        let left = timeout.saturating_sub(self.clock.elapsed().saturating_sub(began));
        within(self.clock(), left.min(LATE_BODY), reading).await;
        let status = response.status().as_u16();
        Ok(Reply::new(status, response.headers().clone(), body, self.clock()))
    }

    /// While the server fails, each request closes its connection. The host's name may lead to another
    /// server by now, and only a new connection looks it up.
    async fn execute(&self, mut request: Request) -> reqwest::Result<reqwest::Response> {
        if self.is_failing.load(Ordering::Relaxed) {
            request
                .headers_mut()
                .insert(CONNECTION, HeaderValue::from_static("close"));
        }
        // hyper leaves the length of an empty body out, and some servers then answer 411.
        let is_empty = request.body().is_none_or(|body| body.as_bytes() == Some(&[]));
        if is_empty && [Method::POST, Method::PUT, Method::PATCH].contains(request.method()) {
            request.headers_mut().insert(CONTENT_LENGTH, HeaderValue::from(0));
        }
        let response = self.client.execute(request).await?;
        self.is_failing
            .store(response.status().as_u16() >= 500, Ordering::Relaxed);
        Ok(response)
    }

    /// Starts a request.
    pub fn request(&self, method: http::Method, url: Url) -> RequestBuilder {
        self.client.request(method, url)
    }
}

impl std::fmt::Debug for Http {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Http").finish_non_exhaustive()
    }
}

/// TLS with the certificates that this machine trusts. They are some hundred files, and a relay may
/// have a thousand partners, so clients that are created within [`CERTIFICATES`] share them.
fn tls(clock: &dyn Clock) -> Result<rustls::ClientConfig, rustls::Error> {
    static READ: Mutex<Option<(Duration, rustls::ClientConfig)>> = Mutex::new(None);
    let mut read = READ.lock().unwrap_or_else(PoisonError::into_inner);
    let now = clock.elapsed();
    if let Some((at, config)) = &*read
        && now.saturating_sub(*at) < CERTIFICATES
    {
        return Ok(config.clone());
    }
    let config = tls_trusting(&Authorities::default())?;
    *read = Some((now, config.clone()));
    Ok(config)
}

/// TLS with the certificates that this machine trusts, and these.
fn tls_trusting(Authorities(further): &Authorities) -> Result<rustls::ClientConfig, rustls::Error> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier =
        rustls_platform_verifier::Verifier::new_with_extra_roots(further.clone(), Arc::clone(&provider))?;
    let mut config = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(tls::with_self_signed(Arc::new(verifier), further.clone()))
        .with_no_client_auth();
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(config)
}

/// TLS that trusts no server. Without any, reqwest looks for the machine's certificates itself, and
/// fails.
fn tls_without_certificates() -> Result<rustls::ClientConfig, rustls::Error> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    Ok(rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(rustls::RootCertStore::empty())
        .with_no_client_auth())
}

/// Whether this URL is of this machine.
#[must_use]
pub fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default();
    let address = host.trim_start_matches('[').trim_end_matches(']');
    address
        .parse::<IpAddr>()
        .is_ok_and(|ip| ip.to_canonical().is_loopback())
        || host == "localhost"
        || host.ends_with(".localhost")
}

impl From<reqwest::Error> for NoReply {
    fn from(error: reqwest::Error) -> Self {
        no_reply(&error)
    }
}

/// Why there is no answer, and whether anything was sent.
fn no_reply(error: &reqwest::Error) -> NoReply {
    use NoReplyKind::{ConnectionRefused, NoTls, Other};
    let mut root: &(dyn Error + 'static) = error;
    let mut refused = false;
    while let Some(source) = root.source() {
        root = source;
        refused |= root
            .downcast_ref::<std::io::Error>()
            .is_some_and(|io| io.kind() == ErrorKind::ConnectionRefused);
    }
    let (kind, detail) = if error.is_builder() {
        (Other, format!("the request cannot be created: {root}"))
    } else if error.is_dns() {
        (Other, format!("the host name cannot be resolved: {root}"))
    } else if !error.is_connect() {
        let detail = format!("the connection ended before an answer came: {root}");
        (Other, detail)
    } else if refused {
        let detail = "the connection was refused; is the server running?";
        (ConnectionRefused, detail.to_owned())
    } else if error.is_timeout() {
        (Other, "no connection: the host does not answer".to_owned())
    } else if let Some((kind, why)) = tls::refused_certificate(error) {
        (kind, format!("no connection: {why}"))
    } else if let Some(why) = tls::failed_handshake(error) {
        (Other, format!("no connection: {why}"))
    } else if root.to_string().contains("InvalidContentType") {
        let detail = "no connection: the server does not use TLS; try http:// instead of https://";
        (NoTls, detail.to_owned())
    } else {
        (Other, format!("no connection: {root}"))
    };
    let left = if error.is_builder() || error.is_dns() || error.is_connect() {
        Left::Nothing
    } else {
        Left::Maybe
    };
    NoReply {
        kind,
        left,
        detail: text::clean(&detail),
    }
}

/// Whether the message itself may have been sent when an attempt times out.
#[derive(Debug, Default)]
pub struct Sending(AtomicBool);

impl Sending {
    /// From now on, it may have been sent.
    pub fn begins(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Whether it may have been sent.
    #[must_use]
    pub fn has_begun(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// The result of the work, or `None` if it takes longer than `time`. If both are there, as after the
/// process was stopped for a while, the result counts.
pub async fn within<T>(clock: &dyn Clock, time: Duration, work: impl Future<Output = T>) -> Option<T> {
    let work = std::pin::pin!(work);
    match select(work, clock.sleep(time)).await {
        Either::Left((result, _)) => Some(result),
        Either::Right(((), _)) => None,
    }
}

/// A time span for people, such as `1.5 s`.
#[must_use]
pub fn seconds(span: Duration) -> String {
    format!("{} s", span.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_proxy_is_used_for_this_machine() {
        for url in [
            "http://127.0.0.1:8787/v1/",
            "http://127.9.9.9/v1/",
            "http://[::1]:1/v1/",
            "http://[::ffff:127.0.0.1]:1/v1/",
            "http://LOCALHOST/v1/",
            "http://bus.localhost/v1/",
        ] {
            assert!(is_loopback(&url.parse().unwrap()), "{url}");
        }
        for url in [
            "https://bus.example/v1/",
            "http://10.0.0.1/v1/",
            "http://localhost.example/v1/",
        ] {
            assert!(!is_loopback(&url.parse().unwrap()), "{url}");
        }
    }
}
