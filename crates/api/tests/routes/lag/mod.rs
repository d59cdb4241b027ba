//! Why a consumer lags: a seeded simulation of true situations, with an operator who follows the advice.
//!
//! The operator reads the console and the answers from which the command line prints its hints. The
//! rules:
//!
//! 1. No view advises giving up a good message, and every good message arrives.
//! 2. A poison message is named, and the advice frees its story.
//! 3. A consumer that works is not called blocked or stalled, and one whose handler hangs is not stalled.
//! 4. During an outage the views say that nothing succeeds, and during a catch-up that the queue shrinks.
//! 5. Only a consumer that succeeds, and whose queue shrinks, is said to catch up. A catch-up does not flicker.
//! 6. Only a consumer that succeeds gets the advice to work faster, and one that is overloaded is.
//! 7. The advice ends the wait that an endpoint has asked for.
//! 8. No lasting fault goes unreported.

mod browser;
mod program;
mod scenario;

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::json;
use storybus_core::domain::webhook::Reply;
use storybus_core::ops::jobs::Stepped;
use storybus_testkit::executor::run;
use storybus_testkit::simulation::by_length;

use self::browser::Browser;
use self::program::{Program, STEP};
use self::scenario::{AfterFailure, BEGIN, END, MARKED, PURGE, SITUATIONS, Scenario, Situation};
use crate::push::{Host, Pushed, URL, message_id, retry_after, status};

/// The operator looks so often. It is no multiple of the consumer's delays.
const LOOK_EVERY: u64 = 35;
/// The run ends so long after [`END`] at the latest.
const LONGEST_CATCH_UP: u64 = 1500;
const GIVE_UP: &str = "move it to the dead letters";

/// What the operator has read at one time.
struct Look {
    second: u64,
    /// The findings of the consumer's page.
    findings: String,
    /// The message that they lead to.
    named: Option<u64>,
    /// Whether a view advises giving that message up.
    is_blamed: bool,
}

fn look(bus: &Pushed, browser: &Browser<'_>, second: u64) -> Look {
    let workspace = &bus.room.tenant;
    let page = format!("consumer?w={workspace}&id={}", bus.room.consumer.id);
    let findings = browser.section(&page, "findings");
    let id = findings.find("0199a1c4-").map(|at| &findings[at..at + 36]);
    let is_blamed = findings.contains(GIVE_UP);
    assert!(!is_blamed || id.is_some(), "no message is named: {findings}");
    if let Some(id) = id {
        let deliveries = browser.section(&format!("message?w={workspace}&id={id}"), "deliveries");
        let trace = bus
            .world
            .operate("GET", &bus.room.of_tenant(&format!("messages/{id}")), None);
        let others = [
            deliveries.contains(GIVE_UP),
            trace.json["failing"][0]["pattern"] == "among_successes",
            bus.health()["failing"]["pattern"] == "among_successes",
        ];
        // Without a finding, they are the only views.
        if trace.json["failing"].is_array() || others.contains(&true) {
            assert_eq!(
                others, [is_blamed; 3],
                "the views differ at {second} s: {findings}"
            );
        }
    }
    Look {
        second,
        named: id.map(|id| id[24..].parse().expect("a number")),
        is_blamed,
        findings,
    }
}

/// Returns what the operator has read, and the good messages that have not arrived.
fn simulate(scenario: &Scenario) -> (Vec<Look>, BTreeSet<u64>) {
    let truth = scenario.clone();
    let answer = move |number, second| match truth.fails(number, second) {
        _ if truth.hangs(number, second) => Reply::Silent("no answer".to_owned()),
        true if matches!(truth.situation, Situation::CrashLoop | Situation::Stopped) => {
            Reply::Silent("no answer".to_owned())
        }
        true if truth.situation == Situation::Rejecting => status(422),
        true if truth.situation == Situation::Maintenance => retry_after(503, 3000),
        true => status(500),
        false => status(204),
    };
    let takes = if scenario.situation == Situation::SlowSteps {
        20
    } else {
        4
    };
    let mut bus = Pushed::still_pulling(scenario.seed, Duration::from_secs(takes), answer);
    // So that only the operator makes dead letters.
    let mut settings = json!({"visibility_seconds": scenario.visibility, "max_receives": 1000});
    if scenario.is_pushed {
        settings["push_url"] = json!(URL);
        settings["push_concurrency"] = json!(scenario.concurrency);
    }
    bus.change(settings).is_ok();
    let (mut host, mut sample_every) = (Host::Process, 60);
    if scenario.is_on_aws {
        bus.world.act_like_aws(Duration::ZERO);
        (host, sample_every) = (Host::Functions, 300);
    }
    let browser = Browser::new(&bus.world);
    let mut pusher = scenario.is_pushed.then(|| bus.start(host));
    let mut program = Program::new(&bus.world, &bus.room, scenario);
    let (mut looks, mut missing) = (Vec::new(), BTreeSet::new());
    // Each story has few messages, so that a burst can be handled side by side. Story 0 has the marked one.
    let mut numbers = (0..).map(|n: u64| (1 + n % 200) * 100 + n / 200);
    for second in (0_u64..END + LONGEST_CATCH_UP).step_by(STEP as usize) {
        let mut published = Vec::new();
        if second == BEGIN {
            published.extend([MARKED, MARKED - 1]);
            published.extend(numbers.by_ref().take(scenario.burst() as usize));
        } else {
            published.extend(numbers.by_ref().take(scenario.arrivals(second) as usize));
        }
        if scenario.restart == Some(second) {
            bus.world.memory.forget_traffic();
        }
        if scenario.situation == Situation::Overloaded && second == PURGE {
            bus.admin("POST", "/purge", Some(json!({}))).is_ok();
            program.forget_messages();
            missing.clear();
        }
        if !published.is_empty() {
            missing.extend(published.iter().filter(|number| scenario.is_good(**number)));
            bus.publish(published);
        }
        match &mut pusher {
            Some(pusher) => pusher.run(STEP as u32),
            None => {
                program.step(second);
                bus.world.clock.advance(Duration::from_secs(STEP));
            }
        }
        let second = second + STEP;
        if second.is_multiple_of(sample_every) {
            run(storybus_inspect::health::sample_queues(
                bus.world.api.bus(),
                Duration::from_secs(30),
            ))
            .expect("samples");
        }
        if second.is_multiple_of(LOOK_EVERY) {
            let look = look(&bus, &browser, second);
            // The advice has a condition, and the consumer's log shows whether all messages fail.
            let is_declined =
                look.findings.contains("If only this message fails") && scenario.outage.contains(&second);
            if let Some(number) = look.named.filter(|_| look.is_blamed && !is_declined) {
                let order = format!("/messages/{}/dead-letter", message_id(number));
                assert_eq!(bus.admin("POST", &order, None).status, 202);
            }
            // The vendor says when its consumer is repaired.
            if second >= scenario.outage.end && look.findings.contains("Send all waiting messages now") {
                bus.change(json!({"paused": false})).is_ok();
            }
            if second >= scenario.outage.end
                && look.findings.contains("then redrive")
                && scenario.situation == Situation::Rejecting
            {
                bus.admin("POST", "/redrives", Some(json!({})));
                let jobs = bus.world.api.bus();
                for job in run(jobs.jobs_unfinished()).expect("jobs") {
                    while run(jobs.job_step(&job)).expect("a step") == Stepped::Goes {}
                }
            }
            looks.push(look);
            for number in program.handled.iter().chain(&bus.accepted()) {
                missing.remove(number);
            }
            if second >= END && missing.is_empty() {
                break;
            }
        }
    }
    (looks, missing)
}

/// The rules that a run breaks.
fn judge(scenario: &Scenario, looks: &[Look], missing: &BTreeSet<u64>) -> Vec<String> {
    use Situation::{
        Batches, BurstyCatchUp, CatchUp, CrashLoop, CrashingMessage, Hang, Healthy, Maintenance, Outage,
        OutageInCatchUp, Overloaded, Poison, PoisonBeforeQuiet, Quiet, Rejecting, SlowSteps, Stopped,
    };
    let mut broken = Vec::new();
    let mut never = |rule: &str, is_wrong: &dyn Fn(&Look) -> bool| {
        let first = looks.iter().find(|look| is_wrong(look));
        broken.extend(first.map(|look| format!("{rule}, at {} s: {}", look.second, look.findings)));
    };
    let says = |look: &Look, words: &str| look.findings.contains(words);
    never("a good message is blamed", &|look| {
        look.is_blamed && look.named.is_some_and(|number| scenario.is_good(number))
    });
    // The bus counts a success as recent for two minutes.
    let is_down = |look: &Look| (scenario.outage.start + 120..scenario.outage.end).contains(&look.second);
    never("a consumer in an outage catches up", &|look| {
        says(look, "Catching up:") && is_down(look)
    });
    never("a consumer in an outage is told to work faster", &|look| {
        says(look, "concurrency") && is_down(look)
    });
    // The manual promises a hint within three minutes, and on AWS within ten.
    let reported_from = scenario.outage.start + if scenario.is_on_aws { 600 } else { 180 };
    never("a lasting outage is not reported", &|look| {
        says(look, "Fine:")
            && (reported_from..scenario.outage.end).contains(&look.second)
            && scenario.visibility <= 60
    });
    let has_lost_counts =
        |look: &Look| (scenario.restart).is_some_and(|at| (at..at + 180).contains(&look.second));
    let first_catch_up = looks.iter().find(|look| says(look, "Catching up:"));
    match scenario.situation {
        Healthy | Quiet => never("a healthy consumer has a finding", &|look| !says(look, "Fine:")),
        CatchUp | BurstyCatchUp | Batches | SlowSteps | Overloaded => {
            never("a consumer that works is stalled", &|look| says(look, "Stalled:"));
            never("a consumer that works is blocked", &|look| says(look, "Blocked:"));
        }
        Hang if !scenario.is_pushed => {
            never("a program that runs is stalled", &|look| says(look, "Stalled:"))
        }
        Outage | CrashLoop | Stopped => never("an endpoint that is down fails for some messages", &|look| {
            says(look, "some messages") && scenario.outage.contains(&look.second)
        }),
        Poison | PoisonBeforeQuiet => never("one bad message is an outage", &|look| {
            says(look, "othing succeeds")
        }),
        Hang | CrashingMessage | OutageInCatchUp | Maintenance | Rejecting => {}
    }
    match scenario.situation {
        CatchUp | BurstyCatchUp | Batches => never("a catch-up flickers", &|look| {
            says(look, "Behind:")
                && first_catch_up.is_some_and(|it| it.second < look.second)
                && !has_lost_counts(look)
        }),
        Overloaded => never("a queue that grows catches up", &|look| {
            says(look, "Catching up:") && look.second < END
        }),
        _ => {}
    }
    let mut once = |rule: &str, is_right: &dyn Fn(&Look) -> bool| {
        if !looks.iter().any(is_right) {
            broken.push(format!("never: {rule}"));
        }
    };
    let outage = scenario.outage.end - scenario.outage.start;
    // SQS shows no message that is received for the first time.
    let is_seen = scenario.is_pushed || !scenario.is_on_aws;
    // On AWS a message is known from its third receive on.
    let is_known = is_seen || scenario.visibility * 3 < outage;
    match scenario.situation {
        Stopped => once("it is stalled, and its queue grows", &|look| {
            says(look, "Stalled:") && says(look, "grows")
        }),
        Poison | CrashingMessage => once("the poison message is named", &|look| {
            look.is_blamed && look.named == Some(MARKED)
        }),
        Hang if is_seen => once("the message that hangs is named", &|look| {
            look.named == Some(MARKED)
        }),
        CatchUp | BurstyCatchUp | Batches if !scenario.is_on_aws => {
            once("it catches up, and its queue shrinks", &|look| {
                says(look, "Catching up:") && says(look, "shrinks by about")
            })
        }
        Overloaded => once("it is behind, and more concurrency helps", &|look| {
            says(look, "Behind:") && says(look, "arrived and") && says(look, "concurrency")
        }),
        PoisonBeforeQuiet => once("the poison message is named", &|look| look.named == Some(MARKED)),
        Rejecting if !scenario.is_pushed => once("it rejects", &|look| says(look, "nothing succeeds")),
        Maintenance if scenario.is_pushed => {
            once("it waits", &|look| says(look, "asked the bus to wait until"))
        }
        // One worker that retries at once never gets beyond two messages, and those two may be bad.
        Outage
            if !scenario.is_pushed
                && scenario.concurrency == 1
                && scenario.after_failure == AfterFailure::RetriesSoon =>
        {
            once("a message that fails is named", &|look| look.named.is_some());
        }
        Outage | CrashLoop if is_known && outage > scenario.visibility.max(120) * 3 / 2 => {
            once("nothing succeeds", &|look| {
                says(look, "no message during an outage")
            });
        }
        _ => {}
    }
    // In doubt the bus blames no message, so the rest of that story waits. The finding must still lead there.
    let waits_behind_poison = scenario.lacks_evidence()
        && missing.iter().eq([&(MARKED - 1)])
        && looks.last().is_some_and(|look| look.named == Some(MARKED));
    if !missing.is_empty() && !waits_behind_poison {
        broken.push(format!("good messages have not arrived: {missing:?}"));
    }
    broken
}

fn check(is_pushed: bool, is_on_aws: bool) {
    let mut broken = Vec::new();
    for seed in 1..=by_length(2, 30, 300) {
        for situation in SITUATIONS {
            let scenario = Scenario::drawn(seed, situation, is_pushed, is_on_aws);
            let (looks, missing) = simulate(&scenario);
            let rules = judge(&scenario, &looks, &missing);
            broken.extend(
                rules
                    .iter()
                    .map(|rule| format!("{scenario:?}\n  {}", rule.replace('\n', ""))),
            );
        }
    }
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

#[test]
fn a_program_that_pulls_from_one_machine_is_told_truly() {
    check(false, false);
}

#[test]
fn a_program_that_pulls_from_aws_is_told_truly() {
    check(false, true);
}

#[test]
fn an_endpoint_of_one_machine_is_told_truly() {
    check(true, false);
}

#[test]
fn an_endpoint_of_aws_is_told_truly() {
    check(true, true);
}
