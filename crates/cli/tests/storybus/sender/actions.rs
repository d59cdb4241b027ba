//! What each way to act on a parked message does, for each cause and each kind of target.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::sync::mpsc;

use serde_json::{Value, json};
use sqlx::{AssertSqlSafe, Connection as _, SqliteConnection};
use storybus_outbox_admin::{AdminError, Confirmed, OutboxAdmin, ReleaseScope, Resubmitter};
use storybus_sender::outbox::Action;
use storybus_sender::{Key, Outbox, Target};

use super::resend::change_outbox;
use super::{Running, bare, id, outbox, states};
use crate::bus::{Home, wait_for};
use crate::client::snapshot;
use crate::verbs::told;

const FORGOTTEN: &str = "sender.partner_may_have_forgotten";
const ALL: &[&str] = &["bus", "rest", "edi"];
const PARTNERS: &[&str] = &["rest", "edi"];

/// What a message is after an action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Effect {
    StaysParked,
    GoesAgain,
    Delivered,
    Dropped,
}
use Effect::{Delivered, Dropped, GoesAgain, StaysParked};

/// Which of the columns of [`expected`] holds for a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Risk {
    /// It has not arrived, or the target recognises a repetition.
    Harmless,
    /// The target may process it a second time.
    MayRepeat,
    /// A stored acknowledgment proves that it has arrived.
    Acknowledged,
}
use Risk::{Acknowledged, Harmless, MayRepeat};

/// A parked row: its targets, its rule, its detail, for how many hours it has been in doubt, and its risk.
type Parked = (
    &'static [&'static str],
    Option<&'static str>,
    &'static str,
    Option<i64>,
    Risk,
);

#[rustfmt::skip]
const CAUSES: &[Parked] = &[
    (ALL,      None,                           "no connection",               None,         Harmless),
    (ALL,      None,                           "no answer",                   Some(1),      Harmless),
    (ALL,      None,                           "no answer",                   Some(8 * 24), MayRepeat),
    (ALL,      Some("http.503"),               "",                            Some(1),      Harmless),
    (ALL,      Some("http.415"),               "",                            None,         Harmless),
    (ALL,      Some("sender.relays_ended"),    "",                            Some(1),      Harmless),
    (ALL,      Some("sender.payload_damaged"), "",                            None,         Harmless),
    (ALL,      Some(FORGOTTEN),                "longer ago",                  Some(8 * 24), MayRepeat),
    (PARTNERS, Some(FORGOTTEN),                "sender.no_answer: ask",        Some(1),     MayRepeat),
    (PARTNERS, Some(FORGOTTEN),                "sender.interrupted: ask",      Some(1),     MayRepeat),
    (PARTNERS, Some(FORGOTTEN),                "sender.database_changed: ask", Some(1),     MayRepeat),
    (&["edi"], Some(FORGOTTEN),                "sender.no_receipt: ask",       Some(1),     MayRepeat),
    (&["edi"], Some("as2.error_mdn"),          "",                            Some(1),      MayRepeat),
    (&["edi"], Some("as2.error_mdn"),          "",                            None,         MayRepeat),
    (&["edi"], Some("as2.mic_mismatch"),       "",                            Some(1),      MayRepeat),
    (&["edi"], Some("as2.id_taken"),           "",                            Some(1),      MayRepeat),
    (&["edi"], Some("as2.mdn_unverified"),     "",                            Some(1),      MayRepeat),
    (&["edi"], Some("as4.error_signal"),       "",                            Some(1),      MayRepeat),
    (&["edi"], Some("as4.digest_mismatch"),    "",                            Some(1),      MayRepeat),
    (&["edi"], Some("as4.id_taken"),           "",                            Some(1),      MayRepeat),
    (&["edi"], Some("as4.receipt_unverified"), "",                            Some(1),      MayRepeat),
    (&["edi"], Some("as2.receipt_overdue"),    "",                            Some(1),      Harmless),
    (&["edi"], Some("as2.sender_rejected"),    "",                            None,         Harmless),
    (&["edi"], Some("edi.reference_reused"),   "",                            None,         Harmless),
    (&["edi"], Some("edi.wrong_recipient"),    "",                            None,         Harmless),
    (&["edi"], Some("as2.receipt_overdue"),    "",                            Some(1),      Acknowledged),
    (&["edi"], Some("as2.error_mdn"),          "",                            Some(1),      Acknowledged),
];

#[rustfmt::skip]
fn expected(action: &str, target: &str, risk: Risk) -> Effect {
    let effects = match (action, target) {
        //                                     harmless     may repeat   acknowledged
        ("resend" | "send", _) | ("spool", "bus") => [GoesAgain,   StaysParked, Delivered],
        // A file in a partner's folder comes without an operator, and a copied invoice looks the same.
        ("spool", _)                          => [StaysParked, StaysParked, Delivered],
        ("resend --yes", _)                   => [GoesAgain,   GoesAgain,   Delivered],
        ("confirm --yes", _)                  => [Delivered,   Delivered,   Delivered],
        ("drop --yes", _)                     => [Dropped,     Dropped,     Delivered],
        ("release" | "release --yes", _)      => [StaysParked, StaysParked, Delivered],
        ("confirm" | "drop", _)               => [StaysParked, StaysParked, StaysParked],
        _ => unreachable!("{action}"),
    };
    effects[risk as usize]
}

/// An outbox with a parked message for each cause of one target. No target can be reached.
struct Fixture {
    home: Home,
    target: &'static str,
    url: String,
    /// Each message's key, which also names its file.
    messages: Vec<(String, Parked)>,
}

fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Runtime::new().unwrap().block_on(work)
}

impl Fixture {
    fn new(target: &'static str, partners: &Home) -> Self {
        let home = Home::new();
        for file in std::fs::read_dir(partners.folder.path()).unwrap() {
            let file = file.unwrap();
            std::fs::copy(file.path(), home.folder.path().join(file.file_name())).unwrap();
        }
        let url = partners.read("url");
        let mut fixture = Self {
            home,
            target,
            url,
            messages: Vec::new(),
        };
        fixture.run(&["outbox", "migrate", "--edi"]);
        for cause in CAUSES.iter().filter(|cause| cause.0.contains(&target)) {
            fixture.park(*cause);
        }
        fixture
    }

    async fn connect(&self) -> SqliteConnection {
        let address = format!("sqlite:{}", self.home.path("storybus-outbox.db").display());
        SqliteConnection::connect(&address).await.unwrap()
    }

    fn park(&mut self, cause: Parked) {
        let (_, rule, detail, hours, risk) = cause;
        let number = self.messages.len() + 1;
        let (key, payload) = match self.target {
            "bus" => {
                let envelope = snapshot(&format!("story-{number}"), 1);
                (id(&envelope), envelope.to_string())
            }
            _ => (
                number.to_string(),
                format!(
                    "UNB+UNOC:3+HUB+ACME+261005:0930+{number}'UNH+1+INVOIC:D:96A:UN'BGM+380+INV-{number}+9'UNT+3+1'UNZ+1+{number}'"
                ),
            ),
        };
        std::fs::write(self.home.path(&key), &payload).unwrap();
        let insert = "INSERT INTO sender_log (target, key, payload, state, turn, attempts, finished_at, last_rule, last_detail, unsure_since)
            VALUES ($1, $2, CAST($3 AS BLOB), 'parked', 'first', 1, 1, $4, $5, (unixepoch() - 3600 * $6) * 1000)";
        let acknowledge = "INSERT INTO edi_evidence VALUES (last_insert_rowid(), 0, 'CONTRL', 'x 0', 1, 'accepted', 'accepted', x'')";
        block_on(async {
            let mut conn = self.connect().await;
            let query = sqlx::query(insert).bind(self.target).bind(&key).bind(payload);
            query
                .bind(rule)
                .bind(detail)
                .bind(hours)
                .execute(&mut conn)
                .await
                .unwrap();
            if risk == Acknowledged {
                sqlx::query(acknowledge).execute(&mut conn).await.unwrap();
            }
            conn.close().await.unwrap();
        });
        self.messages.push((key, cause));
    }

    fn keys(&self) -> Vec<&str> {
        Vec::from_iter(self.messages.iter().map(|(key, _)| key.as_str()))
    }

    fn command(&self, words: &[&str]) -> std::process::Command {
        let mut command = bare(&self.home, words);
        command.envs([
            ("STORYBUS_URL", self.url.as_str()),
            ("STORYBUS_CLIENT_ID", "p1"),
            ("STORYBUS_CLIENT_SECRET", "secret"),
        ]);
        command
    }

    fn run(&self, words: &[&str]) -> String {
        let (_, out, err) = told(&self.command(words).output().unwrap());
        out + &err
    }

    /// Applies the action to all messages through the command line. Returns what that has printed.
    fn act(&self, action: &str) -> String {
        let (words, target) = (Vec::from_iter(action.split(' ')), ["--target", self.target]);
        let send = [&["send", "--max-attempts", "1"][..], &target].concat();
        let each = |words: &dyn Fn(&str) -> String| String::from_iter(self.keys().into_iter().map(words));
        match (words[0], self.target) {
            ("spool", _) => self.spool(),
            ("send", "rest") => each(&|key| self.run(&[&send[..], &["--key", key, key]].concat())),
            ("send", _) => self.run(&[send, self.keys()].concat()),
            ("release", _) => each(&|key| self.run(&[&["outbox"][..], &words, &target, &[key]].concat())),
            _ => self.run(&[&["outbox"][..], &words, &target, &self.keys()].concat()),
        }
    }

    /// Applies the action to all messages as a Rust program does.
    async fn act_in_rust(&self, action: &str) {
        let outbox = Outbox::open(&self.home.path("storybus-outbox.db").to_string_lossy()).unwrap();
        let (admin, target) = (
            OutboxAdmin::new(outbox.clone()),
            &Target::new(self.target).unwrap(),
        );
        for (key, (.., risk)) in &self.messages {
            let key = &Key::new(key).unwrap();
            let status = admin
                .status(&outbox.show(target, key).await.unwrap())
                .await
                .unwrap();
            let resend = status.actions.iter().find(|it| it.action == Action::Resend);
            let announced = [Some(false), Some(true), None][*risk as usize];
            assert_eq!(
                resend.map(|it| it.needs_confirmation),
                announced,
                "{key}: {status:?}"
            );
            let result = match action {
                "resend" => admin.resend(target, key, None).await,
                "resend --yes" => admin.resend(target, key, Some(Confirmed)).await,
                "confirm --yes" => admin.confirm(target, key, None).await,
                "drop --yes" => admin.drop(target, key).await,
                "release --yes" => admin.release(target, key, ReleaseScope::Rejected).await.map(drop),
                "send" => admin.resubmitted(target, key, Resubmitter::Command).await,
                "spool" => admin.resubmitted(target, key, Resubmitter::Spool).await,
                _ => unreachable!("{action}"),
            };
            assert!(
                matches!(
                    result,
                    Ok(()) | Err(AdminError::Refused(_) | AdminError::NotReleased(_))
                ),
                "{result:?}"
            );
        }
        outbox.close().await;
    }

    fn spool(&self) -> String {
        let (flags, folder): (&[&str], _) = match self.target {
            "bus" => (&["--spool", "out"], self.home.path("out")),
            _ => (
                &[
                    "--no-bus",
                    "--partners",
                    "partners.toml",
                    "--partner-spool",
                    "out",
                ],
                self.home.path("out/edi"),
            ),
        };
        std::fs::create_dir_all(&folder).unwrap();
        for key in self.keys() {
            std::fs::copy(self.home.path(key), folder.join(key)).unwrap();
        }
        let mut relay = Running::start(
            &self.home,
            self.command(&[&["relay", "--no-listen"], flags].concat()),
        );
        let is_left = |key: &&str| folder.join(key).exists() || folder.join("taking").join(key).exists();
        wait_for("empty folder", || {
            (!self.keys().iter().any(is_left)).then_some(())
        });
        assert_eq!(relay.stop(), 0);
        self.home.read("log")
    }

    fn assert_effects(&self, action: &str, said: &str) {
        // Each parking and each resend changes `finished_at`.
        let select = "SELECT state, finished_at IS 1 FROM sender_log ORDER BY id";
        let rows: Vec<(String, bool)> = block_on(async {
            let query = sqlx::query_as(AssertSqlSafe(select));
            query.fetch_all(&mut self.connect().await).await.unwrap()
        });
        assert_eq!(rows.len(), self.messages.len(), "{said}");
        for ((state, is_unchanged), (key, cause)) in rows.into_iter().zip(&self.messages) {
            let effect = match state.as_str() {
                "delivered" => Delivered,
                "refused" => Dropped,
                _ if is_unchanged => StaysParked,
                _ => GoesAgain,
            };
            let expected = expected(action, self.target, cause.4);
            assert_eq!(
                effect, expected,
                "{action} of {key} for {}, {cause:?}: {said}",
                self.target
            );
        }
    }
}

/// A folder with the file of both partners, their certificates, and the address at which nothing listens.
fn partners() -> Home {
    let home = Home::new();
    let url = format!(
        "http://{}/",
        TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap()
    );
    let add = [
        "partners", "add", "edi", "--from", "HUB", "--to", "HUB", "--memory", "7d", "--url", &url,
    ];
    assert!(bare(&home, &add).output().unwrap().status.success());
    let rest = format!("\n[partners.rest]\nurl = \"{url}\"\nmemory = \"7d\"\n");
    std::fs::write(home.path("partners.toml"), home.read("partners.toml") + &rest).unwrap();
    std::fs::write(home.path("url"), url).unwrap();
    home
}

fn actions(target: &str) -> Vec<&'static str> {
    let mut actions = vec![
        "resend",
        "resend --yes",
        "confirm",
        "confirm --yes",
        "drop",
        "drop --yes",
        "send",
    ];
    actions.extend((target != "rest").then_some("spool"));
    actions.extend(
        ["release", "release --yes"]
            .into_iter()
            .filter(|_| target == "edi"),
    );
    actions
}

#[test]
fn through_the_command_line() {
    let partners = partners();
    for target in ALL {
        for action in actions(target) {
            let fixture = Fixture::new(target, &partners);
            fixture.assert_effects(action, &fixture.act(action));
        }
    }
}

#[test]
fn through_the_library() {
    let partners = partners();
    for target in ALL {
        // The call itself is a program's confirmation of these.
        for action in actions(target)
            .into_iter()
            .filter(|it| !["confirm", "drop", "release"].contains(it))
        {
            let fixture = Fixture::new(target, &partners);
            block_on(fixture.act_in_rust(action));
            fixture.assert_effects(action, "");
        }
    }
}

#[test]
fn show_and_a_spools_answer_print_the_same_status() {
    let fixture = Fixture::new("bus", &partners());
    fixture.spool();
    for (key, _) in fixture.messages.iter().filter(|(_, cause)| cause.4 == MayRepeat) {
        let shown = outbox(&fixture.home, &["show", key]);
        let answer = fixture.home.read(&format!("out/sending/{key}/{key}.answer.json"));
        let answer: Value = serde_json::from_str(&answer).unwrap();
        assert_eq!(
            shown["actions"][1],
            json!({"action": "resend", "needs_confirmation": true})
        );
        for member in ["cause", "arrival", "actions"] {
            assert_eq!(answer[member], shown[member], "{member}");
        }
    }
}

#[test]
fn a_resend_after_a_restore_names_the_messages_behind_and_the_command_that_frees_them() {
    let mut fixture = Fixture::new("rest", &partners());
    let file = fixture.home.read("partners.toml");
    let (url, received) = accepting_partner();
    let file = file
        .replace(&fixture.url, &url)
        .replace("memory = \"7d\"", "")
        .replace("dedupes = true", "dedupes = false");
    std::fs::write(fixture.home.path("partners.toml"), file + "dedupes = false\n").unwrap();
    fixture.url = url;
    let rows = "DELETE FROM sender_log; INSERT INTO sender_log (target, key, order_group, payload)
        VALUES ('rest', 'a1', 'a', 'x'), ('rest', 'a2', 'a', 'x'), ('rest', 'a3', 'a', 'x'), ('rest', 'b1', 'b', 'x')";
    change_outbox(&fixture.home, rows);
    fixture.run(&["outbox", "restored", "--yes"]);
    // The application is back, and this message has had no attempt.
    change_outbox(
        &fixture.home,
        "INSERT INTO sender_log (target, key, order_group, payload) VALUES ('rest', 'a4', 'a', 'x')",
    );
    let relay = [
        "relay",
        "--no-bus",
        "--partners",
        "partners.toml",
        "--no-listen",
        "--until-empty",
    ];
    fixture.run(&relay);
    assert_eq!(
        states(&fixture.home),
        ["parked", "pending", "pending", "parked", "pending"]
    );

    let said = fixture.run(&[
        "outbox",
        "resend",
        "--cause",
        "sender.database_changed",
        "--target",
        "rest",
        "--yes",
    ]);
    assert!(
        said.contains("2 pending messages are in doubt") && said.contains("a2, a3\n"),
        "{said}"
    );
    let advice = said
        .lines()
        .find_map(|line| line.split_once("none of them: storybus "));
    let advice = Vec::from_iter(advice.unwrap().1.split(' '));
    let unconfirmed = Vec::from_iter(advice.iter().copied().filter(|word| *word != "--yes"));
    assert!(fixture.run(&unconfirmed).contains("confirm with --yes"));
    // A relay that runs has parked the next one by the time that the operator follows the advice.
    fixture.run(&relay);
    let said = fixture.run(&advice);
    assert!(!said.contains("in doubt"), "{said}");
    fixture.run(&relay);
    assert_eq!(states(&fixture.home), ["delivered"; 5]);
    let of_group = Vec::from_iter(received.try_iter().filter(|key| key != "b1"));
    assert_eq!(of_group, ["a1", "a2", "a3", "a4"]);
}

/// The address of a REST partner that takes five messages of one byte, and the keys that it gets.
fn accepting_partner() -> (String, mpsc::Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let (keys, received) = mpsc::channel();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten().take(5) {
            let mut request = BufReader::new(&stream);
            for line in request
                .by_ref()
                .lines()
                .map(Result::unwrap)
                .take_while(|line| !line.is_empty())
            {
                if let Some(key) = line.to_lowercase().strip_prefix("idempotency-key: ") {
                    keys.send(key.trim_matches('"').to_owned()).unwrap();
                }
            }
            request.read_exact(&mut [0]).unwrap();
            let answer = b"HTTP/1.1 201 Created\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";
            stream.write_all(answer).unwrap();
        }
    });
    (url, received)
}
