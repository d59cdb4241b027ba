//! REST partners beside the bus: the same outbox, the key in `Idempotency-Key`.

use std::sync::{Arc, Mutex};

use rustix::process::Signal;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpListener;

use super::relay::insert;
use super::{QUICK, Running, bare, outbox, states};
use crate::bus::{Home, wait_for};
use crate::chaos::http;
use crate::chaos::proxy::BACKGROUND;
use crate::verbs::told;

/// Heads and bodies of requests.
type Requests = Arc<Mutex<Vec<(String, Vec<u8>)>>>;

/// A partner that answers with these statuses, one after the other; what it was asked.
fn partner(statuses: &'static [u16]) -> (String, Requests) {
    let listener = BACKGROUND.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
    let url = format!("http://{}/orders", listener.local_addr().unwrap());
    let asked = Requests::default();
    let heard = asked.clone();
    BACKGROUND.spawn(async move {
        for status in statuses {
            let (mut client, _) = listener.accept().await.unwrap();
            let request = http::read(&mut client).await.unwrap().unwrap();
            heard.lock().unwrap().push((request.head(), request.body().to_vec()));
            // With a folded header, as old servers write them.
            let answer = format!(
                "HTTP/1.1 {status} X\r\nserver: old\r\n\tand folded\r\ncontent-length: 0\r\nconnection: close\r\n\r\n"
            );
            client.write_all(answer.as_bytes()).await.unwrap();
        }
    });
    (url, asked)
}

fn home(url: &str) -> Home {
    let home = Home::new();
    let file = format!(
        "[partners.acme]\nurl = '{url}'\nmemory = '24h'\n[partners.acme.headers]\nAuthorization = {{ env = 'ACME_TOKEN', prefix = 'Bearer ' }}\n"
    );
    std::fs::write(home.path("partners.toml"), file).unwrap();
    std::fs::write(home.path("order"), "any bytes, hunter2").unwrap();
    assert_eq!(told(&bare(&home, &["outbox", "migrate"]).output().unwrap()).0, 0);
    home
}

#[test]
fn a_partner_gets_the_key_in_the_header_until_it_says_yes() {
    let (url, asked) = partner(&[503, 201]);
    let home = home(&url);
    let send = |key: &str| {
        let mut command = bare(
            &home,
            &["send", "order", "--target", "acme", "--partners", "partners.toml"],
        );
        command.args(["--key", key, "--group", "orders"]).args(QUICK);
        told(&command.env("ACME_TOKEN", "of-acme").output().unwrap())
    };
    let (code, out, err) = send("send-1042-to-acme");
    assert!(
        code == 0 && out.starts_with("delivered  send-1042-to-acme  order"),
        "{out}{err}"
    );
    let requests = asked.lock().unwrap().clone();
    assert_eq!(requests.len(), 2);
    for (head, body) in &requests {
        let head = head.to_ascii_lowercase();
        assert!(
            head.contains("idempotency-key: \"send-1042-to-acme\"\r\n"),
            "{head}"
        );
        assert!(head.contains("authorization: bearer of-acme\r\n"), "{head}");
        assert_eq!(body, b"any bytes, hunter2");
    }
    let repeated = send("send-1042-to-acme");
    assert_eq!((repeated.0, &repeated.1), (0, &out));
    assert!(repeated.2.contains("not sent again") && !err.contains("not sent again"));
    let entry = outbox(&home, &["show", "send-1042-to-acme", "--target", "acme"]);
    assert_eq!(
        (entry["state"].as_str(), entry["order_group"].as_str()),
        (Some("delivered"), Some("orders"))
    );
    let mut keyless = bare(
        &home,
        &["send", "order", "--target", "acme", "--partners", "partners.toml"],
    );
    let (code, _, err) = told(&keyless.env("ACME_TOKEN", "of-acme").output().unwrap());
    assert!(
        code == 2 && err.contains("a partner's message needs one"),
        "{err}"
    );
    let mut tokenless = bare(
        &home,
        &["send", "order", "--target", "acme", "--partners", "partners.toml"],
    );
    let (code, _, err) = told(&tokenless.args(["--key", "k"]).output().unwrap());
    assert!(code == 2 && err.contains("ACME_TOKEN"), "{err}");
}

#[test]
fn the_commands_that_send_prints_after_a_failure_need_no_bus() {
    let (url, asked) = partner(&[500, 201]);
    let home = home(&url);
    let run = |line: &str| {
        let mut command = bare(&home, &Vec::from_iter(line.split_whitespace()));
        told(&command.env("ACME_TOKEN", "t").output().unwrap())
    };
    let (_, _, advice) = run("send order --target acme --key k1 --max-attempts 1");
    let printed = |verb: &str| {
        let mut commands = advice
            .lines()
            .filter_map(|line| line.trim().strip_prefix("storybus "));
        commands
            .find(|it| it.starts_with(verb))
            .unwrap()
            .split("    ")
            .next()
            .unwrap()
    };
    assert_eq!(run(printed("outbox resend")).0, 0);
    let (code, _, err) = run(&format!("{} --no-listen --until-empty", printed("relay")));
    assert_eq!((code, asked.lock().unwrap().len()), (0, 2), "{err}");
    let (_, _, err) = run("relay --partners partners.toml");
    assert!(err.contains("which bus?") && err.contains("--no-bus"), "{err}");
}

#[test]
fn a_relay_serves_partners_without_a_bus() {
    let (url, asked) = partner(&[500, 422]);
    let home = home(&url);
    let nobody = home.read("partners.toml").replace(&url, "http://127.0.0.1:1/");
    std::fs::write(home.path("nobody.toml"), nobody).unwrap();
    let mut enqueue = bare(
        &home,
        &["send", "order", "--target", "acme", "--partners", "nobody.toml"],
    );
    enqueue
        .args(["--key", "k1", "--max-attempts", "1"])
        .env("ACME_TOKEN", "t");
    let (code, _, err) = told(&enqueue.output().unwrap());
    assert!(code == 4 && err.contains("storybus outbox list"), "{err}");
    let resent = bare(&home, &["outbox", "resend", "k1", "--target", "acme"])
        .output()
        .unwrap();
    assert_eq!(told(&resent).0, 0);
    let mut command = bare(
        &home,
        &["relay", "--no-listen", "--no-bus", "--partners", "partners.toml"],
    );
    command.args(QUICK).env("ACME_TOKEN", "t");
    let mut relay = Running::start(&home, command);
    let entry = wait_for("a parked message", || {
        let entry = outbox(&home, &["show", "k1", "--target", "acme"]);
        (entry["state"] == "parked").then_some(entry)
    });
    let detail = entry["last"]["detail"].as_str().unwrap();
    assert!(detail.contains("key_header"), "what to check: {detail}");
    assert_eq!(relay.stop(), 0);
    assert_eq!(asked.lock().unwrap().len(), 2);
    assert!(!home.read("log").contains("hunter2"), "no payload in the log");
}

#[test]
fn a_partner_that_deduplicates_is_asked_for_its_memory() {
    let home = Home::new();
    assert_eq!(told(&bare(&home, &["outbox", "migrate"]).output().unwrap()).0, 0);
    let relay = [
        "relay",
        "--no-listen",
        "--no-bus",
        "--until-empty",
        "--partners=partners.toml",
    ];
    for (setting, is_refused) in [("", true), ("memory = '24h'", false), ("dedupes = false", false)] {
        let file = format!("[partners.acme]\nurl = 'http://127.0.0.1:1/'\n{setting}");
        std::fs::write(home.path("partners.toml"), file).unwrap();
        for words in [&["partners", "check"][..], &relay] {
            let (code, out, err) = told(&bare(&home, words).output().unwrap());
            let said = out + &err;
            assert_eq!(
                (code != 0, said.contains("dedupes = false")),
                (is_refused, is_refused),
                "{said}"
            );
        }
    }
}

#[test]
fn send_to_a_partner_creates_only_an_outbox_that_was_named() {
    let (url, asked) = partner(&[201, 201]);
    let home = home(&url);
    std::fs::remove_file(home.path("storybus-outbox.db")).unwrap();
    let send = |more: &[&str]| {
        let mut command = bare(&home, &["send", "order", "--target=acme", "--key=k"]);
        told(&command.args(more).env("ACME_TOKEN", "t").output().unwrap())
    };
    let (code, _, err) = send(&[]);
    assert!(code == 2 && err.contains("--outbox"), "{err}");
    assert!(asked.lock().unwrap().is_empty() && !home.path("storybus-outbox.db").exists());
    assert_eq!(send(&["--outbox=named.db"]).0, 0);
    assert_eq!(asked.lock().unwrap().len(), 1);
}

#[test]
fn show_points_to_the_guide_while_a_partner_keeps_answering_409() {
    for (statuses, points) in [
        (&[409, 409, 409], true),
        (&[503, 503, 409], false),
        (&[409, 409, 201], false),
    ] {
        let (url, asked) = partner(statuses);
        let home = home(&url);
        let mut send = bare(
            &home,
            &["send", "order", "--target=acme", "--key=k", "--max-attempts=3"],
        );
        send.args(QUICK).env("ACME_TOKEN", "t").output().unwrap();
        assert_eq!(asked.lock().unwrap().len(), 3);
        let shown = told(
            &bare(&home, &["outbox", "show", "k", "--target=acme"])
                .output()
                .unwrap(),
        )
        .1;
        assert_eq!(shown.contains("#connect-a-real-partner"), points, "{shown}");
    }
}

#[test]
fn messages_that_the_log_calls_waiting_reach_their_partner_once_after_the_correction() {
    let broken = "[partners.acme]\nurl = 'URL'\nmemory = '1h'\nheaders.Authorization.env = 'UNSET'";
    for (entry, logged) in [(broken, "its messages wait"), ("", "does not serve")] {
        let (url, asked) = partner(&[201, 201, 201]);
        let home = Home::new();
        let configure = |entry: &str| {
            let file = format!("[partners.other]\nurl = 'URL'\nmemory = '1h'\n{entry}").replace("URL", &url);
            std::fs::write(home.path("partners.toml"), file).unwrap();
        };
        configure(entry);
        assert_eq!(told(&bare(&home, &["outbox", "migrate"]).output().unwrap()).0, 0);
        for target in ["acme", "other"] {
            insert(&home, target, "k", &target.into());
        }
        let words = ["relay", "--no-listen", "--no-bus", "--partners=partners.toml"];
        let mut relay = Running::start(&home, bare(&home, &words));
        wait_for(logged, || {
            (home.read("log").contains(logged) && states(&home) == ["pending", "delivered"]).then_some(())
        });
        assert_eq!(asked.lock().unwrap().len(), 1);
        configure("[partners.acme]\nurl = 'URL'\nmemory = '1h'");
        relay.signal(Signal::HUP);
        wait_for("the delivery", || {
            (states(&home) == ["delivered"; 2]).then_some(())
        });
        assert_eq!(relay.stop(), 0);
        let bodies = Vec::from_iter(asked.lock().unwrap().drain(..).map(|(_, body)| body));
        assert_eq!(bodies, [&b"\"other\""[..], b"\"acme\""]);
    }
}

#[test]
fn add_warns_of_a_file_with_which_nothing_starts() {
    let home = Home::new();
    let add = |words: &str| {
        let mut command = bare(
            &home,
            &["partners", "add", "--url", "http://127.0.0.1:9/", "--from", "HUB"],
        );
        let (code, _, err) = told(&command.args(words.split(' ')).output().unwrap());
        assert_eq!(code, 0, "{err}");
        err.lines()
            .filter(|line| line.contains("warning"))
            .collect::<String>()
    };
    // The certificate of ACME is there, and that of LATE is not.
    for (to, more) in [("ACME", "--partner-certificate HUB.crt"), ("LATE", "--memory 5d")] {
        let add = |name: &str, words: &str| {
            add(format!(
                "{name} --to {to} {more} --partners {to}{}.toml {words}",
                words.len().min(1)
            )
            .trim())
        };
        assert_eq!(add("acme", ""), "");
        let warnings = add("trial", "");
        for words in [
            "acme",
            "nothing starts",
            "as2.domain",
            "`storybus receive` cannot use",
        ] {
            assert!(warnings.contains(words), "{to}: {warnings}");
        }
        let as4 = |name, action| {
            add(
                name,
                &format!("--protocol as4 --service urn:billing --action {action}"),
            )
        };
        assert_eq!(as4("invoices", "invoice") + &as4("despatch", "despatch"), "");
        let warnings = as4("trial", "invoice");
        assert!(
            warnings.contains("invoices") && warnings.contains("as4.domain"),
            "{to}: {warnings}"
        );
    }
}
