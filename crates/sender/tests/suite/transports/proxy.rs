//! A proxy is taken from the environment, which a test cannot change for itself: another process does it.

use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};

use storybus_sender::answer::Outcome;
use storybus_sender::ports::SystemClock;
use storybus_sender::transport::{BusConfig, BusTransport, Secret};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

use super::support::{SECRET, Server, accepted, attempt, bus, token};

/// Where the other process sends to.
const TO: &str = "STORYBUS_TEST_SEND_TO";
/// The variables for a bus behind `http://`.
const HTTP: [&str; 2] = ["HTTP_PROXY", "http_proxy"];

/// Sends one message to a URL in a process with this proxy.
#[tokio::test]
#[ignore = "the child process of the other tests in this file"]
async fn sends_as_it_is_told_by_its_environment() {
    let url = std::env::var(TO).unwrap();
    let transport = BusTransport::new(
        BusConfig::new(url, "p1", Secret::new(SECRET)),
        Arc::new(SystemClock),
    )
    .unwrap();
    let answer = attempt(&transport).await;
    assert_eq!(answer.outcome, Outcome::Accepted, "{answer:?}");
}

/// Sends one message in a process in which these variables name this proxy.
async fn send_by(variables: [&'static str; 2], proxy: String, to: String) {
    let ended = tokio::task::spawn_blocking(move || {
        Command::new(std::env::current_exe().unwrap())
            .args([
                "--exact",
                "transports::proxy::sends_as_it_is_told_by_its_environment",
                "--ignored",
                "--nocapture",
            ])
            .env_remove("HTTP_PROXY")
            .env_remove("http_proxy")
            .env_remove("ALL_PROXY")
            .env_remove("all_proxy")
            .env_remove("NO_PROXY")
            .env_remove("no_proxy")
            .env_remove("REQUEST_METHOD")
            .envs(variables.map(|name| (name, &proxy)))
            .env(TO, to)
            .stdin(Stdio::null())
            .output()
            .unwrap()
    })
    .await
    .unwrap();
    let told = String::from_utf8_lossy(&ended.stdout).into_owned();
    assert!(ended.status.success() && told.contains("1 passed"), "{told}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proxy_of_the_environment_is_used() {
    let proxy = Server::start(|seen| {
        if seen.target.ends_with("/oauth/token") {
            token(1, 3_600)
        } else {
            accepted()
        }
    })
    .await;
    // This host is nowhere: only the proxy can have answered.
    send_by(HTTP, proxy.url(""), "http://bus.invalid/v1/".to_owned()).await;
    let targets: Vec<_> = proxy.seen().into_iter().map(|seen| seen.target).collect();
    assert_eq!(
        targets,
        [
            "http://bus.invalid/v1/oauth/token",
            "http://bus.invalid/v1/jwt/messages"
        ]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn no_proxy_stands_between_a_machine_and_itself() {
    let proxy = Server::start(|_| accepted()).await;
    let server = bus(vec![accepted()]).await;
    send_by(HTTP, proxy.url(""), server.url("/v1/")).await;
    assert!(proxy.seen().is_empty());
    assert_eq!(server.count("/jwt/messages"), 1);
}

/// Accepts a SOCKS client (RFC 1928). Returns the host that it asks for, and the port.
async fn socks(client: &mut TcpStream) -> std::io::Result<(String, u16)> {
    let mut greeting = [0; 2];
    client.read_exact(&mut greeting).await?;
    client.read_exact(&mut vec![0; greeting[1].into()]).await?;
    // Version 5, without a password.
    client.write_all(&[5, 0]).await?;
    let mut wish = [0; 5];
    client.read_exact(&mut wish).await?;
    assert_eq!(wish[..4], [5, 1, 0, 3], "a connection to a host name");
    let mut host = vec![0; wish[4].into()];
    client.read_exact(&mut host).await?;
    let port = client.read_u16().await?;
    client.write_all(&[5, 0, 0, 1, 0, 0, 0, 0, 0, 0]).await?;
    Ok((String::from_utf8(host).unwrap(), port))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_socks_proxy_of_the_environment_is_used() {
    let server = bus(vec![accepted()]).await;
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("socks5h://{}", proxy.local_addr().unwrap());
    let asked = Arc::new(Mutex::new(Vec::new()));
    let (log, address) = (Arc::clone(&asked), server.address);
    tokio::spawn(async move {
        while let Ok((mut client, _)) = proxy.accept().await {
            let host = socks(&mut client).await.unwrap();
            log.lock().unwrap().push(host);
            let mut server = TcpStream::connect(address).await.unwrap();
            tokio::spawn(async move { copy_bidirectional(&mut client, &mut server).await });
        }
    });
    // This host is nowhere: only the proxy can have reached a server for it.
    let to = "http://bus.invalid/v1/".to_owned();
    send_by(["ALL_PROXY", "all_proxy"], url, to).await;
    assert_eq!(server.count("/jwt/messages"), 1);
    assert_eq!(asked.lock().unwrap()[0], ("bus.invalid".to_owned(), 80));
}
