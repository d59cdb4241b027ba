//! What holds for every answer, on a bus that runs: its store, routes, layers and listener.

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use storybus_core::ports::StoreError;
use storybus_server::bus::layers::Disk;
use storybus_server::bus::{Options, Running, prepare_on};
use storybus_sqlite::Store;
use tempfile::TempDir;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::client::{Answer, Client};

/// A disk that can be held up.
struct SlowDisk {
    store: Store,
    is_held: AtomicBool,
    /// One for each answer that waits.
    waiting: Semaphore,
    /// One for each that may go on.
    released: Semaphore,
}

#[async_trait]
impl Disk for SlowDisk {
    async fn sync(&self) -> Result<(), StoreError> {
        if self.is_held.load(Ordering::SeqCst) {
            self.waiting.add_permits(1);
            self.released.acquire().await.unwrap().forget();
        }
        self.store.barrier().await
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
        demo: false,
        sso: None,
        new_operator: false,
        in_flight: Duration::from_secs(30),
        connections: 64,
        push_networks: Default::default(),
        pushes: true,
        proxies: Vec::new(),
        public_url: None,
        definitions: None,
        allow_fixed_secrets: false,
        sqs: false,
        #[cfg(feature = "faults")]
        faults: false,
    };
    let mut disk = None;
    let start = prepare_on(&options, |store| {
        let slow = Arc::new(SlowDisk {
            store: store.clone(),
            is_held: AtomicBool::new(false),
            waiting: Semaphore::new(0),
            released: Semaphore::new(0),
        });
        disk = Some(slow.clone());
        slow
    })
    .await
    .unwrap();
    let bus = start.await.unwrap();
    let mut served = Served {
        _folder: folder,
        bus,
        disk: disk.unwrap(),
        token: String::new(),
    };
    served.log_in().await;
    served
}

impl Served {
    async fn connect(&self) -> Client {
        let address = self.bus.credentials.base_url.trim_start_matches("http://");
        Client::connect(address.trim_end_matches("/v1/").parse().unwrap()).await
    }

    async fn log_in(&mut self) {
        let operator = self.bus.credentials.clients.operator.as_ref().unwrap();
        let form = format!(
            "grant_type=client_credentials&client_id={}&client_secret={}",
            operator.client_id,
            operator.client_secret.as_ref().unwrap()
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

    /// A request of the operator.
    fn request(&self, method: &str, path: &str, body: &str) -> String {
        format!(
            "{method} {path} HTTP/1.1\r\nhost: x\r\nauthorization: Bearer {}\r\ncontent-length: {}\r\n\r\n{body}",
            self.token,
            body.len()
        )
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_answer_leaves_before_what_it_tells_of_is_on_disk() {
    let served = serve().await;
    served.disk.is_held.store(true, Ordering::SeqCst);
    let mut clients = Vec::new();
    // The second tells only of the first one's commit.
    for (method, body, status) in [("POST", "{\"name\":\"desk\"}", 201), ("GET", "", 200)] {
        let mut client = served.connect().await;
        client
            .send(served.request(method, "/v1/admin/tenants", body))
            .await;
        let waits = served.disk.waiting.acquire();
        timeout(Duration::from_secs(60), waits)
            .await
            .unwrap()
            .unwrap()
            .forget();
        clients.push((client, status));
    }
    for (client, _) in &clients {
        let read = client.stream.try_read(&mut [0; 1]);
        assert_eq!(read.unwrap_err().kind(), ErrorKind::WouldBlock);
    }
    served.disk.released.add_permits(clients.len());
    for (client, status) in &mut clients {
        let answer = client.answer().await.unwrap();
        assert_eq!(answer.status, *status, "{answer:?}");
        assert!(answer.body.contains("desk"), "{answer:?}");
    }
    served.disk.is_held.store(false, Ordering::SeqCst);
    served.bus.stop().await;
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
