//! Clients that are slow, and clients that are many.

use std::time::Duration;

use storybus_host::listener::{Limits, Stopped};
use storybus_server::limits::Limits as RequestLimits;
use tokio::time::Instant;

use crate::backend::{Running, pause, short, short_requests};
use crate::client::Client;

/// A client that does well while others do not.
async fn stays_served(bus: &Running) {
    let mut client = Client::connect(bus.address).await;
    assert_eq!(client.post("/echo", b"well").await.unwrap().body, "well");
}

/// The other tests shorten these, so they would not notice a wrong default.
#[test]
fn the_defaults_are_the_documented_limits() {
    let (listener, requests) = (Limits::default(), RequestLimits::default());
    let times = [
        listener.head_time,
        listener.idle_time,
        listener.write_stall,
        listener.write_time,
        requests.body_time,
        requests.answer_stall,
    ];
    assert_eq!(times, [10, 75, 30, 120, 30, 10].map(Duration::from_secs));
    let sizes = [
        listener.head_bytes,
        requests.body_bytes,
        requests.bodies_bytes,
        requests.answers_bytes,
    ];
    assert_eq!(sizes, [16 << 10, 262_144, 32 << 20, 64 << 20]);
    let counts = [
        listener.connections,
        requests.receives,
        requests.receives_of_consumer,
    ];
    assert_eq!(counts, [1_024, 512, 16]);
}

#[tokio::test]
async fn a_slow_head_is_given_up() {
    let bus = Running::start(short()).await;
    let mut client = Client::connect(bus.address).await;
    let began = Instant::now();
    for byte in "GET /x HTTP/1.1\r\nhost: xxxxxxxxxxxxxxxxxxxxxxxxxxxx".bytes() {
        if !client.try_send([byte]).await {
            break;
        }
        pause(20).await;
    }
    let answer = client.answer().await.unwrap();
    assert_eq!((answer.status, answer.rule().as_str()), (408, "request.invalid"));
    assert!(client.is_closed().await && began.elapsed() < Duration::from_secs(3));
    stays_served(&bus).await;
}

#[tokio::test]
async fn a_slow_body_is_given_up() {
    let bus = Running::start(short()).await;
    for framing in ["content-length: 100000", "transfer-encoding: chunked"] {
        let mut client = Client::connect(bus.address).await;
        client
            .send(format!("POST /echo HTTP/1.1\r\nhost: x\r\n{framing}\r\n\r\n"))
            .await;
        let began = Instant::now();
        while began.elapsed() < Duration::from_millis(600) && client.try_send("1\r\nx\r\n").await {
            pause(20).await;
        }
        let answer = client.answer().await.unwrap();
        assert_eq!((answer.status, answer.rule().as_str()), (408, "request.invalid"));
        assert!(client.is_closed().await);
    }
    stays_served(&bus).await;
}

#[tokio::test]
async fn an_idle_connection_is_closed_and_a_busy_one_is_not() {
    let bus = Running::start(short()).await;
    let mut silent = Client::connect(bus.address).await;
    let mut idle = Client::connect(bus.address).await;
    idle.get("/x").await.unwrap();
    let mut busy = Client::connect(bus.address).await;
    let mut polling = Client::connect(bus.address).await;
    polling
        .send("GET /v1/tenants/w1/consumers/c1/messages?wait=5 HTTP/1.1\r\nhost: x\r\n\r\n")
        .await;
    for _ in 0..10 {
        pause(100).await;
        assert_eq!(busy.get("/x").await.unwrap().status, 200);
    }
    assert!(silent.is_closed().await && idle.is_closed().await);
    assert_eq!(
        bus.backend.finished.load(std::sync::atomic::Ordering::SeqCst),
        11,
        "the receive still waits"
    );
    assert_eq!(bus.stop().await, Stopped::Clean);
    assert_eq!(polling.answer().await.unwrap().body, "{\"messages\":[]}");
}

#[tokio::test]
async fn who_does_not_read_is_given_up() {
    let bus = Running::start(short()).await;
    let mut clients = Vec::new();
    for _ in 0..8 {
        let mut client = Client::connect(bus.address).await;
        client.send("GET /big HTTP/1.1\r\nhost: x\r\n\r\n").await;
        clients.push(client);
    }
    stays_served(&bus).await;
    pause(1000).await;
    assert!(
        bus.metrics.connections.get() <= 1,
        "only the served one may be left"
    );
    let mut reader = Client::connect(bus.address).await;
    assert_eq!(
        reader.get("/big").await.unwrap().body.len(),
        8 << 20,
        "who reads gets all"
    );
}

/// Limits for clients that do not read for a while.
fn patient() -> Limits {
    Limits {
        idle_time: Duration::from_secs(60),
        write_stall: Duration::from_secs(60),
        write_time: Duration::from_secs(60),
        ..short()
    }
}

#[tokio::test]
async fn a_receive_that_has_taken_messages_is_answered_although_memory_is_short() {
    let requests = RequestLimits {
        answers_bytes: 30 << 20,
        answer_stall: Duration::from_secs(60),
        ..short_requests()
    };
    let bus = Running::with(patient(), requests, Vec::new()).await;
    let mut clients = Vec::new();
    for _ in 0..5 {
        let mut client = Client::connect(bus.address).await;
        client.send("GET /take HTTP/1.1\r\nhost: x\r\n\r\n").await;
        clients.push(client);
    }
    pause(200).await;
    let mut late = Client::connect(bus.address).await;
    assert_eq!(
        late.get("/big").await.unwrap().status,
        503,
        "it has taken nothing"
    );
    for client in &mut clients {
        let answer = client.answer().await.unwrap();
        assert_eq!((answer.status, answer.body.len()), (200, 8 << 20));
    }
    assert_eq!(bus.metrics.connections_evicted.get(), 0);
}

#[tokio::test]
async fn answers_that_nobody_takes_give_way() {
    let requests = RequestLimits {
        answers_bytes: 30 << 20,
        ..short_requests()
    };
    let bus = Running::with(patient(), requests, Vec::new()).await;
    let ask = "GET /big HTTP/1.1\r\nhost: x\r\n\r\n";
    let mut clients = Vec::new();
    for _ in 0..3 {
        let mut client = Client::connect(bus.address).await;
        client.send(ask).await;
        clients.push(client);
    }
    pause(200).await;
    let mut late = Client::connect(bus.address).await;
    let answer = late.get("/big").await.unwrap();
    assert_eq!((answer.status, answer.rule().as_str()), (503, "bus.unavailable"));
    assert!(answer.head.contains("retry-after: 1"), "{}", answer.head);
    assert_eq!(
        late.get("/small").await.unwrap().body,
        "ok",
        "small ones are free"
    );
    pause(1200).await;
    assert_eq!(late.get("/big").await.unwrap().body.len(), 8 << 20);
    assert_eq!(bus.metrics.connections_evicted.get(), 1);
    assert!(clients[0].is_closed().await, "the first was stalled longest");
    for client in &mut clients[1..] {
        assert_eq!(client.answer().await.unwrap().body.len(), 8 << 20);
    }
}

#[tokio::test]
async fn who_asks_again_and_does_not_read_is_given_up() {
    let bus = Running::start(short()).await;
    let mut client = Client::connect(bus.address).await;
    client
        .send("GET /big HTTP/1.1\r\nhost: x\r\n\r\nGET /big HTTP/1.1\r\nhost: x\r\n\r\n")
        .await;
    pause(1000).await;
    assert_eq!(bus.metrics.connections.get(), 0);
}

#[tokio::test]
async fn connections_are_bounded_and_a_client_at_work_keeps_its_own() {
    let bus = Running::start(Limits {
        connections: 20,
        idle_time: Duration::from_secs(60),
        head_time: Duration::from_secs(60),
        ..short()
    })
    .await;
    let mut good = Client::connect(bus.address).await;
    assert_eq!(good.post("/echo", b"1").await.unwrap().body, "1");
    let mut crowd = Vec::new();
    for n in 0..60 {
        let mut client = Client::connect(bus.address).await;
        if n % 2 == 0 {
            client.try_send("GET /x HTT").await;
        }
        crowd.push(client);
        // Each gets its time to prove itself; then it is worth less than a client that is known.
        pause(if n % 18 == 17 { 600 } else { 0 }).await;
        assert_eq!(
            good.post("/echo", b"good")
                .await
                .expect("the known client stays connected")
                .body,
            "good"
        );
    }
    let connections = bus.metrics.connections.get();
    assert!(connections <= 20, "{connections}");
    assert!(bus.metrics.connections_evicted.get() > 0);
}

#[tokio::test]
async fn a_first_request_has_half_a_second_before_its_connection_gives_way() {
    for (millis, status) in [(400, 503), (550, 200)] {
        let one = Limits {
            connections: 1,
            ..Limits::default()
        };
        let bus = Running::with(one, RequestLimits::default(), Vec::new()).await;
        let mut slow = Client::connect(bus.address).await;
        slow.send("POST /echo HTTP/1.1\r\nhost: x\r\nexpect: 100-continue\r\ncontent-length: 2\r\n\r\n")
            .await;
        assert_eq!(slow.answer().await.unwrap().status, 100);
        pause(millis).await;
        let mut next = Client::connect(bus.address).await;
        assert_eq!(next.get("/x").await.unwrap().status, status);
    }
}

#[tokio::test]
async fn when_all_are_at_work_one_more_is_told_to_come_again() {
    let bus = Running::start(Limits {
        connections: 3,
        ..short()
    })
    .await;
    let mut at_work = Vec::new();
    for _ in 0..3 {
        let mut client = Client::connect(bus.address).await;
        client
            .send("GET /v1/tenants/w1/consumers/c1/messages?wait=5 HTTP/1.1\r\nhost: x\r\n\r\n")
            .await;
        at_work.push(client);
    }
    pause(100).await;
    let mut late = Client::connect(bus.address).await;
    late.send("POST /echo HTTP/1.1\r\nhost: x\r\ncontent-length: 200000\r\n\r\n")
        .await;
    for _ in 0..10 {
        // It has the answer already, and still sends before it reads.
        pause(20).await;
        late.send(vec![b'x'; 20_000]).await;
    }
    let answer = late.answer().await.unwrap();
    assert_eq!((answer.status, answer.rule().as_str()), (503, "bus.unavailable"));
    assert!(answer.head.contains("retry-after: 1"));
    drop(at_work.pop());
    pause(100).await;
    stays_served(&bus).await;
}

#[tokio::test]
async fn large_bodies_share_their_memory_and_small_ones_need_none() {
    let requests = RequestLimits {
        bodies_bytes: 600_000,
        body_time: Duration::from_secs(20),
        ..short_requests()
    };
    let bus = Running::with(short(), requests, Vec::new()).await;
    let mut holders = Vec::new();
    for _ in 0..2 {
        let mut client = Client::connect(bus.address).await;
        client
            .send("POST /echo HTTP/1.1\r\nhost: x\r\ncontent-length: 240000\r\n\r\n")
            .await;
        client.send(vec![b'x'; 239_000]).await;
        holders.push(client);
    }
    pause(100).await;
    let mut client = Client::connect(bus.address).await;
    client
        .send("POST /echo HTTP/1.1\r\nhost: x\r\ncontent-length: 240000\r\n\r\n")
        .await;
    client.try_send(vec![b'x'; 240_000]).await;
    let answer = client.answer().await.unwrap();
    assert_eq!((answer.status, answer.rule().as_str()), (503, "bus.unavailable"));
    stays_served(&bus).await;
    holders[0].send(vec![b'y'; 1000]).await;
    assert_eq!(holders[0].answer().await.unwrap().body.len(), 240_000);
    drop(holders);
    pause(100).await;
    let mut client = Client::connect(bus.address).await;
    assert_eq!(
        client.post("/echo", &vec![b'x'; 240_000]).await.unwrap().status,
        200
    );
}
