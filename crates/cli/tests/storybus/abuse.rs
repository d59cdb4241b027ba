//! Clients that do not behave, against the binary, while one that does is served.

use std::io::Write;
use std::net::{Shutdown, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use storybus_testkit::process::isolated_command;
use tokio::time::Instant;

use crate::bus::{Bus, Home, pause, wait_for};
use crate::client::snapshot;

#[test]
fn a_client_that_behaves_is_served_while_others_do_not() {
    let home = Home::new();
    let bus = home.serve_with(&["--demo", "--connections", "50"]);
    let first = bus.credentials.clone();
    let mut producer = bus.log_in(&first, "producer");
    let address = bus.address().to_owned();
    let mut crowd: Vec<TcpStream> = Vec::new();
    let openings: [&[u8]; 8] = [
        b"",
        b"GET /v1/",
        b"POST /v1/jwt/messages HTTP/1.1\r\nhost: x\r\ncontent-length: 240000\r\n\r\n{",
        b"POST /v1/jwt/messages HTTP/1.1\r\nhost: x\r\ntransfer-encoding: chunked\r\n\r\n5\r\nabcde\r\n",
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
        b"GET /v1/x HTTP/1.1\r\nhost: x\r\n\r\nGET /v1/y HTTP/1.1\r\nhost: x\r\n\r\nGET /v1/z",
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
        b"POST /v1/oauth/token HTTP/1.1\r\nhost: x\r\nexpect: 100-continue\r\ncontent-length: 50\r\n\r\n",
    ];
    for n in 1..=120_u32 {
        let mut hostile = TcpStream::connect(&address).unwrap();
        let _ = hostile.write_all(openings[n as usize % openings.len()]);
        crowd.push(hostile);
        if n % 30 == 0 {
            // A new client has half a second for its first request; after that it is closed ahead of others.
            pause(1500);
        }
        for slow in &mut crowd {
            let _ = slow.write_all(b"a");
        }
        assert_eq!(producer.publish(&snapshot("calm", n)).status, 202, "{n}");
    }
    drop(crowd);
    let mut late = bus.connect();
    assert_eq!(late.get("/healthz").status, 200);
    assert_eq!(producer.publish(&snapshot("calm", 121)).status, 202);
    assert!(bus.stop().success());
}

#[test]
fn a_flood_of_log_ins_does_not_hold_up_publishing() {
    let home = Home::new();
    let bus = home.serve();
    let first = bus.credentials.clone();
    let mut producer = bus.log_in(&first, "producer");
    bus.log_in(&first, "consumer");
    let address = bus.address().to_owned();
    // Five times as many at once as two clients may fail: however slowly they are checked, some are over the limit.
    // With more clients, the bus would hash so much that on a busy machine an answer takes minutes.
    let flood: Vec<_> = (0..100)
        .map(|n| {
            let address = address.clone();
            std::thread::spawn(move || {
                let mut client = crate::client::Client::connect(&address);
                (0..2)
                    .map(|_| client.try_log_in(&format!("p{}", n % 2), "wrong").status)
                    .collect::<Vec<_>>()
            })
        })
        .collect();
    for n in 1..=50 {
        assert_eq!(producer.publish(&snapshot("calm", n)).status, 202);
    }
    let answers: Vec<u16> = flood.into_iter().flat_map(|t| t.join().unwrap()).collect();
    assert!(answers.iter().all(|s| matches!(s, 401 | 429)), "{answers:?}");
    assert!(answers.contains(&429), "they are limited");
    let metrics = bus.connect().get("/metrics").text;
    let failures: f64 = metrics
        .lines()
        .find_map(|l| l.strip_prefix("storybus_login_failures_total "))
        .unwrap()
        .parse()
        .unwrap();
    assert!((failures - 200.0).abs() < 0.5, "{failures}");
    // Other clients of that address still log in.
    bus.log_in(&first, "consumer");
}

#[test]
fn guesses_that_come_at_once_are_limited_like_others() {
    let home = Home::new();
    let bus = home.serve();
    let (id, secret) = (
        bus.text("/producer/client_id"),
        bus.text("/producer/client_secret"),
    );
    let began = Instant::now();
    let mut clients: Vec<_> = (0..60).map(|_| bus.connect()).collect();
    let answers: Vec<u16> = std::thread::scope(|threads| {
        let guesses: Vec<_> = clients
            .iter_mut()
            .map(|client| threads.spawn(|| client.try_log_in(id, "wrong").status))
            .collect();
        guesses.into_iter().map(|guess| guess.join().unwrap()).collect()
    });
    let checked = answers.iter().filter(|status| **status == 401).count() as f64;
    assert!(
        answers.iter().all(|status| matches!(status, 401 | 429)),
        "{answers:?}"
    );
    // Ten, and one more for each second.
    let allowed = 11.0 + began.elapsed().as_secs_f64();
    assert!((1.0..=allowed).contains(&checked), "{checked} of {allowed}");
    // The limit passes, and the right secret still holds.
    wait_for("log-in", || {
        (bus.connect().try_log_in(id, secret).status == 200).then_some(())
    });
}

/// The path of the demo consumer's messages.
fn messages(bus: &Bus) -> String {
    let (tenant, consumer) = (bus.text("/tenant"), bus.text("/consumer/client_id"));
    format!("/v1/tenants/{tenant}/consumers/{consumer}/messages")
}

#[test]
fn clients_without_a_token_take_no_receive_from_a_consumer() {
    let home = Home::new();
    let bus = home.serve();
    let (path, address) = (messages(&bus), bus.address().to_owned());
    let mut consumer = bus.log_in(&bus.credentials, "consumer");
    // One follows the other, so that the bus is busy with each of the clients all the time.
    let requests = format!("GET {path}?wait=20 HTTP/1.1\r\nhost: x\r\n\r\n").repeat(50);
    let done = AtomicBool::new(false);
    std::thread::scope(|threads| {
        for _ in 0..40 {
            threads.spawn(|| {
                let mut client = crate::client::Client::connect(&address);
                while !done.load(Ordering::Relaxed) {
                    client.stream.write_all(requests.as_bytes()).unwrap();
                    for _ in 0..50 {
                        assert_eq!(client.answer().unwrap().status, 401);
                    }
                }
            });
        }
        let answers: Vec<u16> = (0..30).map(|_| consumer.get(&path).status).collect();
        done.store(true, Ordering::Relaxed);
        assert!(answers.iter().all(|status| *status == 200), "{answers:?}");
    });
}

#[test]
fn a_consumer_has_one_count_however_it_writes_its_path() {
    let home = Home::new();
    let bus = home.serve();
    let plain = format!("{}?wait=20", messages(&bus));
    let encoded = plain.replace("/consumers/c", "/consumers/%63");
    assert_ne!(plain, encoded);
    let paths = [plain, encoded];
    let mut waiting = Vec::new();
    for path in paths.iter().cycle().take(16) {
        let mut client = bus.log_in(&bus.credentials, "consumer");
        client.begin(path);
        waiting.push(client);
    }
    bus.wait_for_receives(16);
    for path in &paths {
        let one_more = bus.log_in(&bus.credentials, "consumer").get(path);
        assert_eq!((one_more.status, one_more.rule()), (429, "rate.exceeded"));
    }
    drop(waiting);
    bus.wait_for_receives(0);
    assert_eq!(
        bus.log_in(&bus.credentials, "consumer")
            .get(&messages(&bus))
            .status,
        200
    );
}

#[test]
fn a_receive_hides_nothing_from_others_once_its_client_has_left() {
    let home = Home::new();
    let bus = home.serve();
    let path = format!("{}?wait=20", messages(&bus));
    let mut producer = bus.log_in(&bus.credentials, "producer");
    let next = format!("GET {path} HTTP/1.1\r\nhost: x\r\n\r\n");
    let flood = next.repeat(1000);
    for (n, behind) in ["", "GET", &next, &flood].into_iter().enumerate() {
        for half in [false, true] {
            let mut leaves = bus.log_in(&bus.credentials, "consumer");
            leaves.begin(&path);
            bus.wait_for_receives(1);
            let began = Instant::now();
            leaves.stream.write_all(behind.as_bytes()).unwrap();
            if half {
                leaves.stream.shutdown(Shutdown::Write).unwrap();
                let answer = leaves.answer().unwrap();
                assert_eq!((answer.status, answer.text.as_str()), (200, "{\"messages\":[]}"));
            }
            drop(leaves);
            bus.wait_for_receives(0);
            let took = began.elapsed();
            assert!(
                took < Duration::from_secs(15),
                "it ended with its wait, not with its client: {took:?}"
            );
            let message = snapshot(&format!("left {n} {half}"), 1);
            assert_eq!(producer.publish(&message).status, 202);
            let mut stays = bus.log_in(&bus.credentials, "consumer");
            let got = stays.drain(bus.text("/tenant"), bus.text("/consumer/client_id"));
            assert_eq!(
                got,
                [message["message_id"].as_str().unwrap()],
                "{behind:.10} {half}"
            );
        }
    }
}

#[test]
fn a_client_that_only_stops_sending_gets_what_is_there() {
    let home = Home::new();
    let bus = home.serve();
    let path = format!("{}?wait=20", messages(&bus));
    let mut producer = bus.log_in(&bus.credentials, "producer");
    for n in 1..=20 {
        assert_eq!(producer.publish(&snapshot(&format!("there {n}"), 1)).status, 202);
        let mut client = bus.log_in(&bus.credentials, "consumer");
        client.begin(&path);
        client.stream.shutdown(Shutdown::Write).unwrap();
        let answer = client.answer().unwrap();
        assert_eq!(answer.body["messages"].as_array().unwrap().len(), 1, "{answer:?}");
    }
}

#[test]
fn a_client_cannot_choose_the_address_that_its_log_ins_count_for() {
    let home = Home::new();
    let bus = home.serve_with(&["--demo", "--proxy", "127.0.0.1", "--proxy", "10.0.0.1"]);
    let cases = [
        ("203.0.113.9", "203.0.113.9"),
        ("203.0.113.9, 198.51.100.7", "198.51.100.7"),
        ("203.0.113.9, 198.51.100.7:4711", "198.51.100.7"),
        ("203.0.113.9, 198.51.100.7:4711, 10.0.0.1:80", "198.51.100.7"),
        ("203.0.113.9, 2001:db8:1:2::7", "2001:db8:1:2::/64"),
        ("203.0.113.9, [2001:db8:1:2::7]", "2001:db8:1:2::/64"),
        ("203.0.113.9,[2001:db8:1:2::7]:4711", "2001:db8:1:2::/64"),
        ("203.0.113.9, [::ffff:198.51.100.7]:4711", "198.51.100.7"),
        ("203.0.113.9, unknown", "127.0.0.1"),
        ("203.0.113.9, 198.51.100.7:", "127.0.0.1"),
        ("203.0.113.9, \u{e9}", "127.0.0.1"),
        ("203.0.113.9,", "127.0.0.1"),
        ("203.0.113.9, _hidden, 10.0.0.1", "10.0.0.1"),
    ];
    for (n, (forwarded, _)) in cases.iter().enumerate() {
        let form = format!("grant_type=client_credentials&client_id=pcase{n:016}&client_secret=wrong");
        let head =
            format!("content-type: application/x-www-form-urlencoded\r\nx-forwarded-for: {forwarded}\r\n");
        let answer = bus
            .connect()
            .ask("POST", "/v1/oauth/token", &head, form.as_bytes());
        assert_eq!(answer.unwrap().status, 401, "{forwarded}");
    }
    assert!(bus.stop().success());
    let log = home.read("err");
    for (n, (forwarded, source)) in cases.iter().enumerate() {
        let tried = format!("\"tried\":\"pcase{n:016}\"");
        let line = log.lines().find(|line| line.contains(&tried)).unwrap();
        assert!(
            line.contains(&format!("\"source\":\"{source}\"")),
            "{forwarded}: {line}"
        );
    }
}

#[test]
fn a_new_client_is_served_next_to_more_idle_connections_than_there_can_be_files() {
    let home = Home::new();
    let file = home.path("given.json");
    let mut command = isolated_command("sh");
    command
        .args(["-c", "ulimit -n 256 && exec \"$@\"", "sh", crate::bus::BINARY])
        .args(["serve", "--addr", "127.0.0.1:0", "--demo", "--data"])
        .arg(home.path("data"))
        .arg("--credentials-file")
        .arg(&file);
    home.logged(&mut command);
    let bus = home.started(command);
    // Of the 256 files, the bus keeps 96 for itself, and push gets a quarter of the rest.
    let warning = wait_for("the warning", || {
        let log = home.read("err");
        let mut lines = log.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        lines
            .find(|line| line.contains("fewer connections"))
            .map(str::to_owned)
    });
    assert!(warning.contains(r#""connections":120"#), "{warning}");
    assert!(warning.contains(r#""wanted":1024"#), "{warning}");
    let began = Instant::now();
    // They come faster than a new client's time to send its first request ends.
    let idle: Vec<TcpStream> = (0..800)
        .map(|_| TcpStream::connect(bus.address()).unwrap())
        .collect();
    let mut new = bus.log_in(&bus.credentials, "producer");
    assert_eq!(new.publish(&snapshot("crowded", 1)).status, 202);
    // So long it would take until the bus closed the first of them for its silence.
    assert!(began.elapsed() < Duration::from_secs(75), "{:?}", began.elapsed());
    drop(idle);
}
