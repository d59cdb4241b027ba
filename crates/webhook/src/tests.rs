//! Every name and address here leads to the test's own server on loopback.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;

use super::*;

const OK: &str = "HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n";

/// Answers every request with the same text, and keeps the requests of its connections.
struct Server {
    port: u16,
    requests: Arc<Mutex<Vec<String>>>,
    connections: Arc<AtomicUsize>,
    /// Gets a permit for each connection that the client has closed.
    closed: Arc<Semaphore>,
}

impl Server {
    async fn start(answer: &'static str) -> Self {
        Self::in_parts(vec![answer.into()]).await
    }

    /// Writes each part by itself.
    async fn in_parts(parts: Vec<Vec<u8>>) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let server = Self {
            port: listener.local_addr().unwrap().port(),
            requests: Arc::default(),
            connections: Arc::default(),
            closed: Arc::new(Semaphore::new(0)),
        };
        let (requests, connections, closed) = (
            server.requests.clone(),
            server.connections.clone(),
            server.closed.clone(),
        );
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                connections.fetch_add(1, Ordering::Relaxed);
                stream.set_nodelay(true).unwrap();
                let (requests, parts, closed) = (requests.clone(), parts.clone(), closed.clone());
                tokio::spawn(async move {
                    let mut request = Vec::new();
                    while stream.read_buf(&mut request).await.unwrap_or(0) > 0 {
                        if request.ends_with(b"{}") || request.first() == Some(&0x16) {
                            requests
                                .lock()
                                .unwrap()
                                .push(String::from_utf8_lossy(&request).into_owned());
                            request.clear();
                            for part in &parts {
                                let _ = stream.write_all(part).await;
                                // The client runs on this thread, and reads this part before the next one.
                                for _ in 0..20 {
                                    tokio::task::yield_now().await;
                                }
                            }
                        }
                    }
                    closed.add_permits(1);
                });
            }
        });
        server
    }

    fn seen(&self) -> Vec<String> {
        self.requests.lock().unwrap().clone()
    }

    async fn post(&self, endpoints: &HttpEndpoints, host: &str, secret_headers: &[PushHeader]) -> Reply {
        let request = Request {
            url: &format!("http://{host}:{}/hook", self.port),
            headers: Vec::new(),
            secret_headers,
            trust: None,
            oauth2: None,
            body: "{}".into(),
        };
        endpoints.post(request, Duration::from_secs(60)).await
    }
}

fn to_loopback() -> HttpEndpoints {
    HttpEndpoints::with_resolver("127.0.0.1".parse().unwrap(), Arc::new(AllToLoopback))
}

fn with_body(body: &[u8]) -> Vec<Vec<u8>> {
    let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n", body.len());
    vec![head.into(), body.into()]
}

struct AllToLoopback;

#[async_trait]
impl Resolver for AllToLoopback {
    async fn addresses(&self, _: &str) -> io::Result<Vec<IpAddr>> {
        Ok(vec![Ipv4Addr::LOCALHOST.into()])
    }
}

async fn post(allowed: &str, url: &str, seconds: u64) -> Reply {
    let endpoints = HttpEndpoints::with_resolver(allowed.parse().unwrap(), Arc::new(AllToLoopback));
    let request = Request {
        url,
        headers: vec![("webhook-id", "m1".to_owned())],
        secret_headers: &[],
        trust: None,
        oauth2: None,
        body: "{}".into(),
    };
    endpoints.post(request, Duration::from_secs(seconds)).await
}

fn answered(status: u16, retry_after: Option<u64>) -> Reply {
    let retry_after = retry_after.map(Duration::from_secs);
    Reply::Answered {
        status,
        retry_after,
        body: String::new(),
    }
}

#[tokio::test]
async fn an_address_that_is_not_allowed_is_never_connected_to() {
    let server = Server::start(OK).await;
    for (allowed, origin, why) in [
        ("", "https://cms.example", NOT_PUBLIC),
        ("", "https://127.0.0.1", NOT_PUBLIC),
        ("10.0.0.0/8", "https://cms.example", NOT_PUBLIC),
        ("10.0.0.0/8", "http://cms.example", NOT_HTTPS),
        ("10.0.0.0/8", "http://127.0.0.1", NOT_HTTPS),
    ] {
        let reply = post(allowed, &format!("{origin}:{}/hook", server.port), 60).await;
        assert_eq!(reply, Reply::Silent(why.to_owned()), "{origin}");
    }
    assert_eq!(server.seen(), [""; 0]);

    let url = format!("http://cms.example:{}/hook?desk=1", server.port);
    assert_eq!(post("127.0.0.1", &url, 60).await, answered(204, None));
    let request = &server.seen()[0];
    assert!(request.starts_with("POST /hook?desk=1 ") && request.contains("webhook-id: m1\r\n"));
}

#[tokio::test]
async fn a_redirect_is_not_followed() {
    let server = Server::start(
        "HTTP/1.1 307 Moved\r\nlocation: /other\r\nconnection: close\r\ncontent-length: 0\r\n\r\n",
    )
    .await;
    let url = format!("http://127.0.0.1:{}/hook", server.port);
    assert_eq!(post("127.0.0.1", &url, 60).await, answered(307, None));
    assert_eq!(server.seen().len(), 1);
}

#[tokio::test]
async fn the_head_of_an_answer_is_enough() {
    let server =
        Server::start("HTTP/1.1 429 Slow\r\nretry-after: 7\r\ncontent-length: 1000000000\r\n\r\n").await;
    let url = format!("http://127.0.0.1:{}/hook", server.port);
    assert_eq!(post("127.0.0.1", &url, 60).await, answered(429, Some(7)));
}

#[tokio::test]
async fn a_silent_endpoint_times_out() {
    let server = Server::start("").await;
    let url = format!("http://127.0.0.1:{}/hook?token=abc", server.port);
    assert_eq!(
        post("127.0.0.1", &url, 1).await,
        Reply::Silent("no answer within 1 s".to_owned())
    );
}

#[tokio::test]
async fn a_connection_is_kept_when_the_body_comes_after_the_head() {
    let chunked = [
        "HTTP/1.1 422 Oops\r\ntransfer-encoding: chunked\r\n\r\n",
        "2\r\nno\r\n",
        "0\r\n\r\n",
    ];
    for parts in [
        with_body(b"OK"),
        with_body(&[b'x'; 50_000]),
        chunked.map(Into::into).to_vec(),
    ] {
        let (server, endpoints) = (Server::in_parts(parts).await, to_loopback());
        for _ in 0..20 {
            server.post(&endpoints, "cms.example", &[]).await;
        }
        assert_eq!(server.seen().len(), 20);
        assert!(server.connections.load(Ordering::Relaxed) <= 3);
    }
}

#[tokio::test]
async fn a_failing_endpoint_is_looked_up_for_each_push() {
    for answer in [
        "HTTP/1.1 500 Oops\r\ncontent-length: 0\r\n\r\n",
        "HTTP/1.1 503 Away\r\ncontent-length: 0\r\n\r\n",
    ] {
        let (server, endpoints) = (Server::start(answer).await, to_loopback());
        for _ in 0..4 {
            server.post(&endpoints, "cms.example", &[]).await;
        }
        assert_eq!(server.connections.load(Ordering::Relaxed), 4);
    }
}

#[tokio::test]
async fn idle_connections_make_room_for_other_endpoints() {
    let (server, endpoints) = (
        Server::in_parts(with_body(b"OK")).await,
        to_loopback().with_connections(3),
    );
    for host in 0..10 {
        server.post(&endpoints, &format!("cms{host}.example"), &[]).await;
    }
    // Idle connections would last for 20 s.
    let closed = tokio::time::timeout(Duration::from_secs(15), server.closed.acquire_many(7)).await;
    assert!(closed.is_ok());
}

#[tokio::test]
async fn an_answer_is_kept_as_a_kilobyte_of_text_without_the_secrets() {
    let header = PushHeader {
        name: "Authorization".to_owned(),
        value: storybus_protocol::admin::ClientSecret("Bearer abc/defghi".to_owned()),
    };
    let at_the_cut = format!("{}abc/defghi", "x".repeat(1020));
    for (body, kept) in [
        (
            &b"got Bearer abc/defghi, abc\\/defghi"[..],
            "got [hidden], [hidden]".to_owned(),
        ),
        (at_the_cut.as_bytes(), "x".repeat(1020) + "[hid"),
        (b"\xa0\0ok", "\u{fffd}\0ok".to_owned()),
        ("€".repeat(400_000).as_bytes(), "€".repeat(341)),
    ] {
        let server = Server::in_parts(with_body(body)).await;
        let reply = server
            .post(&to_loopback(), "cms.example", std::slice::from_ref(&header))
            .await;
        assert!(
            matches!(&reply, Reply::Answered { status: 200, body, .. } if *body == kept),
            "{reply:?}"
        );
        assert!(server.seen()[0].contains("authorization: Bearer abc/defghi\r\n"));
    }
}
