//! `storybus publish` and `storybus send` with many messages of one line each.

use serde_json::Value;

use super::{consumed, id, outbox, send};
use crate::bus::Home;
use crate::chaos::proxy::{Fate, Proxy};
use crate::client::snapshot;
use crate::verbs::{command, told, with_bus};

/// Snapshots 1 to `each` of so many stories, in turns.
fn day(stories: u32, each: u32) -> Vec<Value> {
    let of_stories = |n| (0..stories).map(move |story| snapshot(&format!("story-{story}"), n));
    (1..=each).flat_map(of_stories).collect()
}

/// Saves them as Notepad does.
fn write_lines(home: &Home, envelopes: &[Value]) {
    let lines: String = envelopes
        .iter()
        .map(|envelope| format!("{envelope}\r\n"))
        .collect();
    std::fs::write(home.path("day.ndjson"), format!("\u{feff}{lines}")).unwrap();
}

fn publish(home: &Home, proxy: &Proxy, words: &[&str]) -> (i32, String, String) {
    let mut publish = command(home, "publish");
    told(
        &publish
            .args(["--url", &proxy.url, "day.ndjson"])
            .args(words)
            .output()
            .unwrap(),
    )
}

fn lines_of_requests(proxy: &Proxy) -> Vec<usize> {
    proxy
        .bodies()
        .iter()
        .map(|body| body.split(|byte| *byte == b'\n').count())
        .collect()
}

#[track_caller]
fn assert_once_and_in_order(consumed: &[String], sent: &[Value]) {
    assert_eq!(consumed.len(), sent.len());
    for story in sent.iter().map(|envelope| &envelope["correlation_id"]) {
        let ids: Vec<_> = sent
            .iter()
            .filter(|e| e["correlation_id"] == *story)
            .map(id)
            .collect();
        assert!(consumed.iter().filter(|id| ids.contains(id)).eq(&ids));
    }
}

#[test]
fn a_lost_answer_doubles_nothing() {
    let (home, bus) = with_bus(&["--demo"]);
    let proxy = Proxy::scripted(bus.address(), &[Fate::AnswerDropped, Fate::Busy], Fate::Passed);
    // A batch of them is larger than the largest message.
    let mut envelopes = day(5, 30);
    for envelope in &mut envelopes {
        envelope["payload"]["extensions"] = serde_json::json!({"com.example.notes": "x".repeat(5000)});
    }
    write_lines(&home, &envelopes);
    let (code, out, err) = publish(&home, &proxy, &[]);
    let count = |word: &str| out.lines().filter(|line| line.starts_with(word)).count();
    assert_eq!(
        (code, count("duplicate"), count("accepted")),
        (0, 100, 50),
        "{out}{err}"
    );
    assert_eq!(lines_of_requests(&proxy), [100, 100, 100, 50]);
    assert_once_and_in_order(&consumed(&home, &bus), &envelopes);
}

#[test]
fn a_story_goes_on_after_a_refused_line() {
    let (home, bus) = with_bus(&["--demo"]);
    let proxy = Proxy::scripted(bus.address(), &[], Fate::Passed);
    let mut envelopes = day(2, 3);
    envelopes[2]["timestamp"] = "yesterday".into();
    write_lines(&home, &envelopes);
    let (code, out, err) = publish(&home, &proxy, &[]);
    assert!(
        code == 3 && out.contains("refused    day.ndjson:3: 400"),
        "{out}{err}"
    );
    assert_eq!(lines_of_requests(&proxy), [6, 1]);
    envelopes.remove(2);
    assert_once_and_in_order(&consumed(&home, &bus), &envelopes);
}

#[test]
fn a_damaged_line_is_refused_alone_wherever_it_is() {
    let (home, bus) = with_bus(&["--demo"]);
    let proxy = Proxy::scripted(bus.address(), &[], Fate::Passed);
    for place in 0..3 {
        let mut lines: Vec<_> = day(3, 1).iter().map(Value::to_string).collect();
        lines[place].truncate(100);
        std::fs::write(home.path("day.ndjson"), lines.join("\n")).unwrap();
        let (code, out, err) = publish(&home, &proxy, &["--dry-run"]);
        let refusal = format!("refused    day.ndjson:{}: 400", place + 1);
        let valid = out.lines().filter(|line| line.starts_with("valid")).count();
        assert!(code == 3 && valid == 2 && out.contains(&refusal), "{out}{err}");
    }
}

#[test]
fn nothing_follows_a_batch_without_an_answer() {
    let (home, bus) = with_bus(&["--demo"]);
    let proxy = Proxy::scripted(bus.address(), &[], Fate::RequestDropped);
    write_lines(&home, &day(3, 40));
    let (code, out, _) = publish(&home, &proxy, &["--patience", "1"]);
    assert_eq!((code, out.lines().count()), (4, 100), "{out}");
    assert!(
        out.ends_with("publish the same file again later; 20 more not sent\n"),
        "{out}"
    );
    assert!(lines_of_requests(&proxy).iter().all(|lines| *lines == 100));
}

#[test]
fn behind_a_proxy_that_blocks_batches_each_message_goes_alone() {
    let (home, bus) = with_bus(&["--demo"]);
    let proxy = Proxy::scripted(bus.address(), &[Fate::TooLarge], Fate::Passed);
    let envelopes = day(2, 2);
    write_lines(&home, &envelopes);
    let (code, out, err) = publish(&home, &proxy, &[]);
    assert_eq!(
        (code, lines_of_requests(&proxy)),
        (0, vec![4, 1, 1, 1, 1]),
        "{out}{err}"
    );
    assert_once_and_in_order(&consumed(&home, &bus), &envelopes);
}

#[test]
fn the_sender_joins_stories_whatever_happens_to_a_batch() {
    for fate in [
        Fate::Passed,
        Fate::AnswerDropped,
        Fate::AnswerReplaced,
        Fate::RequestDropped,
        Fate::Busy,
        Fate::TooLarge,
    ] {
        let (home, bus) = with_bus(&["--demo"]);
        let proxy = Proxy::scripted(bus.address(), &[], Fate::Passed);
        proxy.first_batch(fate);
        let envelopes = day(20, 4);
        let files: Vec<_> = (0..envelopes.len()).map(|n| format!("{n}.json")).collect();
        for (file, envelope) in files.iter().zip(&envelopes) {
            std::fs::write(home.path(file), envelope.to_string()).unwrap();
        }
        let files = files.iter().map(String::as_str);
        let (code, out, err) = send(
            &home,
            &["--url", &proxy.url].into_iter().chain(files).collect::<Vec<_>>(),
        );
        assert_eq!(code, 0, "{fate:?}: {out}{err}");
        assert!(
            lines_of_requests(&proxy).iter().any(|lines| *lines > 1),
            "{fate:?}"
        );
        assert_once_and_in_order(&consumed(&home, &bus), &envelopes);
    }
}

#[test]
fn publish_calls_no_message_unsent_that_a_batch_may_have_published() {
    for (fates, published, unknown) in [
        (&[Fate::AnswerReplaced][..], 4, 4),
        (&[Fate::AnswerReplaced, Fate::TooLarge], 4, 4),
        (&[Fate::AnswerDropped, Fate::TooLarge], 4, 4),
        (&[Fate::TooLarge], 0, 1),
    ] {
        let (home, bus) = with_bus(&["--demo"]);
        let proxy = Proxy::scripted(bus.address(), fates, Fate::Throttled);
        write_lines(&home, &day(4, 1));
        let (code, out, _) = publish(&home, &proxy, &["--patience", "1"]);
        assert_eq!(
            (code, out.matches("the result is unknown").count()),
            (4, unknown),
            "{out}"
        );
        assert_eq!(consumed(&home, &bus).len(), published);
    }
}

#[test]
fn the_outbox_doubts_a_batch_only_if_the_bus_may_have_it() {
    for (fate, arrival) in [
        (Fate::AnswerReplaced, "may_have_arrived"),
        (Fate::TooLarge, "rejected"),
    ] {
        let (home, bus) = with_bus(&["--demo"]);
        let proxy = Proxy::scripted(bus.address(), &[Fate::TooLarge; 100], Fate::Passed);
        proxy.first_batch(fate);
        let envelopes = day(20, 4);
        let files: Vec<_> = (0..envelopes.len()).map(|n| format!("{n}.json")).collect();
        let mut words = vec!["--url", &proxy.url];
        for (file, envelope) in files.iter().zip(&envelopes) {
            std::fs::write(home.path(file), envelope.to_string()).unwrap();
            words.push(file);
        }
        send(&home, &words);
        let batch = proxy
            .bodies()
            .into_iter()
            .find(|body| body.contains(&b'\n'))
            .unwrap();
        let published = consumed(&home, &bus);
        for line in batch.split(|byte| *byte == b'\n') {
            let key = id(&serde_json::from_slice(line).unwrap());
            assert_eq!(published.contains(&key), fate == Fate::AnswerReplaced);
            assert_eq!(outbox(&home, &["show", &key])["arrival"], arrival);
        }
    }
}

#[test]
fn indented_files_keep_their_bytes_and_the_order_of_each_story() {
    let (home, bus) = with_bus(&["--demo"]);
    // The retry of the second request must hold up its own story, and no other.
    let proxy = Proxy::scripted(bus.address(), &[Fate::Passed, Fate::Busy], Fate::Held);
    let (envelopes, mut publish) = (day(12, 4), command(&home, "publish"));
    let texts = Vec::from_iter(envelopes.iter().map(|envelope| format!("{envelope:#}")));
    for (number, text) in texts.iter().enumerate() {
        let name = format!("{number}.json");
        std::fs::write(home.path(&name), text).unwrap();
        publish.arg(name);
    }
    publish.args(["--url", &proxy.url]);
    let running = std::thread::spawn(move || told(&publish.output().unwrap()));
    crate::bus::wait_for("request of another story during the retry", || {
        let bodies = proxy.bodies();
        bodies.iter().skip(2).any(|body| *body != bodies[1]).then_some(())
    });
    proxy.let_go();
    let (code, out, err) = running.join().unwrap();
    assert_eq!(code, 0, "{out}{err}");
    let printed = out.lines().map(|line| line.split_whitespace().nth(1).unwrap());
    assert!(printed.eq(envelopes.iter().map(id)), "{out}");
    let bodies = proxy.bodies();
    assert!(
        bodies
            .iter()
            .all(|body| texts.iter().any(|text| text.as_bytes() == &body[..]))
    );
    assert_once_and_in_order(&consumed(&home, &bus), &envelopes);
}
