//! Posts one request to a partner, on a connection of its own.
//!
//! The client of `storybus-client` cannot spell header names, and some gateways compare them with regard
//! to case. No connection is used twice: if a server closes an idle one while a request is written,
//! the message may have arrived, and is parked for a partner that does not deduplicate.

use std::error::Error;
use std::io::{self, ErrorKind};

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT, CONNECTION, CONTENT_LENGTH, HOST, PROXY_AUTHORIZATION, USER_AGENT};
use http::{Extensions, HeaderMap, HeaderValue, Method, Request, Uri};
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http1;
use hyper::rt::{Read, Write};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::{SocksV4, SocksV5, Tunnel};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use rustls::{AlertDescription, CertificateError, ClientConfig};
use storybus_client::http::{NoReply, NoReplyKind, Reply, Tls, is_loopback, within};
use storybus_client::text::clean;
use storybus_sender::answer::Left;
use storybus_sender::ports::Clock;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::OnceCell;
use tower::ServiceExt as _;
use url::{Position, Url};

use crate::as2::MAX_MDN;
use crate::error::ConfigError;

/// The header names of RFC 4130, MIME and HTTP that we send.
const NAMES: [&str; 16] = [
    "AS2-From",
    "AS2-To",
    "AS2-Version",
    "Connection",
    "Content-Disposition",
    "Content-Transfer-Encoding",
    "Content-Type",
    "Date",
    "Disposition-Notification-Options",
    "Disposition-Notification-To",
    "Host",
    "Message-ID",
    "MIME-Version",
    "Receipt-Delivery-Option",
    "Subject",
    "User-Agent",
];

type Failure = Box<dyn Error + Send + Sync>;

trait Stream: Read + Write + Send + Unpin {}

impl<T: Read + Write + Send + Unpin> Stream for T {}

/// Connects to one partner, through the proxy of the environment if there is one.
pub(crate) struct Connector {
    pub(crate) clock: Arc<dyn Clock>,
    timeout: Duration,
    tls: Arc<ClientConfig>,
    /// A proxy has none of the partner's pinned certificates.
    proxy_tls: Arc<ClientConfig>,
    proxies: Matcher,
}

impl Connector {
    pub(crate) fn new(tls: Tls, timeout: Duration, clock: Arc<dyn Clock>) -> Result<Self, ConfigError> {
        let prepare = |tls: Tls| {
            tls.config(&*clock)
                .map(Arc::new)
                .map_err(|why| ConfigError::new("tls", why))
        };
        Ok(Self {
            tls: prepare(tls)?,
            proxy_tls: prepare(Tls::default())?,
            proxies: Matcher::from_system(),
            timeout,
            clock,
        })
    }

    /// It reads one byte more of the answer than an MDN may have.
    pub(crate) async fn send(
        &self,
        method: Method,
        url: &Url,
        headers: HeaderMap,
        body: Bytes,
        limit: Duration,
    ) -> Result<Reply, NoReply> {
        let began = self.clock.elapsed();
        let uri: Uri = url[..Position::AfterQuery]
            .parse()
            .map_err(|why| not_connected(&why))?;
        let proxy = self.proxies.intercept(&uri).filter(|_| !is_loopback(url));
        let stream = within(
            &*self.clock,
            self.timeout.min(limit),
            self.connect(uri.clone(), proxy.as_ref()),
        )
        .await
        .unwrap_or_else(|| Err("the host does not answer".into()))
        .map_err(|why| not_connected(&*why))?;
        let request = request(method, url, proxy.as_ref(), headers, body)
            .await
            .map_err(|why| not_connected(&*why))?;
        let left = limit.saturating_sub(self.clock.elapsed().saturating_sub(began));
        match within(&*self.clock, left, self.exchange(stream, request)).await {
            Some(reply) => reply.map_err(|why| not_answered(&why)),
            None => Err(no_reply(
                Left::Maybe,
                &format!("no answer within {}", storybus_client::http::seconds(limit)),
            )),
        }
    }

    async fn connect(&self, uri: Uri, proxy: Option<&Intercept>) -> Result<Box<dyn Stream>, Failure> {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        // Firewalls forget a silent connection, and a synchronous MDN may take minutes.
        tcp.set_keepalive(Some(Duration::from_secs(15)));
        macro_rules! over {
            ($connector:expr) => {
                Box::new(
                    HttpsConnector::from(($connector, self.tls.clone()))
                        .oneshot(uri)
                        .await?,
                )
            };
        }
        let Some(proxy) = proxy else {
            return Ok(over!(tcp));
        };
        let address = proxy.uri().clone();
        // `HttpConnector` knows only the default ports of HTTP.
        let socks = || {
            format!(
                "http://{}:{}",
                address.host().unwrap_or_default(),
                address.port_u16().unwrap_or(1080)
            )
            .parse()
        };
        Ok(match address.scheme_str() {
            Some(scheme @ ("socks4" | "socks4a")) => {
                over!(SocksV4::new(socks()?, tcp).local_dns(scheme == "socks4"))
            }
            Some(scheme @ ("socks5" | "socks5h")) => {
                let mut socks = SocksV5::new(socks()?, tcp).local_dns(scheme == "socks5");
                if let Some((user, password)) = proxy.raw_auth() {
                    socks = socks.with_auth(user.to_owned(), password.to_owned());
                }
                over!(socks)
            }
            _ => {
                let to_proxy = HttpsConnector::from((tcp, self.proxy_tls.clone()));
                if uri.scheme_str() == Some("http") {
                    return Ok(Box::new(to_proxy.oneshot(address).await?));
                }
                let mut tunnel = Tunnel::new(address, to_proxy);
                if let Some(credentials) = proxy.basic_auth() {
                    tunnel = tunnel.with_auth(credentials.clone());
                }
                over!(tunnel)
            }
        })
    }

    async fn exchange(&self, stream: Box<dyn Stream>, request: Request<Full<Bytes>>) -> hyper::Result<Reply> {
        // An answer that is refused for its form would leave the message in doubt.
        let (mut sender, connection) = http1::Builder::new()
            .title_case_headers(true)
            .allow_obsolete_multiline_headers_in_responses(true)
            .allow_spaces_after_header_name_in_responses(true)
            .ignore_invalid_headers_in_responses(true)
            .handshake(stream)
            .await?;
        let mut broken = None;
        let reply = driving(async { broken = connection.await.err() }, async {
            let (head, mut rest) = sender.send_request(request).await?.into_parts();
            let mut body = Vec::new();
            while body.len() <= MAX_MDN {
                match rest.frame().await {
                    Some(Ok(frame)) => body.extend_from_slice(&frame.into_data().unwrap_or_default()),
                    // Without a length, the body ends with the connection, however that ends.
                    Some(Err(why)) if !has_length(&head.headers) && is_abrupt_end(&why) => break,
                    Some(Err(why)) => return Err(why),
                    None => break,
                }
            }
            body.truncate(MAX_MDN + 1);
            Ok(Reply::new(head.status.as_u16(), head.headers, body, &*self.clock))
        })
        .await;
        // An error that comes before the request is taken up, such as a TLS alert, only cancels it.
        reply.map_err(|error| broken.filter(|_| error.is_canceled()).unwrap_or(error))
    }
}

fn has_length(headers: &HeaderMap) -> bool {
    headers.contains_key("content-length") || headers.contains_key("transfer-encoding")
}

fn is_abrupt_end(error: &hyper::Error) -> bool {
    let mut kinds = causes(error).filter_map(|cause| cause.downcast_ref().map(io::Error::kind));
    kinds.any(|kind| matches!(kind, ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset))
}

/// Runs a connection while `work` uses it. Its errors reach `work`.
async fn driving<T>(connection: impl Future, work: impl Future<Output = T>) -> T {
    let mut work = std::pin::pin!(work);
    tokio::select! {
        done = &mut work => return done,
        _ = connection => {}
    }
    work.await
}

async fn request(
    method: Method,
    url: &Url,
    proxy: Option<&Intercept>,
    given: HeaderMap,
    body: Bytes,
) -> Result<Request<Full<Bytes>>, Failure> {
    let forwarder = proxy
        .filter(|proxy| url.scheme() == "http" && matches!(proxy.uri().scheme_str(), Some("http" | "https")));
    let target = match forwarder {
        Some(_) => &url[..Position::AfterQuery],
        None => &url[Position::BeforePath..Position::AfterQuery],
    };
    // hyper leaves the length of an empty body out, and some servers then answer 411.
    let length = (method == Method::POST && body.is_empty()).then(|| (CONTENT_LENGTH, HeaderValue::from(0)));
    let mut request = Request::builder()
        .method(method)
        .uri(target)
        .header(HOST, &url[Position::BeforeHost..Position::AfterPort])
        .header(USER_AGENT, concat!("storybus/", env!("CARGO_PKG_VERSION")))
        .header(ACCEPT, "*/*")
        .header(CONNECTION, HeaderValue::from_static("close"))
        .body(Full::new(body))?;
    request.headers_mut().extend(given);
    request.headers_mut().extend(length);
    if let Some(credentials) = forwarder.and_then(Intercept::basic_auth) {
        request
            .headers_mut()
            .insert(PROXY_AUTHORIZATION, credentials.clone());
    }
    *request.extensions_mut() = spelling().await;
    Ok(request)
}

/// With these extensions, hyper writes header names as [`NAMES`] has them. It takes a spelling only
/// from a message that it has read, so it reads one from memory.
pub(crate) async fn spelling() -> Extensions {
    static SPELLING: OnceCell<Extensions> = OnceCell::const_new();
    let read = async || -> Result<Extensions, Failure> {
        let (ours, mut theirs) = tokio::io::duplex(4096);
        let fields: String = NAMES.iter().map(|name| format!("{name}: x\r\n")).collect();
        let (mut sender, connection) = http1::Builder::new()
            .preserve_header_case(true)
            .handshake(TokioIo::new(ours))
            .await?;
        let answer = sender.send_request(Request::new(Full::<Bytes>::default()));
        driving(connection, async {
            theirs.read_u8().await?;
            let head = format!("HTTP/1.1 200 OK\r\n{fields}Content-Length: 0\r\n\r\n");
            theirs.write_all(head.as_bytes()).await?;
            Ok(answer.await?.into_parts().0.extensions)
        })
        .await
    };
    SPELLING.get_or_try_init(read).await.cloned().unwrap_or_default()
}

/// An error and its sources. `io::Error` skips the error that it wraps.
fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| match error.downcast_ref::<io::Error>() {
        Some(io) => io.get_ref().map(|inner| inner as &dyn Error),
        None => error.source(),
    })
}

fn no_reply(left: Left, detail: &str) -> NoReply {
    NoReply {
        kind: NoReplyKind::Other,
        left,
        detail: clean(detail),
    }
}

fn not_connected(error: &(dyn Error + 'static)) -> NoReply {
    let root = causes(error).last().unwrap_or(error);
    let why = match (root.downcast_ref(), root.downcast_ref().map(io::Error::kind)) {
        (Some(tls), _) => explain(tls),
        (_, Some(ErrorKind::ConnectionRefused)) => {
            return no_reply(
                Left::Nothing,
                "the connection was refused; is the server running?",
            );
        }
        _ => root.to_string(),
    };
    no_reply(Left::Nothing, &format!("no connection: {why}"))
}

fn not_answered(error: &hyper::Error) -> NoReply {
    let root = causes(error).last().unwrap_or(error);
    match root.downcast_ref() {
        // In TLS 1.3 a server refuses the client's certificate after the client has begun to send.
        Some(rustls::Error::AlertReceived(alert)) if is_about_our_certificate(*alert) => not_connected(error),
        _ => no_reply(
            Left::Maybe,
            &format!("the connection ended before a whole answer came: {root}"),
        ),
    }
}

fn is_about_our_certificate(alert: AlertDescription) -> bool {
    use AlertDescription::{
        BadCertificate, CertificateExpired, CertificateRequired, CertificateRevoked, CertificateUnknown,
        UnknownCA, UnsupportedCertificate,
    };
    matches!(
        alert,
        BadCertificate
            | CertificateExpired
            | CertificateRequired
            | CertificateRevoked
            | CertificateUnknown
            | UnknownCA
            | UnsupportedCertificate
    )
}

fn explain(error: &rustls::Error) -> String {
    use CertificateError::{Expired, ExpiredContext, NotValidForName, NotValidForNameContext};
    use rustls::Error::{AlertReceived, InvalidCertificate, InvalidMessage};
    const PIN: &str = "if it is the partner's, name it in tls.partner_certificates";
    match error {
        InvalidCertificate(CertificateError::ApplicationVerificationFailure) => {
            "the server's certificate is none of tls.partner_certificates".to_owned()
        }
        InvalidCertificate(CertificateError::UnknownIssuer) => {
            format!("no trusted authority has issued the server's certificate; {PIN}")
        }
        InvalidCertificate(NotValidForName | NotValidForNameContext { .. }) => {
            format!("the server's certificate is for another host; {PIN}")
        }
        InvalidCertificate(Expired | ExpiredContext { .. }) => {
            format!("the server's certificate has expired; {PIN}")
        }
        InvalidCertificate(_) => {
            "the server's certificate is invalid, or older than X.509 version 3".to_owned()
        }
        AlertReceived(alert) if is_about_our_certificate(*alert) => {
            "the server requires a client certificate, or refuses ours; check tls.key".to_owned()
        }
        InvalidMessage(_) => "the server does not use TLS; try http:// instead of https://".to_owned(),
        _ => "the TLS handshake failed; does the server offer TLS 1.2 or 1.3, or require tls.key?".to_owned(),
    }
}
