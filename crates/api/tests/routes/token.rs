//! `POST /oauth/token`.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use futures::future::join_all;
use insta::assert_json_snapshot;
use serde_json::{Value, json};
use storybus_api::Api;
use storybus_core::ports::keys::SigningKey;
use storybus_core::ports::secret_hasher::Busy;
use storybus_core::ports::{Clock as _, SecretHasher, SigningKeys, StoreError};
use storybus_core::{Bus, LogInLimits, Settings};
use storybus_testkit::executor::run;
use storybus_testkit::{FakeClock, FixedKeys, PlainHasher};

use crate::world::{Answer, Ask, World, ask};

const GRANT: &str = "grant_type=client_credentials";

fn token() -> Ask {
    ask("POST", "/v1/oauth/token")
}

#[track_caller]
fn is_error(answer: &Answer, status: u16, error: &str) {
    assert_eq!(
        (answer.status, answer.json["error"].as_str()),
        (status, Some(error)),
        "{}",
        answer.json
    );
    assert_eq!(answer.header("cache-control"), Some("no-store"));
    assert_eq!(answer.header("pragma"), Some("no-cache"));
    let description = answer.text("/error_description");
    let allowed = |b: u8| matches!(b, 0x20..=0x21 | 0x23..=0x5B | 0x5D..=0x7E);
    assert!(
        description.bytes().all(allowed),
        "RFC 6749 section 5.2: {description}"
    );
}

#[test]
fn by_basic_and_by_form() {
    let world = World::new();
    let p = world.room().producer;
    let answer = world.send(token().basic(&p.id, &p.secret).form(GRANT));
    assert_eq!(answer.header("cache-control"), Some("no-store"));
    assert_eq!(answer.header("pragma"), Some("no-cache"));
    assert_eq!(
        answer.outcome.connection.as_ref().map(|c| c.as_str()),
        Some(p.id.as_str())
    );
    assert_json_snapshot!(answer.is_ok().redacted(), @r#"
    {
      "access_token": "[token]",
      "expires_in": 3600,
      "scope": "sombus/publish",
      "token_type": "Bearer"
    }
    "#);
    let form = format!("client_id={}&client_secret={}&{GRANT}", p.id, p.secret);
    world.send(token().form(form)).is_ok();
}

/// The claims of a token.
fn claims(token: &str) -> Value {
    let payload = token.split('.').nth(1).expect("a JWT");
    let bytes = URL_SAFE_NO_PAD.decode(payload).expect("base64url");
    serde_json::from_slice(&bytes).expect("JSON")
}

/// The same bus with an issuer in its settings.
fn issued_by(world: &World, issuer: Option<&str>) -> Api {
    let bus = world.api.bus();
    let settings = Settings {
        issuer: issuer.map(str::to_owned),
        ..bus.settings().clone()
    };
    Api::new(Bus::new(bus.ports().clone(), settings))
}

#[test]
fn clients_discover_where_to_log_in() {
    let world = World::new();
    let answer =
        world.send(ask("GET", "/v1/.well-known/oauth-authorization-server").header("host", "bus:8787"));
    assert_json_snapshot!(answer.is_ok().json, @r#"
    {
      "grant_types_supported": [
        "client_credentials"
      ],
      "issuer": "http://bus:8787/v1/",
      "jwks_uri": "http://bus:8787/v1/.well-known/jwks.json",
      "response_types_supported": [],
      "scopes_supported": [
        "sombus/publish",
        "sombus/consume",
        "sombus/admin"
      ],
      "token_endpoint": "http://bus:8787/v1/oauth/token",
      "token_endpoint_auth_methods_supported": [
        "client_secret_basic",
        "client_secret_post"
      ]
    }
    "#);
    for (host, proto, issuer) in [
        ("localhost:1", None, "http://localhost:1/v1/"),
        ("[::1]:1", Some("http"), "http://[::1]:1/v1/"),
        ("bus.example.org", Some("https"), "https://bus.example.org/v1/"),
        (
            "bus.example.org",
            Some("HTTPS, http"),
            "https://bus.example.org/v1/",
        ),
    ] {
        let from = |ask: Ask| {
            let ask = ask.header("host", host);
            proto
                .into_iter()
                .fold(ask, |ask, proto| ask.header("x-forwarded-proto", proto))
        };
        // RFC 8414 wants the first; some clients keep the slash of the issuer.
        for path in ["/v1", "/v1/"] {
            let path = format!("/.well-known/oauth-authorization-server{path}");
            let answer = world.send(from(ask("GET", &path)));
            assert_eq!(answer.is_ok().text("/issuer"), issuer);
            world
                .send(from(ask("POST", &path)))
                .is_refused(405, "method.not_allowed");
        }
        let o = &world.operator;
        let answer = world.send(from(token().basic(&o.id, &o.secret).form(GRANT)));
        assert_eq!(claims(&answer.text("/access_token"))["iss"], issuer);
    }
    for host in [
        None,
        Some(""),
        Some("a b"),
        Some("user@bus"),
        Some("bus/x"),
        Some("\""),
    ] {
        let ask = ask("GET", "/.well-known/oauth-authorization-server/v1");
        let ask = host.into_iter().fold(ask, |ask, host| ask.header("host", host));
        world.send(ask).is_refused(400, "request.invalid");
    }
}

#[test]
fn an_issuer_in_the_settings_is_that_of_every_token() {
    const ISSUER: &str = "https://bus.example.org/v1/";
    let world = World::new();
    let (api, o) = (issued_by(&world, Some(ISSUER)), &world.operator);
    let metadata = ask("GET", "/.well-known/oauth-authorization-server/v1").header("host", "inner");
    let metadata = world.send_to(&api, metadata);
    assert_eq!(metadata.is_ok().text("/issuer"), ISSUER);
    assert_eq!(metadata.text("/token_endpoint"), format!("{ISSUER}oauth/token"));
    let ask_token = token()
        .header("host", "inner")
        .basic(&o.id, &o.secret)
        .form(GRANT);
    let answer = world.send_to(&api, ask_token);
    assert_eq!(claims(&answer.text("/access_token"))["iss"], ISSUER);
    let list = ask("GET", "/v1/admin/tenants").of(o);
    world
        .send_to(&api, list)
        .is_refused(401, "operator.unauthenticated");
}

/// Every bus on one machine was once the issuer `storybus`. Its tokens are valid until they expire, and a bus that gets another
/// address accepts those that it has issued before.
#[test]
fn tokens_outlive_a_change_of_the_issuer() {
    let world = World::new();
    let o = &world.operator;
    let list = |token: &str| {
        let asked = ask("GET", "/v1/admin/tenants").header("authorization", format!("Bearer {token}"));
        world.send(asked).status
    };
    for issuer in ["storybus", "http://127.0.0.1:9/v1/"] {
        let answer = world.send_to(
            &issued_by(&world, Some(issuer)),
            token().basic(&o.id, &o.secret).form(GRANT),
        );
        let token = answer.text("/access_token");
        assert_eq!(
            (claims(&token)["iss"].as_str(), list(&token)),
            (Some(issuer), 200)
        );
        world.clock.advance(Duration::from_secs(3599));
        assert_eq!(list(&token), 200);
        world.clock.advance(Duration::from_secs(1));
        assert_eq!(list(&token), 401);
        let new_function = issued_by(&world, None);
        let checked = run(new_function.bus().token_check(&token));
        assert!(checked.expect("the keys").is_none());
    }
}

#[test]
fn clients_differ_in_how_they_write_it() {
    let world = World::new();
    let p = world.room().producer;
    let encoded = |text: &str| text.bytes().map(|b| format!("%{b:02X}")).collect::<String>();
    world
        .send(token().basic(&encoded(&p.id), &encoded(&p.secret)).form(GRANT))
        .is_ok();
    let beside = format!("{GRANT}&client_id={}&client_secret=&unknown=1", p.id);
    world.send(token().basic(&p.id, &p.secret).form(beside)).is_ok();
    let with_charset = "Application/X-WWW-Form-Urlencoded; charset=UTF-8";
    world
        .send(
            token()
                .basic(&p.id, &p.secret)
                .header("content-type", with_charset)
                .body(GRANT),
        )
        .is_ok();
    let credentials = STANDARD_NO_PAD.encode(format!("{}:{}", p.id, p.secret));
    world
        .send(
            token()
                .header("authorization", format!("bAsIc  {credentials}"))
                .form(GRANT),
        )
        .is_ok();
}

#[test]
fn what_is_no_token_request() {
    let world = World::new();
    let p = world.room().producer;
    let basic = || token().basic(&p.id, &p.secret);
    let secret = format!("client_secret={}", p.secret);
    let cases: Vec<(&str, Ask, u16, &str)> = vec![
        ("no content type", basic().body(GRANT), 400, "invalid_request"),
        (
            "JSON",
            basic().header("content-type", "application/json").body(GRANT),
            400,
            "invalid_request",
        ),
        (
            "two content types",
            basic().header("content-type", "text/plain").form(GRANT),
            400,
            "invalid_request",
        ),
        (
            "compressed",
            basic().header("content-encoding", "gzip").form(GRANT),
            400,
            "invalid_request",
        ),
        (
            "too large",
            basic().form("x".repeat(16_385)),
            400,
            "invalid_request",
        ),
        (
            "far too large",
            basic().form(GRANT).too_large(),
            400,
            "invalid_request",
        ),
        ("empty", basic().form(""), 400, "invalid_request"),
        (
            "not UTF-8",
            basic().form(&b"grant_type=client_credentials&a=\xff"[..]),
            400,
            "invalid_request",
        ),
        (
            "bad escape",
            basic().form("grant_type=client_credentials&a=%zz"),
            400,
            "invalid_request",
        ),
        (
            "repeated",
            basic().form(format!("{GRANT}&{GRANT}")),
            400,
            "invalid_request",
        ),
        (
            "repeated, unknown",
            basic().form(format!("{GRANT}&a=1&a=2")),
            400,
            "invalid_request",
        ),
        (
            "grant type without a value",
            basic().form("grant_type="),
            400,
            "invalid_request",
        ),
        (
            "another grant type",
            basic().form("grant_type=password"),
            400,
            "unsupported_grant_type",
        ),
        (
            "another grant type, nobody",
            token().form("grant_type=password"),
            400,
            "unsupported_grant_type",
        ),
        (
            "both ways",
            basic().form(format!("{GRANT}&client_id={}&{secret}", p.id)),
            400,
            "invalid_request",
        ),
        (
            "two clients",
            basic().form(format!("{GRANT}&client_id=p2")),
            400,
            "invalid_request",
        ),
        (
            "two headers",
            basic().basic(&p.id, &p.secret).form(GRANT),
            400,
            "invalid_request",
        ),
        (
            "a secret of nobody",
            token().form(format!("{GRANT}&{secret}")),
            400,
            "invalid_request",
        ),
        ("no credentials", token().form(GRANT), 401, "invalid_client"),
        (
            "no secret",
            token().form(format!("{GRANT}&client_id={}", p.id)),
            401,
            "invalid_client",
        ),
        ("bearer", token().of(&p).form(GRANT), 401, "invalid_client"),
        (
            "bearer and form",
            token()
                .of(&p)
                .form(format!("{GRANT}&client_id={}&{secret}", p.id)),
            400,
            "invalid_request",
        ),
        (
            "no base64",
            token().header("authorization", "Basic %%%").form(GRANT),
            401,
            "invalid_client",
        ),
        (
            "no colon",
            token().header("authorization", "Basic YWJj").form(GRANT),
            401,
            "invalid_client",
        ),
        (
            "not ASCII",
            token().header("authorization", b"Basic \xff").form(GRANT),
            401,
            "invalid_client",
        ),
        (
            "wrong secret",
            token().basic(&p.id, "wrong").form(GRANT),
            401,
            "invalid_client",
        ),
        (
            "unknown client",
            token().basic("pnobody", "wrong").form(GRANT),
            401,
            "invalid_client",
        ),
        (
            "no client id at all",
            token().basic("", "").form(GRANT),
            401,
            "invalid_client",
        ),
        (
            "a scope that is none",
            basic().form(format!("{GRANT}&scope=all")),
            400,
            "invalid_scope",
        ),
        (
            "a producer as operator",
            basic().form(format!("{GRANT}&scope=sombus/admin")),
            400,
            "invalid_scope",
        ),
    ];
    for (name, ask, status, error) in cases {
        let answer = world.send(ask);
        assert_eq!(
            (name, answer.status, answer.json["error"].as_str()),
            (name, status, Some(error))
        );
        is_error(&answer, status, error);
    }
}

#[test]
fn the_kind_decides_the_scope() {
    let world = World::new();
    let room = world.room();
    for (who, asked, granted) in [
        (&room.producer, "", "sombus/publish"),
        (&room.consumer, "&scope=sombus%2Fpublish", "sombus/consume"),
        (
            &room.consumer,
            "&scope=sombus/publish+sombus/consume",
            "sombus/consume",
        ),
        (&world.operator, "&scope=sombus/publish", "sombus/admin"),
        (&world.operator, "&scope=sombus/admin", "sombus/admin"),
        (&world.operator, "&scope=", "sombus/admin"),
    ] {
        let answer = world.send(
            token()
                .basic(&who.id, &who.secret)
                .form(format!("{GRANT}{asked}")),
        );
        assert_eq!(answer.is_ok().text("/scope"), granted, "{asked}");
    }
}

#[test]
fn a_disabled_or_deleted_client_is_unknown() {
    let world = World::new();
    let room = world.room();
    let path = format!("/v1/admin/tenants/{}/producers/{}", room.tenant, room.producer.id);
    let log_in = || {
        world.send(
            token()
                .basic(&room.producer.id, &room.producer.secret)
                .form(GRANT),
        )
    };
    world
        .operate("PATCH", &path, Some(json!({"disabled": true})))
        .is_ok();
    is_error(&log_in(), 401, "invalid_client");
    world
        .operate("PATCH", &path, Some(json!({"disabled": false})))
        .is_ok();
    log_in().is_ok();
    assert_eq!(world.operate("DELETE", &path, None).status, 204);
    is_error(&log_in(), 401, "invalid_client");
}

#[test]
fn failed_attempts_are_limited_by_client_and_address() {
    let world = World::new();
    let p = world.room().producer;
    for _ in 0..10 {
        is_error(
            &world.send(token().basic(&p.id, "wrong").form(GRANT)),
            401,
            "invalid_client",
        );
    }
    let answer = world.send(token().basic(&p.id, &p.secret).form(GRANT));
    is_error(&answer, 429, "slow_down");
    assert_eq!(answer.header("retry-after"), Some("1"));
    world
        .send(token().basic(&p.id, &p.secret).form(GRANT).from("192.0.2.2"))
        .is_ok();
    world.clock.advance(Duration::from_secs(1));
    world.send(token().basic(&p.id, &p.secret).form(GRANT)).is_ok();
}

/// Counts what it is asked to do, and takes its time.
struct Counting {
    verified: AtomicUsize,
    clock: FakeClock,
}

impl Counting {
    fn new(world: &World) -> Arc<Self> {
        Arc::new(Self {
            verified: AtomicUsize::new(0),
            clock: world.clock.clone(),
        })
    }

    /// How many secrets were verified since the last call.
    fn verified(&self) -> usize {
        self.verified.swap(0, Ordering::Relaxed)
    }
}

#[async_trait]
impl SecretHasher for Counting {
    async fn hash(&self, secret: &str) -> Result<String, Busy> {
        PlainHasher.hash(secret).await
    }

    async fn verify(&self, secret: &str, hash: &str) -> Result<bool, Busy> {
        self.verified.fetch_add(1, Ordering::Relaxed);
        self.clock.sleep(Duration::from_millis(30)).await;
        PlainHasher.verify(secret, hash).await
    }
}

/// Many log-ins at the same moment, with the answers' statuses counted.
fn at_once(world: &World, api: &Api, count: usize, ask: impl Fn(usize) -> Ask) -> BTreeMap<u16, usize> {
    let answers = run(join_all((0..count).map(|number| world.answer(api, ask(number)))));
    let mut statuses = BTreeMap::new();
    for answer in answers {
        *statuses.entry(answer.status).or_default() += 1;
    }
    statuses
}

/// Guesses that come all at once are as limited as those that come one after another; right secrets are not.
#[test]
fn failed_attempts_are_limited_when_they_come_at_once() {
    let world = World::new();
    let p = world.room().producer;
    let hasher = Counting::new(&world);
    let api = world.with(|ports| ports.hasher = hasher.clone());
    let right = |_| token().basic(&p.id, &p.secret).form(GRANT);
    assert_eq!(at_once(&world, &api, 40, right), [(200, 40)].into());
    assert_eq!(hasher.verified(), 40);
    let wrong = |_| token().basic(&p.id, "wrong").form(GRANT);
    assert_eq!(at_once(&world, &api, 40, wrong), [(401, 10), (429, 30)].into());
    assert_eq!(hasher.verified(), 20);
    // from one address, whatever the client
    let anybody = |number| {
        token()
            .basic(&format!("p{number}"), "wrong")
            .form(GRANT)
            .from("192.0.2.9")
    };
    assert_eq!(at_once(&world, &api, 80, anybody), [(401, 50), (429, 30)].into());
}

/// On AWS each log-in is checked by a function of its own, which sees the others only in the buckets of failures.
#[test]
fn functions_let_a_hundred_workers_of_a_client_log_in_at_once() {
    let world = World::new();
    let p = world.room().producer;
    let bus = world.with(|ports| ports.hasher = Counting::new(&world));
    let functions = |count: usize, secret: &str| {
        let answers = (0..count).map(|_| async {
            let settings = Settings {
                log_ins: LogInLimits::FUNCTIONS,
                ..bus.bus().settings().clone()
            };
            let function = Api::new(Bus::new(bus.bus().ports().clone(), settings));
            world
                .answer(&function, token().basic(&p.id, secret).form(GRANT))
                .await
                .status
        });
        run(join_all(answers))
    };
    assert_eq!(functions(100, &p.secret), [200; 100]);
    let wrong = functions(150, "wrong");
    let checked = wrong.iter().filter(|status| **status == 401).count();
    assert_eq!((checked, wrong.len()), (100, 150), "{wrong:?}");
}

/// How long a refusal takes does not tell whether there is such a client, or how many secrets it has.
#[test]
fn a_wrong_secret_takes_the_same_time_for_every_client() {
    let world = World::new();
    let room = world.room();
    let hasher = Counting::new(&world);
    let api = world.with(|ports| ports.hasher = hasher.clone());
    let path = format!(
        "/v1/admin/tenants/{}/producers/{}/secrets",
        room.tenant, room.producer.id
    );
    assert_eq!(world.operate("POST", &path, None).status, 201);
    let took = ["pnobody", "?", &room.consumer.id, &room.producer.id].map(|id| {
        let began = world.clock.now();
        let answer = world.send_to(&api, token().basic(id, "wrong").form(GRANT));
        is_error(&answer, 401, "invalid_client");
        (hasher.verified(), began.until(world.clock.now()))
    });
    assert!(took.iter().all(|one| *one == took[0]), "{took:?}");
}

#[test]
fn a_secret_is_checked_only_for_a_whole_form() {
    let world = World::new();
    let counting = Counting::new(&world);
    let api = world.with(|ports| ports.hasher = counting.clone());
    let o = &world.operator;
    let basic = || token().basic(&o.id, &o.secret);
    let malformed = [
        basic().body(GRANT),
        basic().form("grant_type=password"),
        basic().form(format!("{GRANT}&{GRANT}")),
        basic().form(format!("{GRANT}&client_secret=x")),
        token().form(GRANT),
    ];
    for ask in malformed {
        assert!(world.send_to(&api, ask).status >= 400);
    }
    assert_eq!(counting.verified(), 0);
    world.send_to(&api, basic().form(GRANT)).is_ok();
    assert_eq!(counting.verified(), 1);
}

/// Has no time for anybody.
struct Overrun;

#[async_trait]
impl SecretHasher for Overrun {
    async fn hash(&self, _secret: &str) -> Result<String, Busy> {
        Err(Busy)
    }

    async fn verify(&self, _secret: &str, _hash: &str) -> Result<bool, Busy> {
        Err(Busy)
    }
}

#[test]
fn more_attempts_than_can_be_checked() {
    let world = World::new();
    let api = world.with(|ports| ports.hasher = Arc::new(Overrun));
    let o = &world.operator;
    is_error(
        &world.send_to(&api, token().basic(&o.id, &o.secret).form(GRANT)),
        429,
        "slow_down",
    );
    let answer = world.send_to(
        &api,
        ask("POST", "/v1/admin/operators")
            .of(o)
            .json(&json!({"name": "x", "role": "admin"})),
    );
    answer.is_refused(503, "bus.unavailable");
}

/// Keys that an operator changes.
struct Changing(Mutex<Vec<SigningKey>>);

#[async_trait]
impl SigningKeys for Changing {
    async fn load(&self) -> Result<Vec<SigningKey>, StoreError> {
        Ok(self.0.lock().expect("the keys").clone())
    }
}

/// A token that was checked before ends with its key, within the 5 minutes for which keys are kept; whoever signs takes a new key
/// within a minute.
#[test]
fn a_token_ends_with_its_key() {
    let world = World::new();
    let keys = Arc::new(Changing(Mutex::new(vec![FixedKeys::example("test-1")])));
    let api = world.with(|ports| ports.keys = keys.clone());
    let list = |token: &str| {
        let asked = ask("GET", "/v1/admin/tenants").header("authorization", format!("Bearer {token}"));
        world.send_to(&api, asked).status
    };
    let old = world.operator.token.clone();
    assert_eq!(list(&old), 200);
    *keys.0.lock().expect("the keys") = vec![FixedKeys::example("test-2")];
    world.clock.advance(Duration::from_secs(60));
    let form = token()
        .basic(&world.operator.id, &world.operator.secret)
        .form(GRANT);
    let new = world.send_to(&api, form).text("/access_token").to_owned();
    assert_eq!(list(&new), 200);
    // asked for all the time, so that nothing is prolonged by being used
    for _ in 0..6 {
        world.clock.advance(Duration::from_secs(50));
        list(&old);
    }
    assert_eq!((list(&old), list(&new)), (401, 200));
}

#[test]
fn a_function_that_signs_nothing_drops_a_removed_key_after_five_minutes() {
    let world = World::new();
    let keys = Arc::new(Changing(Mutex::new(vec![FixedKeys::example("test-2")])));
    let api = world.with(|ports| ports.keys = keys);
    let me = || world.send_to(&api, ask("GET", "/v1/admin/me").of(&world.operator));
    world.clock.advance(Duration::from_secs(299));
    me().is_ok();
    world.clock.advance(Duration::from_secs(1));
    me().is_refused(401, "operator.unauthenticated");
}

#[test]
fn a_token_that_was_checked_before_needs_its_own_signature_and_audience() {
    let world = World::new();
    let bus = world.api.bus();
    let is_valid = |bus: &Bus, token: &str| run(bus.token_check(token)).expect("the keys").is_some();
    let first = &world.operator.token;
    let second = world.logged_in(&world.operator.id, &world.operator.secret).token;
    assert!(is_valid(bus, first) && is_valid(bus, &second));
    let (content, _) = first.rsplit_once('.').expect("a JWT");
    let (_, other_signature) = second.rsplit_once('.').expect("a JWT");
    for signature in [other_signature, ""] {
        assert!(!is_valid(bus, &format!("{content}.{signature}")));
    }
    let settings = Settings {
        audience: "storybus-test".to_owned(),
        ..Settings::default()
    };
    assert!(!is_valid(&Bus::new(bus.ports().clone(), settings), first));
}

/// A key may be made right after a function has read the others: the first token that it signs holds there all the same. Unknown keys
/// that somebody makes up have no more than one look in ten seconds.
#[test]
fn a_key_that_was_just_made_is_known_at_once() {
    let world = World::new();
    let keys = Arc::new(Changing(Mutex::new(vec![FixedKeys::example("test-1")])));
    // functions of their own, which share no memory
    let function = || {
        let bus = world.with(|ports| ports.keys = keys.clone());
        let bus = bus.bus();
        Api::new(Bus::new(bus.ports().clone(), bus.settings().clone()))
    };
    let checks = function();
    let list = |token: &str| {
        let asked = ask("GET", "/v1/admin/tenants").header("authorization", format!("Bearer {token}"));
        world.send_to(&checks, asked).status
    };
    assert_eq!(list(&world.operator.token), 200);
    let signed_with = |kid: &str| {
        keys.0
            .lock()
            .expect("the keys")
            .insert(0, FixedKeys::example(kid));
        let form = token()
            .basic(&world.operator.id, &world.operator.secret)
            .form(GRANT);
        world.send_to(&function(), form).text("/access_token").to_owned()
    };
    let second = signed_with("test-2");
    assert_eq!(list(&second), 200);
    let third = signed_with("test-3");
    assert_eq!(list(&third), 401);
    world.clock.advance(Duration::from_secs(10));
    assert_eq!(
        (list(&third), list(&second), list(&world.operator.token)),
        (200, 200, 200)
    );
}

#[test]
fn an_operator_logs_in_with_its_aws_role() {
    const ROLE: &str = "arn:aws:iam::123456789012:role/aws-reserved/sso.amazonaws.com/AWSReservedSSO_Desk_1a";
    const SESSION: &str = "arn:aws:sts::123456789012:assumed-role/AWSReservedSSO_Desk_1a/ada@example.org";
    let world = World::new();
    let mut operator = world.client(
        "/v1/admin/operators",
        json!({"name": "desk", "role_arn": ROLE, "role": "admin"}),
    );
    let path = format!("/v1/admin/operators/{}", operator.id);
    let request = |id: &str| ask("POST", "/v1/iam/token").form(format!("{GRANT}&client_id={id}"));
    let log_in = |id: &str, by| world.send(request(id).signed(by));

    operator.token = log_in(&operator.id, Some(SESSION)).is_ok().text("/access_token");
    assert_eq!(
        world
            .send(ask("GET", &path).of(&operator))
            .is_ok()
            .text("/role_arn"),
        ROLE
    );

    world
        .send(request(&operator.id))
        .is_refused(404, "route.not_found");
    is_error(&log_in("", Some(SESSION)), 400, "invalid_request");
    for other in [
        None,
        Some(ROLE),
        Some("arn:aws:sts::123456789012:assumed-role/other/AWSReservedSSO_Desk_1a"),
        Some("arn:aws:sts::210987654321:assumed-role/AWSReservedSSO_Desk_1a/ada@example.org"),
        Some("arn:aws:iam::123456789012:user/AWSReservedSSO_Desk_1a"),
        Some("arn:aws:sts::123456789012:assumed-role/AWSReservedSSO_Desk_1/ada@example.org"),
        Some("arn:aws:sts::123456789012:assumed-role/AWSReservedSSO_Desk_1ab/ada@example.org"),
        Some("arn:aws:sts::123456789012:assumed-role/Desk_1a/ada@example.org"),
    ] {
        is_error(&log_in(&operator.id, other), 401, "invalid_client");
    }
    let producer = world.client(
        &format!("/v1/admin/tenants/{}/producers", world.tenant()),
        json!({"name": "p", "system_ids": [], "message_types": [], "role_arn": ROLE}),
    );
    let without_role = world.client("/v1/admin/operators", json!({"name": "other", "role": "admin"}));
    for other in [&producer.id, &without_role.id, "o0", "?"] {
        is_error(&log_in(other, Some(SESSION)), 401, "invalid_client");
    }
    for (change, status) in [
        (json!({"disabled": true}), 401),
        (json!({"disabled": false}), 200),
        (json!({"role_arn": null}), 401),
        (json!({"role_arn": ROLE}), 200),
    ] {
        world.operate("PATCH", &path, Some(change.clone())).is_ok();
        assert_eq!(log_in(&operator.id, Some(SESSION)).status, status, "{change}");
    }
    world
        .operate("PATCH", &path, Some(json!({"role_arn": SESSION})))
        .is_invalid_at(&["/role_arn"]);
}

#[test]
fn a_token_gets_no_ticket_after_its_secret_is_deleted() {
    let world = World::new();
    let night = world.client("/v1/admin/operators", json!({"name": "night", "role": "admin"}));
    let ticket = || world.send(ask("POST", "/v1/admin/tickets").of(&night));
    assert_eq!(ticket().status, 201);
    let secrets = format!("/v1/admin/operators/{}/secrets", night.id);
    let secret = world.operate("GET", &secrets, None).text("/secrets/0/secret_id");
    let deleted = world.operate("DELETE", &format!("{secrets}/{secret}"), None);
    assert_eq!(deleted.status, 204);
    ticket().is_refused(401, "operator.unauthenticated");
    assert_eq!(world.operate("POST", &secrets, Some(json!({}))).status, 201);
    ticket().is_refused(401, "operator.unauthenticated");
}

#[test]
fn a_token_gets_no_ticket_after_its_aws_role_is_removed() {
    const ROLE: &str = "arn:aws:iam::123456789012:role/desk";
    const SESSION: &str = "arn:aws:sts::123456789012:assumed-role/desk/ada";
    let world = World::new();
    let mut desk = world.client(
        "/v1/admin/operators",
        json!({"name": "desk", "role_arn": ROLE, "role": "admin"}),
    );
    let log_in = ask("POST", "/v1/iam/token").form(format!("{GRANT}&client_id={}", desk.id));
    desk.token = world.send(log_in.signed(Some(SESSION))).text("/access_token");
    let ticket = || world.send(ask("POST", "/v1/admin/tickets").of(&desk));
    assert_eq!(ticket().status, 201);
    let path = format!("/v1/admin/operators/{}", desk.id);
    world
        .operate("PATCH", &path, Some(json!({"role_arn": null})))
        .is_ok();
    ticket().is_refused(401, "operator.unauthenticated");
}

/// Tokens of earlier releases name no credential.
#[test]
fn there_is_no_ticket_without_a_credential() {
    let world = World::new();
    let bus = world.api.bus();
    let operator = run(bus.as_host().operator(&world.operator.id))
        .expect("the operator")
        .operator();
    assert!(run(bus.ticket_create(&operator, None, Duration::from_secs(300))).is_err());
}
