//! What holds for every answer, on a bus that runs: its store, routes, layers and listener.

use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use storybus_host::credentials;
use storybus_server::bus::{Options, Running, prepare_on};
use tempfile::TempDir;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::client::{Answer, Client};

/// A disk that can be held up, and can fail.
struct SlowDisk {
    /// A sync waits while this is locked.
    held: Mutex<()>,
    /// One for each sync that has begun.
    syncs: Semaphore,
    fails: AtomicBool,
}

impl SlowDisk {
    fn sync(&self) -> io::Result<()> {
        self.syncs.add_permits(1);
        drop(self.held.lock());
        match self.fails.load(Ordering::SeqCst) {
            true => Err(io::Error::other("the disk is gone")),
            false => Ok(()),
        }
    }
}

struct Served {
    _folder: TempDir,
    bus: Running,
    disk: Arc<SlowDisk>,
    token: String,
}

/// A bus, and the token of its operator.
async fn serve() -> Served {
    let folder = tempfile::tempdir().unwrap();
    let options = Options {
        address: "127.0.0.1:0".parse().unwrap(),
        certificate: None,
        data: folder.path().join("data"),
        credentials_file: None,
        demo: true,
        sso: None,
        new_operator: false,
        in_flight: Duration::from_secs(30),
        connections: 64,
        push_networks: Default::default(),
        metrics_networks: Default::default(),
        pushes: true,
        proxies: Vec::new(),
        public_url: None,
        definitions: None,
        allow_fixed_secrets: false,
        allow_faults: false,
        archive_retention: None,
        archive_bytes: None,
        sqs: false,
        #[cfg(feature = "faults")]
        faults: false,
    };
    let disk = Arc::new(SlowDisk {
        held: Mutex::new(()),
        syncs: Semaphore::new(0),
        fails: AtomicBool::new(false),
    });
    let slow = disk.clone();
    let start = prepare_on(&options, Some(Arc::new(move || slow.sync())))
        .await
        .unwrap();
    let bus = start.await.unwrap();
    let mut served = Served {
        _folder: folder,
        bus,
        disk,
        token: String::new(),
    };
    served
        .log_in(served.bus.credentials.clients.operator.clone())
        .await;
    served
}

impl Served {
    async fn connect(&self) -> Client {
        let address = self.bus.credentials.base_url.trim_start_matches("http://");
        Client::connect(address.trim_end_matches("/v1/").parse().unwrap()).await
    }

    async fn log_in(&mut self, client: Option<credentials::Client>) {
        let client = client.unwrap();
        let form = format!(
            "grant_type=client_credentials&client_id={}&client_secret={}",
            client.client_id,
            client.client_secret.as_ref().unwrap()
        );
        let request = format!(
            "POST /v1/oauth/token HTTP/1.1\r\nhost: x\r\ncontent-type: application/x-www-form-urlencoded\r\ncontent-length: {}\r\n\r\n{form}",
            form.len()
        );
        let answer = self.ask(request).await;
        let body: serde_json::Value = serde_json::from_str(&answer.body).unwrap();
        self.token = body["access_token"].as_str().unwrap().to_owned();
    }

    async fn ask(&self, request: impl AsRef<[u8]>) -> Answer {
        let mut client = self.connect().await;
        client.send(request).await;
        client.answer().await.unwrap()
    }

    /// A request of the client that logged in last.
    fn request(&self, method: &str, path: &str, body: &str) -> String {
        format!(
            "{method} {path} HTTP/1.1\r\nhost: x\r\nauthorization: Bearer {}\r\ncontent-length: {}\r\n\r\n{body}",
            self.token,
            body.len()
        )
    }
}

/// An event of the demo's producer.
const EVENT: &str = r#"{"som_version":"1.0.0","message_id":"0b0e5b0a-6f0c-4c55-9d36-0d6f3a1f0001","correlation_id":"0b0e5b0a-6f0c-4c55-9d36-0d6f3a1f0002","message_type":"x.test","timestamp":"2026-10-05T12:00:00Z","originating_system":{"system_id":"demo-ncs","system_type":"ncs","system_name":"Test"},"topic":"som.x.test","payload":{}}"#;

#[tokio::test(flavor = "multi_thread")]
#[expect(clippy::await_holding_lock, reason = "the lock holds up the store's thread")]
async fn no_answer_leaves_before_what_it_tells_of_is_on_disk() {
    let mut served = serve().await;
    served
        .log_in(served.bus.credentials.clients.producer.clone())
        .await;
    let (disk, publish) = (
        served.disk.clone(),
        served.request("POST", "/v1/jwt/messages", EVENT),
    );
    let held = disk.held.lock().unwrap();
    disk.syncs.forget_permits(usize::MAX);
    let mut clients = [served.connect().await, served.connect().await];
    clients[0].send(&publish).await;
    timeout(Duration::from_secs(60), disk.syncs.acquire())
        .await
        .unwrap()
        .unwrap()
        .forget();
    // The duplicate tells only of the first one's frame.
    clients[1].send(&publish).await;
    assert_eq!(
        served.ask(served.request("GET", "/v1/nothing", "")).await.status,
        404
    );
    for client in &clients {
        let read = client.stream.try_read(&mut [0; 1]);
        assert_eq!(read.unwrap_err().kind(), ErrorKind::WouldBlock);
    }
    drop(held);
    let mut statuses = Vec::new();
    for client in &mut clients {
        statuses.push(client.answer().await.unwrap().status);
    }
    // Either may be first: the sync that was held up may be that of an earlier frame.
    statuses.sort_unstable();
    assert_eq!(statuses, [200, 202]);
    served.bus.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_failed_sync_nothing_is_promised() {
    let mut served = serve().await;
    served
        .log_in(served.bus.credentials.clients.producer.clone())
        .await;
    served.disk.fails.store(true, Ordering::SeqCst);
    // Not even the retry, which the writer knows from its memory.
    for _ in 0..2 {
        let answer = served
            .ask(served.request("POST", "/v1/jwt/messages", EVENT))
            .await;
        assert!(
            answer.status == 503 && answer.head.contains("retry-after"),
            "{answer:?}"
        );
        served.disk.fails.store(false, Ordering::SeqCst);
    }
    assert!(served.bus.failed().await.contains("the disk is gone"));
    served.bus.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_refusal_has_the_form_of_the_contract() {
    let served = serve().await;
    let long = "a".repeat(20_000);
    for (request, status, rule) in [
        (served.request("GET", "/v1/nothing", ""), 404, "route.not_found"),
        (served.request("GET", "/", ""), 404, "route.not_found"),
        (
            served.request("PUT", "/v1/admin/tenants", "{}"),
            405,
            "method.not_allowed",
        ),
        (
            served.request("OPTIONS", "/v1/admin/tenants", ""),
            405,
            "method.not_allowed",
        ),
        (served.request("POST", "/metrics", ""), 405, "method.not_allowed"),
        (
            served.request("GET", "/v1/tenants/w1/consumers/c1/messages", ""),
            403,
            "consumer.not_registered",
        ),
        (
            served.request("POST", "/v1/admin/tenants", "{"),
            400,
            "request.invalid",
        ),
        (
            "GET /v1/admin/tenants HTTP/1.1\r\n\r\n".to_owned(),
            400,
            "request.invalid",
        ),
        ("\u{1}\r\n\r\n".to_owned(), 400, "request.invalid"),
        (
            format!("GET /{long} HTTP/1.1\r\nhost: x\r\n\r\n"),
            431,
            "request.invalid",
        ),
    ] {
        let answer = served.ask(&request).await;
        assert_eq!(
            (answer.status, answer.rule().as_str()),
            (status, rule),
            "{request:.80}: {answer:?}"
        );
    }
    // A receive that shows nothing would still hide messages.
    for path in [
        "/v1/tenants/w1/consumers/c1/messages",
        "/v1/admin/tenants",
        "/v1/.well-known/jwks.json",
    ] {
        let mut client = served.connect().await;
        client.send(served.request("HEAD", path, "")).await;
        client.stream.readable().await.unwrap();
        let mut head = [0; 12];
        let read = client.stream.try_read(&mut head).unwrap();
        assert_eq!(&head[..read], b"HTTP/1.1 405", "{path}");
    }
    served.bus.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn health_and_metrics() {
    let served = serve().await;
    let mut client = served.connect().await;
    let answer = client.get("/healthz").await.unwrap();
    assert_eq!(
        (answer.status, answer.body.as_str()),
        (200, "{\"status\":\"ok\"}")
    );
    let answer = client.get("/metrics").await.unwrap();
    assert!(
        answer.head.contains("content-type: text/plain; version=0.0.4"),
        "{answer:?}"
    );
    for line in [
        "storybus_requests_total{route=\"/healthz\",method=\"GET\",status=\"200\",rule=\"\"} 1\n",
        "storybus_requests_total{route=\"/oauth/token\",method=\"POST\",status=\"200\",rule=\"\"} 1\n",
        "storybus_requests_in_flight 1\n",
    ] {
        assert!(answer.body.contains(line), "{line} is missing in {}", answer.body);
    }
    let answer = client.post("/metrics", b"").await.unwrap();
    assert!(answer.head.contains("allow: GET, HEAD"), "{answer:?}");
    served.bus.stop().await;
}
