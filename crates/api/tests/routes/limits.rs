//! The times and sizes of docs/limits.md, just inside and just outside. The numbers are written out here,
//! so that a changed constant fails a test.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use serde_json::{Value, json};
use storybus_core::domain::networks::Networks;
use storybus_core::{LogInLimits, Settings};

use crate::push::CERTIFICATE;
use crate::world::{Answer, World, ask, note, snapshot_of};

/// The request with `limit` succeeds, and that with one more is refused.
#[track_caller]
fn holds(limit: usize, request: impl Fn(usize) -> Answer) {
    let (inside, outside) = (request(limit), request(limit + 1));
    assert!(matches!(inside.status, 200..=202), "{}", inside.json);
    assert!(matches!(outside.status, 400 | 413), "{}", outside.json);
}

fn list(length: usize, entry: impl Fn(usize) -> Value) -> Value {
    (0..length).map(entry).collect()
}

fn names(length: usize) -> Value {
    list(length, |n| json!(format!("desk.n{n}")))
}

fn ids(length: usize) -> Value {
    list(length, |n| note(n as u64)["message_id"].take())
}

/// Arrays inside each other.
fn nested(levels: usize) -> Value {
    (0..levels).fold(json!(1), |inner, _| json!([inner]))
}

#[test]
fn an_id_is_remembered_for_seven_days() {
    let world = World::new();
    let room = world.room();
    let messages = [note(1), snapshot_of(1, 1)];
    for message in &messages {
        world.accept(&room, message);
    }
    world.clock.advance(Duration::from_hours(7 * 24));
    let producer = world.logged_in(&room.producer.id, &room.producer.secret);
    for mut message in messages {
        let retry = world.publish_as(&room, &producer, &message);
        assert_eq!(retry.is_ok().json["duplicate"], true);
        message["timestamp"] = json!("2026-09-18T16:41:00Z");
        let reused = world.publish_as(&room, &producer, &message);
        reused.is_refused(409, "message_id.reused");
    }
}

#[test]
fn the_sizes_of_a_message() {
    let world = World::new();
    let room = world.room();
    let publish = |message: &Value| world.publish_as(&room, &room.producer, message);
    holds(128, |levels| {
        let mut message = note(levels as u64);
        // The envelope and the payload are two levels.
        message["payload"]["n"] = nested(levels - 2);
        publish(&message)
    });
    holds(262_144, |bytes| {
        let mut message = note(bytes as u64);
        message["topic"] = json!(format!("som.{}", "t".repeat(30_000)));
        message["payload"]["n"] = json!("");
        let text = |name: &str| message[name].as_str().expect("a text");
        let attributes = ["message_type", "topic", "correlation_id", "som_version"]
            .map(|name| (name, text(name)))
            .into_iter()
            .chain([("system_id", "desk-1"), ("producer_id", &room.producer.id)]);
        let weight: usize = attributes
            .map(|(name, value)| name.len() + "String".len() + value.len())
            .sum();
        let padding = bytes - weight - message.to_string().len();
        message["payload"]["n"] = json!("x".repeat(padding));
        publish(&message)
    });
}

#[test]
fn the_sizes_of_a_consumers_calls() {
    let world = World::new();
    let room = world.room();
    let send = |method, call: &str| ask(method, room.pull(call)).of(&room.consumer);
    let receive = |query: String| world.send(send("GET", &format!("messages?{query}")));
    let settle = |call, body: Value| world.send(send("POST", call).json(&body));
    holds(10, |n| receive(format!("max={n}")));
    holds(20, |n| receive(format!("wait={n}")));
    holds(43_200, |n| receive(format!("visibility={n}")));
    holds(128, |n| receive(format!("attempt={}", "a".repeat(n))));
    holds(10, |n| settle("ack", json!({"receipt_handles": names(n)})));
    holds(43_200, |n| {
        settle("nack", json!({"receipt_handles": ["h"], "delay_seconds": n}))
    });
}

#[test]
fn the_sizes_of_settings() {
    let world = World::new();
    let room = world.room();
    let change = |path: String, members| world.operate("PATCH", &path, Some(members));
    let workspace = |members| change(format!("/v1/admin/tenants/{}", room.tenant), members);
    let producer = |members| {
        change(
            room.of_tenant(&format!("producers/{}", room.producer.id)),
            members,
        )
    };
    let consumer = |members| {
        change(
            room.of_tenant(&format!("consumers/{}", room.consumer.id)),
            members,
        )
    };
    holds(3_650, |n| workspace(json!({"snapshot_days": n})));
    holds(50, |n| producer(json!({"system_ids": names(n)})));
    holds(150, |n| producer(json!({"message_types": names(n)})));
    holds(1_000_000, |n| {
        producer(json!({"rate": {"per_second": n, "burst": n}}))
    });
    holds(75, |n| {
        consumer(json!({"message_types": names(n), "sources": names(2)}))
    });
    holds(1_000, |n| consumer(json!({"max_receives": n})));
    holds(43_200, |n| consumer(json!({"visibility_seconds": n})));

    let skill = |n: usize, value: Value| json!({"skill_id": "s", "instance_label": n.to_string(), "values": {"v": value}});
    let register = |skills: Value| consumer(json!({"registrations": skills}));
    holds(100, |n| register(list(n, |n| skill(n, json!(1)))));
    // `values` itself is a level.
    holds(16, |n| register(json!([skill(0, nested(n - 1))])));
    let empty = register(json!([skill(0, json!(""))])).json["registrations"].to_string();
    holds(32 * 1024, |n| {
        register(json!([skill(0, json!("x".repeat(n - empty.len())))]))
    });

    holds(2_000, |n| {
        consumer(json!({"push_url": format!("{:x<n$}", "https://cms.example/")}))
    });
    holds(10, |n| {
        consumer(json!({"push_headers": list(n, |n| json!(format!("X-Desk-{n}: a")))}))
    });
    holds(16 * 1024, |n| {
        consumer(json!({"push_trust": format!("{CERTIFICATE:\n<n$}")}))
    });
    holds(4_096, |n| {
        consumer(json!({"push_headers": [format!("X-Desk: {}", "a".repeat(n))]}))
    });
}

#[test]
fn the_sizes_of_what_a_job_selects() {
    let world = World::new();
    let room = world.room();
    let from = world.time();
    world.note(&room, 1);
    world.clock.advance(Duration::from_secs(1));
    let start = |call, members| world.operate("POST", &room.operated(call), Some(members));
    let replay = |member: &str, value: Value| {
        start(
            "replays",
            json!({"from": from, "to": world.time(), member: value}),
        )
    };
    holds(100, |n| replay("message_types", names(n)));
    holds(100, |n| replay("story_ids", names(n)));
    holds(100, |n| replay("correlation_ids", ids(n)));
    holds(100, |n| replay("message_ids", ids(n)));
    holds(1_024, |n| replay("story_ids", json!(["s".repeat(n)])));
    holds(1_000, |n| start("redrives", json!({"message_ids": ids(n)})));
}

#[test]
fn a_page_has_a_hundred_entries_by_default() {
    let world = World::new();
    (0..101).for_each(|_| drop(world.tenant()));
    let page = world.operate("GET", "/v1/admin/tenants", None);
    assert_eq!(page.json["tenants"].as_array().map(Vec::len), Some(100));
}

#[test]
fn fifty_failed_log_ins_shut_out_only_clients_that_are_new_at_that_address() {
    let world = World::new();
    let producer = world.room().producer;
    let log_in = |id: &str, secret: &str| {
        let request = ask("POST", "/v1/oauth/token").basic(id, secret);
        world.send(request.form("grant_type=client_credentials")).status
    };
    assert_eq!(log_in(&producer.id, "wrong"), 401);
    for n in 1..50 {
        assert_eq!(log_in(&format!("p{n}"), "wrong"), 401);
    }
    assert_eq!(log_in("p50", "wrong"), 429);
    assert_eq!(log_in(&producer.id, &producer.secret), 200);
}

#[test]
fn the_rates_of_failed_log_ins() {
    let numbers =
        |limits: LogInLimits| [limits.client, limits.address].map(|rate| (rate.burst, rate.per_second));
    assert_eq!(numbers(Settings::default().log_ins), [(10, 1), (50, 2)]);
    assert_eq!(numbers(LogInLimits::FUNCTIONS), [(100, 1), (500, 2)]);
}

/// Only the rule is asked. Nothing connects to these addresses.
#[test]
fn a_network_that_is_not_public_is_closed_from_its_first_address_to_its_last() {
    let is_open = |address: IpAddr| Networks::default().permit(address, true);
    for (first, last) in [
        ("10.0.0.0", "10.255.255.255"),
        ("100.64.0.0", "100.127.255.255"),
        ("127.0.0.0", "127.255.255.255"),
        ("169.254.0.0", "169.254.255.255"),
        ("172.16.0.0", "172.31.255.255"),
        ("192.0.0.0", "192.0.0.255"),
        ("192.0.2.0", "192.0.2.255"),
        ("192.88.99.0", "192.88.99.255"),
        ("192.168.0.0", "192.168.255.255"),
        ("198.18.0.0", "198.19.255.255"),
        ("198.51.100.0", "198.51.100.255"),
        ("203.0.113.0", "203.0.113.255"),
    ] {
        let bits = |text: &str| text.parse::<Ipv4Addr>().expect("an address").to_bits();
        let edges = [bits(first) - 1, bits(first), bits(last), bits(last) + 1];
        let open = edges.map(|edge| is_open(Ipv4Addr::from_bits(edge).into()));
        assert_eq!(open, [true, false, false, true], "{first}");
    }
    for (first, next) in [
        ("2001::", "2001:200::"),
        ("2001:db8::", "2001:db9::"),
        ("2002::", "2003::"),
        ("3fff::", "3fff:1000::"),
    ] {
        let bits = |text: &str| text.parse::<Ipv6Addr>().expect("an address").to_bits();
        let edges = [bits(first) - 1, bits(first), bits(next) - 1, bits(next)];
        let open = edges.map(|edge| is_open(Ipv6Addr::from_bits(edge).into()));
        assert_eq!(open, [true, false, false, true], "{first}");
    }
}
