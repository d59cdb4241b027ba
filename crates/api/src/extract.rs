//! What a request says, and what its host adds: the caller, the parameters of the path, and the headers.

use std::any::Any;
use std::borrow::Cow;
use std::sync::Arc;

use http::header::{AUTHORIZATION, CONTENT_ENCODING, HOST};
use http::uri::Authority;
use http::{HeaderMap, HeaderName, StatusCode};
use storybus_core::Bus;
use storybus_core::domain::message::Body;
use storybus_core::domain::refusal::{Refusal, RefusalKind};
use storybus_core::domain::time::Millis;
use storybus_core::ops::Caller;
use storybus_core::ops::pull::MAX_BATCH;
use storybus_core::ops::rights::Principal;
use storybus_protocol::endpoint::{Declaration, Login};
use storybus_protocol::id::ConnectionId;
use storybus_protocol::rule;
use storybus_protocol::trace_context::{
    BATCH_HEADER, TRACEPARENT, TRACESTATE, TraceContext, read_batch_header,
};

/// The longest host name with its port.
const MAX_HOST: usize = 260;

/// What the host knows about a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Context {
    /// The client's address without the port, for the limit on failed log-ins. The client must not
    /// be able to choose it.
    pub source: String,
    /// When a publish must be answered. A receive ends by its own `wait`, at most 20 s.
    pub deadline: Millis,
    /// The AWS role that signed the request.
    pub iam: Iam,
}

/// The signature of a request with AWS credentials (SigV4), which the gateway has checked.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Iam {
    /// This host checks no signatures, so it has no route for signed requests.
    #[default]
    Unchecked,
    /// The request is not signed.
    Unsigned,
    /// The ARN of the signer, such as `arn:aws:sts::123456789012:assumed-role/newsroom/session`.
    Signed(String),
}

/// What became of a request, for the host's logs and metrics. Everything here is bounded and safe
/// to log.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Outcome {
    /// The route's template below `/v1`, such as `/tenants/{tenant}/messages`. `None` if there is
    /// no such path. Several methods can have the same template.
    pub route: Option<&'static str>,
    /// The rule of a refusal, the first one if there are several; on the token route the error code
    /// of RFC 6749.
    pub rule: Option<Cow<'static, str>>,
    /// The client that called, if its credentials were valid; also when the request was then
    /// refused.
    pub connection: Option<ConnectionId>,
    /// On the token route: the client that could not log in, unless its id may be a secret. The id is
    /// not proven.
    pub tried: Option<ConnectionId>,
    /// The message that was published, refused or asked for, if it had a well-formed id.
    pub message_id: Option<String>,
    /// How many messages a receive has handed out.
    pub delivered: usize,
    /// The status and the first rule of each line of a batch that was attempted.
    pub lines: Vec<(StatusCode, Option<Cow<'static, str>>)>,
}

impl Outcome {
    /// The route of a single publish, under which the lines of a batch count.
    #[must_use]
    pub fn route_of_lines(&self) -> Option<&'static str> {
        self.route?.strip_suffix(":batch")
    }
}

/// A host's limit on receives that are under way at the same time: each may wait for 20 s. It
/// applies to the requests that carry it as the extension `Arc<dyn ReceiveLimit>`.
pub trait ReceiveLimit: Send + Sync {
    /// Takes a place for one more receive of a consumer whose credentials were valid. `None`
    /// refuses the receive.
    fn enter(&self, consumer: &ConnectionId) -> Option<ReceivePlace>;

    /// How many messages a receive that begins now may return. A host that is short of memory for
    /// answers allows fewer: it must not refuse an answer later, because its messages are hidden by
    /// then and count as received.
    fn max_messages(&self) -> u64 {
        MAX_BATCH as u64
    }
}

/// A place in a [`ReceiveLimit`], which becomes free when the value is dropped. The response of the
/// receive carries it as an extension, and the host keeps it until the response is written.
#[derive(Clone)]
pub struct ReceivePlace(pub Arc<dyn Any + Send + Sync>);

/// A request on its way to its handler.
pub(crate) struct Call {
    pub(crate) endpoint: &'static Declaration,
    /// Who calls at this one of the endpoint's routes.
    pub(crate) login: Login,
    /// The values of the template's parameters, in order and decoded.
    pub(crate) path: Vec<String>,
    /// As sent.
    pub(crate) query: String,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Body,
    pub(crate) context: Context,
    pub(crate) receives: Option<Arc<dyn ReceiveLimit>>,
}

impl Call {
    /// The path's parameters. One that the path lacks is empty.
    pub(crate) fn path<const N: usize>(&self) -> [&str; N] {
        std::array::from_fn(|n| self.path.get(n).map_or("", String::as_str))
    }

    /// The names and values of the query's parameters. A value that cannot be decoded is empty.
    pub(crate) fn query_pairs(&self) -> impl Iterator<Item = (String, String)> {
        self.query.split('&').filter_map(|pair| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            Some((decode(name, true)?, decode(value, true).unwrap_or_default()))
        })
    }
}

/// The producer of the token, in the workspace of the path if there is one.
pub(crate) async fn producer(
    bus: &Bus,
    call: &Call,
    outcome: &mut Outcome,
    tenant: Option<&str>,
) -> Result<Caller, Refusal> {
    let caller = bus.producer(bearer(&call.headers), tenant).await?;
    outcome.connection = Some(caller.connection.id.clone());
    Ok(caller)
}

/// The producer whose role signed the request.
pub(crate) async fn producer_by_role(
    bus: &Bus,
    call: &Call,
    outcome: &mut Outcome,
    tenant: &str,
) -> Result<Caller, Refusal> {
    let arn = match &call.context.iam {
        Iam::Signed(arn) => Some(arn.as_str()),
        Iam::Unsigned | Iam::Unchecked => None,
    };
    let caller = bus.producer_by_role(arn, tenant).await?;
    outcome.connection = Some(caller.connection.id.clone());
    Ok(caller)
}

/// The consumer of the path.
pub(crate) async fn consumer(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Result<Caller, Refusal> {
    let [tenant, consumer] = call.path();
    let caller = bus.consumer(bearer(&call.headers), tenant, consumer).await?;
    outcome.connection = Some(caller.connection.id.clone());
    Ok(caller)
}

/// The caller, if it has the right of the route.
pub(crate) async fn authorized(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Result<Principal, Refusal> {
    let [workspace, id] = call.path();
    let caller = match call.login {
        Login::Consumer => bus.as_client(consumer(bus, call, outcome).await?),
        Login::Producer => bus.as_client(producer(bus, call, outcome, Some(workspace)).await?),
        _ => {
            let (operator, id) = bus.as_operator(bearer(&call.headers)).await?;
            outcome.connection = Some(id);
            operator
        }
    };
    caller.authorize(call.endpoint.action.ok_or_else(Refusal::internal)?, workspace, id)?;
    Ok(caller)
}

/// The token of `Authorization: Bearer …`. `None` if there are several headers, because either
/// could be the right one.
pub(crate) fn bearer(headers: &HeaderMap) -> Option<&str> {
    let mut values = headers.get_all(AUTHORIZATION).iter();
    let value = values.next()?.to_str().ok()?;
    if values.next().is_some() {
        return None;
    }
    let (scheme, token) = value.trim().split_once(' ')?;
    let token = token.trim_start();
    (scheme.eq_ignore_ascii_case("bearer") && !token.is_empty()).then_some(token)
}

/// `415` for a `Content-Encoding` other than identity.
pub(crate) fn check_encoding(headers: &HeaderMap) -> Result<(), Refusal> {
    let identity = headers.get_all(CONTENT_ENCODING).iter().all(|value| {
        value.to_str().is_ok_and(|v| {
            v.split(',')
                .map(str::trim)
                .all(|coding| coding.is_empty() || coding.eq_ignore_ascii_case("identity"))
        })
    });
    if identity {
        return Ok(());
    }
    Err(Refusal::policy(
        RefusalKind::Unsupported,
        rule::REQUEST_UNSUPPORTED,
        "the bus reads no compressed body; send it uncompressed, without Content-Encoding",
    ))
}

/// The base URL that the client has used: a proxy with TLS says so in `X-Forwarded-Proto`. It is
/// only told to this client again, so it does not matter who wrote the headers.
#[must_use]
pub fn base_url(headers: &HeaderMap) -> Option<String> {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let host: Authority = text(HOST)?.parse().ok()?;
    let first = text(HeaderName::from_static("x-forwarded-proto")).and_then(|value| value.split(',').next());
    let scheme = match first {
        Some(proto) if proto.trim().eq_ignore_ascii_case("https") => "https",
        _ => "http",
    };
    let named = host.as_str().len() <= MAX_HOST && !host.as_str().contains('@');
    named.then(|| format!("{scheme}://{host}/v1/"))
}

/// The `Idempotency-Key`, if there is one. Several different ones are joined, so that they match no
/// message id.
pub(crate) fn idempotency_key(headers: &HeaderMap) -> Option<String> {
    let mut key: Option<String> = None;
    for value in headers.get_all("idempotency-key") {
        let value = String::from_utf8_lossy(value.as_bytes()).trim().to_owned();
        key = Some(match key {
            Some(before) if before != value => format!("{before}, {value}"),
            _ => value,
        });
    }
    key
}

/// Joins repeated headers with commas, as API Gateway does. That is right for a list, and makes a `traceparent` invalid.
fn joined_header(headers: &HeaderMap, name: &str) -> Option<String> {
    let values = headers.get_all(name).iter();
    let values = Vec::from_iter(values.map(|value| String::from_utf8_lossy(value.as_bytes())));
    (!values.is_empty()).then(|| values.join(","))
}

/// The trace context of a request.
pub(crate) fn trace_context(headers: &HeaderMap) -> Option<TraceContext> {
    let parent = joined_header(headers, TRACEPARENT)?;
    TraceContext::of_headers(&parent, joined_header(headers, TRACESTATE).as_deref())
}

/// The trace contexts that a batch names for its lines.
pub(crate) fn line_contexts(headers: &HeaderMap) -> Vec<Option<TraceContext>> {
    joined_header(headers, BATCH_HEADER).map_or_else(Vec::new, |header| read_batch_header(&header))
}

/// Removes the percent-encoding (RFC 3986 §2.1), in which forms write a space as `+`. `None` if an
/// escape is malformed or the bytes are not UTF-8.
pub(crate) fn decode(text: &str, plus_is_space: bool) -> Option<String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let [first, tail @ ..] = rest {
        rest = tail;
        match first {
            b'%' => {
                let [high, low, tail @ ..] = rest else { return None };
                bytes.push(hex(*high)? << 4 | hex(*low)?);
                rest = tail;
            }
            b'+' if plus_is_space => bytes.push(b' '),
            other => bytes.push(*other),
        }
    }
    String::from_utf8(bytes).ok()
}

fn hex(digit: u8) -> Option<u8> {
    match digit {
        b'0'..=b'9' => Some(digit - b'0'),
        b'a'..=b'f' => Some(digit - b'a' + 10),
        b'A'..=b'F' => Some(digit - b'A' + 10),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::decode;

    #[test]
    fn escapes() {
        for (text, expected) in [
            ("", Some("")),
            ("a%20b+c", Some("a b c")),
            ("%c3%A9", Some("é")),
            ("%", None),
            ("%2", None),
            ("%zz", None),
            ("%+1", None),
            ("%ff", None),
            ("é", Some("é")),
        ] {
            assert_eq!(decode(text, true).as_deref(), expected, "{text}");
        }
        assert_eq!(decode("a+b", false).as_deref(), Some("a+b"));
    }
}
