//! The end of the server.

use std::sync::atomic::Ordering;
use std::time::Duration;

use storybus_host::listener::{Limits, Stopped};
use storybus_server::limits::Limits as RequestLimits;
use tokio::net::TcpStream;
use tokio::time::Instant;

use crate::backend::{Running, pause, short};
use crate::client::Client;

#[tokio::test]
async fn running_requests_finish_and_receives_come_back() {
    let bus = Running::start(short()).await;
    let (address, began) = (bus.address, Instant::now());
    let mut idle = Client::connect(address).await;
    idle.get("/x").await.unwrap();
    let mut silent = Client::connect(address).await;
    let mut running = Client::connect(address).await;
    running
        .send("POST /slow HTTP/1.1\r\nhost: x\r\ncontent-length: 0\r\n\r\n")
        .await;
    let mut gone = Client::connect(address).await;
    gone.send("POST /slow HTTP/1.1\r\nhost: x\r\ncontent-length: 0\r\n\r\n")
        .await;
    let mut waiting = Client::connect(address).await;
    waiting
        .send("GET /v1/tenants/w1/consumers/c1/messages?wait=5 HTTP/1.1\r\nhost: x\r\n\r\n")
        .await;
    pause(100).await;
    drop(gone);
    let backend = bus.backend.clone();
    let stopping = tokio::spawn(bus.stop());
    assert_eq!(waiting.answer().await.unwrap().body, "{\"messages\":[]}");
    assert_eq!(running.answer().await.unwrap().body, "slow");
    for client in [&mut idle, &mut silent, &mut running, &mut waiting] {
        assert!(client.is_closed().await);
    }
    assert_eq!(stopping.await.unwrap(), Stopped::Clean);
    assert_eq!(
        backend.finished.load(Ordering::SeqCst),
        4,
        "also the one whose client is gone"
    );
    assert!(TcpStream::connect(address).await.is_err());
    assert!(began.elapsed().as_millis() < 1500);
}

#[tokio::test]
async fn who_takes_too_long_is_cut_off() {
    let bus = Running::start(short()).await;
    let mut never_reads = Client::connect(bus.address).await;
    never_reads.send("GET /big HTTP/1.1\r\nhost: x\r\n\r\n").await;
    let mut half = Client::connect(bus.address).await;
    half.send("POST /echo HTTP/1.1\r\nhost: x\r\ncontent-length: 5\r\n\r\nab")
        .await;
    pause(50).await;
    let began = Instant::now();
    let _ = bus.stop().await;
    assert!(began.elapsed().as_millis() < 1000);
}

#[tokio::test]
async fn half_a_request_holds_up_no_stop() {
    let limits = Limits {
        head_time: Duration::from_secs(60),
        stop_time: Duration::from_secs(10),
        ..short()
    };
    let bus = Running::with(limits, RequestLimits::default(), Vec::new()).await;
    let mut clients = Vec::new();
    for half in [
        "GET /x HT",
        "POST /echo HTTP/1.1\r\nhost: x\r\ncontent-length: 5\r\n\r\nab",
        "POST /echo HTTP/1.1\r\nhost: x\r\ntransfer-encoding: chunked\r\n\r\n2\r\na",
    ] {
        let mut client = Client::connect(bus.address).await;
        client.send(half).await;
        clients.push(client);
    }
    pause(50).await;
    let began = Instant::now();
    assert_eq!(bus.stop().await, Stopped::Clean);
    assert!(began.elapsed() < Duration::from_secs(2));
    for client in &mut clients {
        assert!(client.answer().await.is_none(), "nothing was done");
    }
}

#[tokio::test]
async fn only_a_request_that_may_write_goes_on_without_its_client() {
    let bus = Running::start(Limits {
        stop_time: Duration::from_millis(100),
        ..short()
    })
    .await;
    let mut clients = Vec::new();
    for method in ["GET", "POST"] {
        let mut client = Client::connect(bus.address).await;
        let request = format!("{method} /slow HTTP/1.1\r\nhost: x\r\ncontent-length: 0\r\n\r\n");
        client.send(request).await;
        clients.push(client);
    }
    pause(50).await;
    let backend = bus.backend.clone();
    assert_eq!(bus.stop().await, Stopped::CutOff);
    for client in &mut clients {
        assert!(client.answer().await.is_none());
    }
    assert_eq!(backend.begun.load(Ordering::SeqCst), 2);
    pause(400).await;
    assert_eq!(backend.finished.load(Ordering::SeqCst), 1);
}
