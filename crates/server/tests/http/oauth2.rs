//! Pushes with OAuth 2 tokens. The token endpoint and the push endpoint are one listener of the test.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use async_trait::async_trait;
use axum::Router;
use axum::extract::State;
use axum::routing::post;
use http::{HeaderMap, StatusCode};
use serde_json::{Value, json};
use storybus_client::ports::{Clock, SystemClock};
use storybus_core::domain::networks::NOT_HTTPS;
use storybus_core::domain::push_oauth2::{OAuth2Credentials, TokenSource};
use storybus_core::domain::webhook::{Outcome, Reply, Request};
use storybus_core::ports::Endpoints as _;
use storybus_host::listener::{Counts, Limits, Listener, Socket};
use storybus_protocol::admin::ClientSecret;
use storybus_testkit::SeededRandom;
use storybus_webhook::{HttpEndpoints, Resolver};
use tokio::net::TcpListener;
use tokio::sync::watch;

const SECRET: &str = "not a/real+secret";
const SECOND: Duration = Duration::from_secs(1);

/// A vendor's token endpoint and gateway. It is also the clock of the tokens.
#[derive(Default)]
struct Vendor(Mutex<VendorState>);

#[derive(Default)]
struct VendorState {
    now: Duration,
    /// The answer of the token endpoint, in place of a token.
    token_failure: Option<u16>,
    hangs: bool,
    expires_in: Value,
    token_length: usize,
    /// The gateway's answer to a token that it does not take.
    refusal: u16,
    refuses_all: bool,
    issued: usize,
    valid: Vec<String>,
    forms: Vec<String>,
    /// The header `Authorization` of each push.
    pushes: Vec<Option<String>>,
}

impl Vendor {
    fn state(&self) -> MutexGuard<'_, VendorState> {
        self.0.lock().unwrap()
    }
}

#[async_trait]
impl Clock for Vendor {
    fn elapsed(&self) -> Duration {
        self.state().now
    }
    fn since_epoch(&self) -> Duration {
        self.elapsed()
    }
    async fn sleep(&self, span: Duration) {
        SystemClock.sleep(span).await;
    }
}

async fn issue(State(vendor): State<Arc<Vendor>>, form: String) -> (StatusCode, String) {
    if vendor.state().hangs {
        std::future::pending::<()>().await;
    }
    let mut state = vendor.state();
    state.forms.push(form);
    if let Some(status) = state.token_failure {
        let answer = json!({"error": "invalid_client", "error_description": format!("wrong: {SECRET}")});
        return (StatusCode::from_u16(status).unwrap(), answer.to_string());
    }
    state.issued += 1;
    let token = format!("token{}.{}", state.issued, "T".repeat(state.token_length));
    state.valid.push(token.clone());
    let answer = json!({"access_token": token, "token_type": "bearer", "expires_in": state.expires_in});
    (StatusCode::OK, answer.to_string())
}

async fn take_push(State(vendor): State<Arc<Vendor>>, headers: HeaderMap, _: String) -> (StatusCode, String) {
    let mut state = vendor.state();
    let header = headers
        .get("authorization")
        .map(|it| it.to_str().unwrap().to_owned());
    state.pushes.push(header.clone());
    let token = header.unwrap_or_default().replace("Bearer ", "");
    match state.valid.contains(&token) && !state.refuses_all {
        true => (StatusCode::NO_CONTENT, String::new()),
        false => (
            StatusCode::from_u16(state.refusal).unwrap(),
            format!("bad: {token} {token}"),
        ),
    }
}

/// `login.example` is in a network that the bus may not reach.
struct Names;

#[async_trait]
impl Resolver for Names {
    async fn addresses(&self, name: &str) -> io::Result<Vec<IpAddr>> {
        Ok(vec![
            [127, 0, 0, if name == "login.example" { 2 } else { 1 }].into(),
        ])
    }
}

struct Pushes {
    vendor: Arc<Vendor>,
    endpoints: HttpEndpoints,
    url: String,
    credentials: OAuth2Credentials,
    revision: u64,
    timeout: Duration,
    _listener: Listener,
}

impl Pushes {
    async fn start() -> Self {
        let vendor = Arc::new(Vendor(Mutex::new(VendorState {
            expires_in: json!(3600),
            token_length: 30,
            refusal: 401,
            ..VendorState::default()
        })));
        let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let origin = format!("http://cms.example:{}", tcp.local_addr().unwrap().port());
        let router = Router::new()
            .route("/token", post(issue))
            .route("/hook", post(take_push));
        let socket = Socket {
            tcp,
            certificate: None,
        };
        let (router, stopping) = (router.with_state(vendor.clone()), watch::Sender::new(false));
        let endpoints = HttpEndpoints::with_resolver("127.0.0.1".parse().unwrap(), Arc::new(Names));
        Self {
            _listener: Listener::start(socket, router, Limits::default(), Counts::default(), stopping),
            endpoints: endpoints.with_clock(vendor.clone()),
            vendor,
            url: format!("{origin}/hook"),
            credentials: OAuth2Credentials {
                token_url: format!("{origin}/token"),
                client_id: "bus".to_owned(),
                client_secret: ClientSecret(SECRET.to_owned()),
                scope: Some("stories write".to_owned()),
                parameters: BTreeMap::from([("audience".to_owned(), "https://cms/&".to_owned())]),
            },
            revision: 1,
            timeout: 60 * SECOND,
        }
    }

    async fn post(&self) -> Reply {
        let request = Request {
            url: &self.url,
            headers: Vec::new(),
            secret_headers: &[],
            trust: None,
            oauth2: Some(TokenSource {
                consumer: "c1",
                revision: self.revision,
                credentials: &self.credentials,
            }),
            body: "{}".into(),
        };
        self.endpoints.post(request, self.timeout).await
    }

    /// The status of a push after so many seconds, and the numbers of tokens and pushes so far.
    async fn after(&self, seconds: u32) -> (Option<u16>, usize, usize) {
        self.vendor.state().now += SECOND * seconds;
        let status = self.post().await.status();
        let state = self.vendor.state();
        (status, state.issued, state.pushes.len())
    }
}

#[tokio::test]
async fn pushes_share_a_token_until_it_nearly_expires_or_the_settings_change() {
    for expires_in in [json!(100), json!("100"), json!(100.5)] {
        let mut pushes = Pushes::start().await;
        pushes.vendor.state().expires_in = expires_in;
        let replies = tokio::join!(pushes.post(), pushes.post(), pushes.post());
        assert_eq!(<[Reply; 3]>::from(replies).map(|it| it.status()), [Some(204); 3]);
        let form = "grant_type=client_credentials&scope=stories+write&audience=https%3A%2F%2Fcms%2F%26";
        assert_eq!(pushes.vendor.state().forms, [form]);
        assert_eq!(pushes.after(89).await, (Some(204), 1, 4));
        assert_eq!(pushes.after(2).await, (Some(204), 2, 5));
        pushes.revision += 1;
        assert_eq!(pushes.after(0).await, (Some(204), 3, 6));
        // A consumer with the same id and revision, after a deletion.
        pushes.credentials.client_id.push('2');
        assert_eq!(pushes.after(0).await, (Some(204), 4, 7));
    }
}

#[tokio::test]
async fn a_refused_token_is_replaced_once_unless_it_is_new() {
    for refusal in [401, 403] {
        let pushes = Pushes::start().await;
        pushes.vendor.state().refusal = refusal;
        assert_eq!(pushes.after(0).await, (Some(204), 1, 1));
        pushes.vendor.state().valid.clear();
        assert_eq!(pushes.after(10).await, (Some(refusal), 1, 2));
        assert_eq!(pushes.after(1).await, (Some(204), 2, 4));
        pushes.vendor.state().refuses_all = true;
        assert_eq!(pushes.after(11).await, (Some(refusal), 3, 6));
        // An answer about the message costs no token.
        pushes.vendor.state().refusal = 422;
        assert_eq!(pushes.after(11).await, (Some(422), 3, 7));
    }
}

#[tokio::test]
async fn without_a_token_nothing_is_sent() {
    let mut pushes = Pushes::start().await;
    pushes.vendor.state().token_failure = Some(400);
    let why = "not sent, because there is no OAuth 2 token: the token endpoint answers 400 invalid_client; \
               correct the consumer's push_oauth2, as with --push-oauth2-file";
    assert_eq!(pushes.post().await, Reply::Silent(why.to_owned()));

    pushes.vendor.state().hangs = true;
    (pushes.revision, pushes.timeout) = (2, SECOND / 20);
    assert!(
        pushes
            .post()
            .await
            .error()
            .unwrap()
            .ends_with("has not answered in time")
    );

    pushes.credentials.token_url = pushes.credentials.token_url.replace("cms.", "login.");
    pushes.timeout = 60 * SECOND;
    assert!(pushes.post().await.error().unwrap().ends_with(NOT_HTTPS));
    assert_eq!(pushes.vendor.state().pushes, []);
}

#[tokio::test]
async fn an_answer_shows_no_part_of_a_long_token() {
    for length in [30, 3000, 6000] {
        let pushes = Pushes::start().await;
        pushes.vendor.state().token_length = length;
        pushes.vendor.state().refuses_all = true;
        let reply = pushes.post().await;
        assert!(
            matches!(&reply, Reply::Answered { body, .. } if body == "bad: [hidden] [hidden]"),
            "{reply:?}"
        );
    }
}

/// Tokens are revoked, and the token endpoint fails in several ways, at seeded moments.
#[tokio::test]
async fn a_fault_of_the_token_endpoint_never_counts_against_a_message() {
    for seed in 0..10 {
        let (pushes, random) = (Pushes::start().await, SeededRandom::new(seed));
        let draw = |end: u64| usize::try_from(random.next_u64() % end).unwrap();
        pushes.vendor.state().refusal = [401, 403][draw(2)];
        pushes.vendor.state().expires_in = [json!(20), json!(3600), Value::Null][draw(3)].clone();
        for _ in 0..40 {
            let (issued, sent) = {
                let mut state = pushes.vendor.state();
                // A token that is revoked within ten seconds is not replaced, so the steps are longer.
                state.now += SECOND * [11, 15, 400][draw(3)];
                state.token_failure = [200, 302, 400, 401, 403, 429, 503].get(draw(20)).copied();
                if draw(3) == 0 {
                    state.valid.clear();
                }
                (state.issued, state.pushes.len())
            };
            let replies = <[Reply; 2]>::from(tokio::join!(pushes.post(), pushes.post()));
            let state = pushes.vendor.state();
            for reply in replies {
                let is_outage = state.token_failure.is_some() && reply.error().is_some();
                assert!(
                    reply.outcome() == Outcome::Delivered || is_outage,
                    "seed {seed}: {reply:?}"
                );
                assert!(!format!("{reply:?}").contains(SECRET));
            }
            assert!(
                state.issued <= issued + 1 && state.pushes.len() <= sent + 4,
                "seed {seed}"
            );
            assert!(state.pushes.iter().all(Option::is_some), "seed {seed}");
        }
    }
}
