//! Every name and address here leads to the test's own server on loopback.

use std::net::Ipv4Addr;
use std::sync::Mutex;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use super::*;

const OK: &str = "HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n";

/// Answers every request with the same text, and keeps the requests of its connections.
struct Server {
    port: u16,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Server {
    async fn start(answer: &'static str) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let server = Self {
            port: listener.local_addr().unwrap().port(),
            requests: Arc::default(),
        };
        let requests = server.requests.clone();
        tokio::spawn(async move {
            let mut open = Vec::new();
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut request = Vec::new();
                while !request.ends_with(b"{}") && request.first() != Some(&0x16) {
                    if stream.read_buf(&mut request).await.unwrap_or(0) == 0 {
                        break;
                    }
                }
                requests
                    .lock()
                    .unwrap()
                    .push(String::from_utf8_lossy(&request).into_owned());
                stream.write_all(answer.as_bytes()).await.unwrap();
                open.push(stream);
            }
        });
        server
    }

    fn seen(&self) -> Vec<String> {
        self.requests.lock().unwrap().clone()
    }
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
        body: "{}".into(),
    };
    endpoints.post(request, Duration::from_secs(seconds)).await
}

fn answered(status: u16, retry_after: Option<u64>) -> Reply {
    let retry_after = retry_after.map(Duration::from_secs);
    Reply::Answered { status, retry_after }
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
