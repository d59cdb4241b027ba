//! *The function ends just after recording*, for real: the function `publish` meets every fault at every call of AWS that it makes, then
//! clients retry on other instances of it, on either side of the window, and the guarantees are looked for in answers, tables and queue.
//!
//! A part of it at a window of 12 s; `STORYBUS_PROOF=whole` all of it at that window, `STORYBUS_PROOF=deep` all of it at the real one.
//! The function's time limit is half of the window, as in a deployment.

mod scene;
mod trial;
mod verdict;

use std::collections::{HashSet, VecDeque};
use std::time::Duration;

use futures::stream::{StreamExt, iter};
use scene::{Retries, SCENES, Trial, faults, retries};
use storybus_tests::{Fault, Length, Stack, Where};
use trial::{Outcome, Pool};
use verdict::Delivered;

/// The function.
pub(crate) const BINARY: &str = env!("CARGO_BIN_EXE_fn-publish");

/// Every scene, every call, every fault, both ways to retry.
async fn trials(stack: &Stack, pool: &Pool) -> Vec<Trial> {
    let mut all = Vec::new();
    for (number, scene) in (0_u32..).zip(SCENES) {
        let mut trial = Trial {
            scene: *scene,
            call: 0,
            place: Where::Call(0),
            call_name: String::new(),
            fault_name: "nothing",
            fault: Fault::RequestLost,
            retries: Retries::InTurn,
        };
        let calls = trial::calls(stack, pool, &trial, 0xffff_0000 + number).await;
        println!("{}: {calls:?}", scene.name);
        let mut unsteady = false;
        for (call, name) in calls.iter().enumerate() {
            // how often a call is repeated that fails is a matter of time: after two of them a call has no number
            let fails = scene.always.is_some_and(|(always, _)| always == name);
            unsteady |= fails && calls[..call].iter().filter(|c| *c == name).count() > 1;
            trial.place = match (unsteady, name.as_str()) {
                (false, _) => Where::Call(call),
                (true, "DeleteItem") => Where::Named("DeleteItem"),
                (true, _) => continue,
            };
            for (fault_name, fault) in faults(stack.window, name) {
                for retries in retries(scene, fault) {
                    trial.call = call;
                    trial.call_name.clone_from(name);
                    trial.fault_name = fault_name;
                    trial.fault = fault;
                    trial.retries = *retries;
                    all.push(trial.clone());
                }
            }
        }
    }
    all
}

/// The trials to run. The short form takes the most dangerous faults of each write and publication, and a
/// fixed sample of the others. `STORYBUS_PROOF_ONLY` selects the trials whose name contains its text.
fn chosen(all: Vec<Trial>, length: Length) -> Vec<Trial> {
    const ONE_IN: usize = 37;
    if let Ok(wanted) = std::env::var("STORYBUS_PROOF_ONLY") {
        return all
            .into_iter()
            .filter(|trial| trial.name().contains(&wanted))
            .collect();
    }
    if length != Length::Short {
        return all;
    }
    let (stalled, all): (Vec<Trial>, Vec<Trial>) = all
        .into_iter()
        .partition(|trial| trial.retries == Retries::Never && trial.call_name == "Publish");
    let (keen, rest): (Vec<Trial>, Vec<Trial>) = all.into_iter().partition(|trial| {
        let writes = !trial.call_name.contains("Get");
        writes && ["killed after", "frozen long, done"].contains(&trial.fault_name)
    });
    // one way to retry each
    let keen = keen.chunks(2).zip([0, 1].iter().cycle());
    let keen = keen.filter_map(|(ways, n)| ways.get(*n).cloned());
    let rest = rest.into_iter().step_by(ONE_IN);
    stalled.into_iter().chain(keen).chain(rest).collect()
}

/// A trial with what was found in it, and each publish with its answer.
fn report(outcome: &Outcome, findings: &[String]) -> String {
    let mut lines = vec![format!("{}: {}", outcome.trial.name(), findings.join("; "))];
    lines.extend(outcome.sent.iter().map(|sent| {
        let answer = format!("{} {}", sent.status(), sent.rule());
        let times = format!("{}..{}", sent.from, sent.until);
        format!("    {} {answer} {times} ({})", sent.id, sent.invocation)
    }));
    lines.join("\n")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whatever_happens_to_an_attempt_the_guarantees_hold() {
    let length = Length::of_run();
    let (window, at_once) = match length {
        Length::Deep => (Duration::from_secs(30), 96),
        Length::Whole => (Duration::from_secs(12), 96),
        Length::Short => (Duration::from_secs(12), 64),
    };
    let stack = Stack::start(window).await;
    let pool = Pool::start(&stack, at_once / 8).await;
    let all = trials(&stack, &pool).await;
    let (whole, chosen) = (all.len(), chosen(all, length));
    println!("{} of {whole} trials", chosen.len());
    assert!(!chosen.is_empty(), "no trial's name contains STORYBUS_PROOF_ONLY");
    let mut broken = Vec::new();
    let mut late = Vec::new();
    let (mut struck, mut sent, count) = (0, 0, chosen.len());
    let queue = stack.aws.config().queue_name(&stack.consumer);
    let mut waiting = VecDeque::from(chosen);
    let mut repeated = HashSet::new();
    let mut numbers = 1_u32..;
    // a queue is drained while what was put in is still known to the deduplication
    while !waiting.is_empty() {
        let size = waiting.len().min(at_once * 3);
        let part: Vec<(Trial, u32)> = waiting.drain(..size).zip(&mut numbers).collect();
        let outcomes: Vec<_> = iter(part)
            .map(|(trial, number)| trial::run(&stack, &pool, trial, number))
            .buffer_unordered(at_once)
            .collect()
            .await;
        let delivered = Delivered::of(&stack.drain(&queue).await);
        for outcome in &outcomes {
            struck += usize::from(outcome.struck);
            sent += outcome.sent.len();
            // On a busy machine, an attempt can run out of time before the call that has the fault. Its
            // promises are checked all the same, and the trial runs once more, with new messages. If the same
            // trials miss on a quiet machine, check how much time they give the function.
            if !outcome.struck {
                println!("NOT STRUCK {}", outcome.trial.name());
                if repeated.insert(outcome.trial.name()) {
                    waiting.push_back(outcome.trial.clone());
                }
            }
            let findings = verdict::findings(&stack, outcome, &delivered).await;
            for (kind, found, reports) in [
                ("BROKEN PROMISE", &findings.broken_promises, &mut broken),
                ("MISSED TIME", &findings.missed_times, &mut late),
            ] {
                if !found.is_empty() {
                    // At once, because the whole proof takes long and may be interrupted.
                    println!("{kind} {}: {}", outcome.trial.name(), found.join("; "));
                    reports.push(report(outcome, found));
                }
            }
        }
        println!(
            "{} trials, {struck} faults struck, {sent} publishes, {} with a broken promise, {} with a missed time",
            outcomes.len(),
            broken.len(),
            late.len()
        );
    }
    assert!(
        broken.is_empty(),
        "{} of {count} trials broke a promise:\n{}",
        broken.len(),
        broken.join("\n")
    );
    assert!(
        late.is_empty(),
        "no trial broke a promise, but {} of {count} missed a time; if the machine was busy, run the proof again on a quiet one:\n{}",
        late.len(),
        late.join("\n")
    );
    // The short form shares its machine with other tests. In a long one, 3% could hide a fault that never reaches a call.
    let required_percent = if length == Length::Short { 97 } else { 100 };
    assert!(
        struck * 100 >= count * required_percent,
        "no trial broke a promise, but only {struck} of {count} faults struck; if the machine was busy, run the proof again on a quiet one"
    );
}
