//! The listener with a certificate. Those in `tls/` are self-signed, and valid from 2020 to 2120
//! unless they are called expired.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use storybus_host::listener::{Certificate, Limits, Stopped};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::backend::{Running, pause, short, short_requests};
use crate::client::Client;

const RECEIVE: &str = "GET /v1/tenants/w/consumers/c/messages HTTP/1.1\r\nhost: x\r\n\r\n";

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/http/tls")
        .join(name)
}

async fn serve_from(chain: &Path, key: &Path, limits: Limits) -> Running {
    let certificate = Certificate::load(chain, key).unwrap();
    Running::with_certificate(limits, short_requests(), Vec::new(), Some(certificate)).await
}

async fn serve(limits: Limits) -> Running {
    serve_from(&fixture("first.pem"), &fixture("first.key"), limits).await
}

/// Fails unless the server presents this certificate.
async fn trusting(name: &str, server: &Running) -> Option<Client<TlsStream<TcpStream>>> {
    let mut roots = rustls::RootCertStore::empty();
    let certificate = CertificateDer::from_pem_file(fixture(&format!("{name}.pem")));
    roots.add(certificate.unwrap()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let tcp = TcpStream::connect(server.address).await.unwrap();
    let stream = TlsConnector::from(Arc::new(config)).connect("localhost".try_into().unwrap(), tcp);
    stream.await.ok().map(Client::over)
}

async fn connect(server: &Running) -> Client<TlsStream<TcpStream>> {
    trusting("first", server).await.unwrap()
}

/// Lets the listener look at its files a few times.
async fn let_it_look() {
    for _ in 0..4 {
        tokio::time::advance(Duration::from_secs(1)).await;
        pause(10).await;
    }
}

async fn wait_for_certificate(name: &str, server: &Running) {
    for _ in 0..100 {
        let_it_look().await;
        if trusting(name, server).await.is_some() {
            return;
        }
    }
    panic!("{name} is not served");
}

async fn wait_for_request(server: &Running) {
    while server.backend.begun.load(Ordering::SeqCst) == 0 {
        pause(5).await;
    }
}

#[tokio::test]
async fn requests_and_refusals_are_those_of_plain_http() {
    let server = serve(Limits::default()).await;
    let mut client = connect(&server).await;
    assert_eq!(
        client.post("/echo", &[b'x'; 100_000]).await.unwrap().body.len(),
        100_000
    );
    assert_eq!(client.get("/big").await.unwrap().body.len(), 8 << 20);
    client.send("no request\r\n\r\n").await;
    assert_eq!(client.answer().await.unwrap().rule(), "request.invalid");
    assert!(client.is_closed().await);
}

#[tokio::test]
async fn plain_http_is_told_to_use_https() {
    let server = serve(Limits::default()).await;
    let answer = Client::connect(server.address)
        .await
        .post("/echo", b"x")
        .await
        .unwrap();
    assert!(
        answer.status == 400 && answer.body.contains("use https://"),
        "{answer:?}"
    );
    assert_eq!(server.backend.begun.load(Ordering::SeqCst), 0);
}

#[tokio::test]
async fn a_handshake_and_a_head_have_a_time_limit() {
    let server = serve(Limits {
        idle_time: Duration::from_secs(3600),
        ..short()
    })
    .await;
    let (mut silent, mut stalled) = (
        Client::connect(server.address).await,
        Client::connect(server.address).await,
    );
    stalled.send([0x16, 3, 1]).await;
    let mut slow = connect(&server).await;
    slow.send("GET / HT").await;
    assert_eq!(slow.answer().await.unwrap().status, 408);
    assert!(silent.is_closed().await && stalled.is_closed().await);
}

#[tokio::test]
async fn a_stalled_handshake_makes_room_and_a_busy_server_answers_503() {
    let server = serve(Limits {
        connections: 1,
        ..Limits::default()
    })
    .await;
    let mut stalled = Client::connect(server.address).await;
    stalled.send([0x16]).await;
    let mut waiting = connect(&server).await;
    assert!(stalled.is_closed().await);
    waiting.send(RECEIVE).await;
    wait_for_request(&server).await;
    assert_eq!(connect(&server).await.get("/").await.unwrap().status, 503);
}

#[tokio::test]
async fn a_client_may_end_without_close_notify() {
    let server = serve(Limits::default()).await;
    let mut client = connect(&server).await;
    client
        .send("POST /slow HTTP/1.1\r\nhost: x\r\ncontent-length: 1\r\n\r\nx")
        .await;
    client.stream.get_mut().0.shutdown().await.unwrap();
    assert_eq!(client.answer().await.unwrap().body, "slow");
    // A body that is cut off stays incomplete.
    let mut client = connect(&server).await;
    client
        .send("POST /echo HTTP/1.1\r\nhost: x\r\ncontent-length: 2\r\n\r\nx")
        .await;
    client.stream.get_mut().0.shutdown().await.unwrap();
    assert_eq!(client.answer().await.unwrap().status, 400);
}

#[tokio::test]
async fn a_stop_answers_a_receive_and_waits_for_no_handshake() {
    let server = serve(short_stop()).await;
    let _silent = Client::connect(server.address).await;
    let mut waiting = connect(&server).await;
    waiting.send(RECEIVE).await;
    wait_for_request(&server).await;
    assert_eq!(server.stop().await, Stopped::Clean);
    assert_eq!(waiting.answer().await.unwrap().status, 200);
}

fn short_stop() -> Limits {
    Limits {
        stop_time: Duration::from_secs(5),
        ..Limits::default()
    }
}

#[tokio::test]
async fn the_earlier_certificate_stays_until_a_whole_pair_is_there() {
    let folder = tempfile::tempdir().unwrap();
    let (chain, key) = (folder.path().join("chain"), folder.path().join("key"));
    let read = |name| fs::read(fixture(name)).unwrap();
    fs::write(&chain, read("first.pem")).unwrap();
    fs::write(&key, read("first.key")).unwrap();
    let server = serve_from(
        &chain,
        &key,
        Limits {
            idle_time: Duration::from_secs(3600),
            ..Limits::default()
        },
    )
    .await;
    let mut open = connect(&server).await;
    let cut_chain = [read("second.pem"), read("first.pem")[..200].to_vec()].concat();
    for (new_chain, new_key) in [
        (Vec::new(), read("first.key")),
        (read("expired.pem"), read("expired.key")),
        (cut_chain, read("second.key")),
        (read("second.pem"), read("first.key")),
    ] {
        fs::write(&chain, new_chain).unwrap();
        fs::write(&key, new_key).unwrap();
        let_it_look().await;
        connect(&server).await;
    }
    fs::remove_file(&key).unwrap();
    let_it_look().await;
    connect(&server).await;
    fs::write(&key, read("second.key")).unwrap();
    wait_for_certificate("second", &server).await;
    assert_eq!(open.get("/").await.unwrap().status, 200);
}

#[tokio::test]
async fn swapped_links_are_followed_each_time() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name);
    // As Kubernetes updates a mounted secret.
    let mount = |version: &str, name: &str| {
        fs::create_dir(path(version)).unwrap();
        for ending in ["pem", "key"] {
            fs::copy(fixture(&format!("{name}.{ending}")), path(version).join(ending)).unwrap();
        }
        symlink(version, path("..data_tmp")).unwrap();
        fs::rename(path("..data_tmp"), path("..data")).unwrap();
    };
    mount("..1", "first");
    symlink("..data/pem", path("tls.crt")).unwrap();
    symlink("..data/key", path("tls.key")).unwrap();
    let server = serve_from(&path("tls.crt"), &path("tls.key"), Limits::default()).await;
    for (old, new, name) in [("..1", "..2", "second"), ("..2", "..3", "first")] {
        mount(new, name);
        fs::remove_dir_all(path(old)).unwrap();
        wait_for_certificate(name, &server).await;
    }
}

#[tokio::test]
async fn the_first_certificate_of_the_loaded_chain_to_expire_counts() {
    let folder = tempfile::tempdir().unwrap();
    let chain = folder.path().join("chain");
    let read = |name| fs::read(fixture(name)).unwrap();
    fs::write(&chain, [read("first.pem"), read("expired.pem")].concat()).unwrap();
    let certificate = Certificate::load(&chain, &fixture("first.key")).unwrap();
    assert!(certificate.health().certificate_expiring);

    let served = Some(certificate.clone());
    let _server = Running::with_certificate(Limits::default(), short_requests(), Vec::new(), served).await;
    fs::write(&chain, read("first.pem")).unwrap();
    for _ in 0..10 {
        if certificate.health().certificate_expiring {
            let_it_look().await;
        }
    }
    let health = certificate.health();
    assert!(!health.certificate_expiring);
    assert!(
        health
            .certificate_expires_at
            .unwrap()
            .to_rfc3339()
            .starts_with("2120-")
    );
}

#[test]
fn a_joined_chain_is_loaded_whole() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let read = |name| fs::read(fixture(name)).unwrap();
    let parts = [read("first.key"), read("first.pem"), read("expired.pem")];
    for between in [&b""[..], b"\n\xef\xbb\xbf", b"\r\nsubject=M\xfcnchen\r\n"] {
        fs::write(
            &file,
            parts.each_ref().map(|part| part.trim_ascii_end()).join(between),
        )
        .unwrap();
        let certificate = Certificate::load(file.path(), file.path()).unwrap();
        // Only the last certificate has expired.
        assert!(certificate.health().certificate_expiring, "{between:?}");
    }
}
