//! The consumer's loop against a queue that counts receives, on a simulated clock.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Mutex;
use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;
use storybus_client::ports::Clock as _;
use storybus_client::{ConsumerState, Message, Worker};

use crate::simulation::SimulatedQueue;

const SECOND: Duration = Duration::from_secs(1);

#[derive(Default, Deserialize)]
#[serde(default)]
struct Scenario {
    name: String,
    arrivals: Vec<Arrival>,
    fails_until: BTreeMap<char, Option<f64>>,
    max_receives: Option<u64>,
    has_broken_replica: bool,
    restart_at: Option<f64>,
    is_long: bool,
    is_fixed_size: bool,
    concurrency: Option<usize>,
    handler_seconds: f64,
    story_length: usize,
    round_trip: Option<f64>,
    bus_away: (f64, f64),
    timed_kinds: Option<String>,
    drains: bool,
    longest_wait: f64,
    most_dead: usize,
    pauses: Option<bool>,
}

#[derive(Deserialize)]
struct Arrival {
    at: f64,
    every: f64,
    count: u32,
    kinds: String,
}

async fn until(queue: &SimulatedQueue, mut condition: impl FnMut() -> bool) {
    while !condition() {
        queue.clock.sleep(SECOND).await;
    }
}

async fn drained(queue: &SimulatedQueue) {
    until(queue, || queue.state.lock().unwrap().entries.is_empty()).await;
}

async fn check(scenario: Scenario, scale: u32) {
    let mut arrivals = Vec::new();
    for Arrival {
        at,
        every,
        count,
        kinds,
    } in &scenario.arrivals
    {
        let times = (0..count * scale).map(|number| at + f64::from(number) * every);
        arrivals.extend(times.zip(kinds.chars().cycle()));
    }
    arrivals.sort_by(|a, b| a.0.total_cmp(&b.0));
    // When each good message can first succeed.
    let good = BTreeMap::from_iter(arrivals.iter().enumerate().filter_map(|(number, (at, kind))| {
        Some((
            number,
            at.max((*scenario.fails_until.get(kind).unwrap_or(&Some(0.0)))?),
        ))
    }));
    let times = arrivals.iter().map(|arrival| arrival.0);
    let queue = SimulatedQueue::start(times, scenario.max_receives.unwrap_or(5)).await;
    {
        let mut state = queue.state.lock().unwrap();
        state.story_length = scenario.story_length;
        state.round_trip = scenario.round_trip;
        state.away = scenario.bus_away.0..scenario.bus_away.1;
    }
    let deadline = arrivals.last().unwrap().0 + 7200.0;
    let waits = Mutex::new(BTreeMap::new());
    let repeated = Mutex::new(Vec::new());
    let mut has_paused = false;
    let handle = async |message: Message| {
        let number: usize = message.receipt_handle.split('/').next().unwrap().parse().unwrap();
        let waited = good.get(&number).map(|since| queue.clock.seconds() - since);
        let waited = waited.filter(|waited| *waited >= 0.0).ok_or("away")?;
        if waits.lock().unwrap().insert(number, waited).is_some() {
            repeated.lock().unwrap().push(number);
        }
        if scenario.handler_seconds > 0.0 {
            queue
                .clock
                .sleep(Duration::from_secs_f64(scenario.handler_seconds))
                .await;
        }
        Ok::<_, &str>(())
    };
    let handle = |message| handle(message);
    let is_over = || {
        assert!(
            queue.clock.seconds() < deadline,
            "{}: it has stalled",
            scenario.name
        );
        let state = queue.state.lock().unwrap();
        !state
            .entries
            .keys()
            .any(|number| scenario.drains || good.contains_key(number))
    };
    for end in scenario.restart_at.into_iter().chain([f64::MAX]) {
        let worker = Worker::new(queue.consumer()).concurrency(scenario.concurrency.unwrap_or(1));
        let other = Worker::new(queue.consumer());
        let stop = until(&queue, || {
            has_paused |= [&worker, &other]
                .iter()
                .any(|one| one.health().state == ConsumerState::Paused);
            is_over() || queue.clock.seconds() >= end
        });
        let broken = async {
            if scenario.has_broken_replica {
                let fail = |_| ready(Err::<(), _>("broken"));
                other.run(fail, until(&queue, is_over)).await.unwrap();
            }
        };
        let both = async { tokio::join!(broken, worker.run(handle, stop)).1 };
        queue.clock.drive(both).await.unwrap();
    }
    let name = &scenario.name;
    let waits = waits.lock().unwrap();
    let is_timed = |number: usize| {
        scenario
            .timed_kinds
            .as_ref()
            .is_none_or(|kinds| kinds.contains(arrivals[number].1))
    };
    let timed = waits.iter().filter(|(number, _)| is_timed(**number));
    let longest = timed.map(|(_, waited)| *waited).fold(0.0, f64::max);
    let dead = good.len() - waits.len();
    assert_eq!(*repeated.lock().unwrap(), [0; 0], "{name}");
    assert_eq!(queue.state.lock().unwrap().expired_handles, 0, "{name}");
    assert!(
        longest <= scenario.longest_wait,
        "{name}: a good message waited {longest} s"
    );
    assert!(
        dead <= scenario.most_dead,
        "{name}: {dead} good messages are dead letters"
    );
    assert_eq!(scenario.pauses.unwrap_or(has_paused), has_paused, "{name}");
}

#[tokio::test]
async fn the_health_recovers_when_an_outage_ends() {
    let queue = SimulatedQueue::start([0.0; 8].into_iter(), 5).await;
    queue.state.lock().unwrap().away = 1000.0..1100.0;
    let worker = Worker::new(queue.consumer());
    let handle = |_| {
        ready(if queue.clock.seconds() < 600.0 {
            Err("away")
        } else {
            Ok(())
        })
    };
    let watch = async {
        for (at, state) in [
            (599.0, ConsumerState::Paused),
            (999.0, ConsumerState::Running),
            (1099.0, ConsumerState::Disconnected),
            (1200.0, ConsumerState::Running),
        ] {
            until(&queue, || queue.clock.seconds() >= at).await;
            let health = worker.health();
            assert_eq!(
                (health.state, health.reason.is_none()),
                (state, state == ConsumerState::Running),
                "at {at} s"
            );
        }
    };
    queue.clock.drive(worker.run(handle, watch)).await.unwrap();
}

fn scenarios() -> Vec<Scenario> {
    let mut file: Value = serde_json::from_str(include_str!("loop-scenarios.json")).unwrap();
    serde_json::from_value(file["scenarios"].take()).unwrap()
}

/// These take more than half of the time here, where each request goes through a socket.
const SLOW: [&str; 3] = [
    "good messages come behind many bad ones, and among their retries",
    "an outage takes an hour",
    "the bus is slow while the loop keeps messages that have no receive left",
];

#[tokio::test]
async fn the_scenarios_of_every_language_hold() {
    for scenario in scenarios() {
        if !scenario.is_long && !SLOW.contains(&scenario.name.as_str()) {
            check(scenario, 1).await;
        }
    }
}

#[tokio::test]
#[ignore = "takes minutes: just libraries"]
async fn the_scenarios_hold_at_ten_times_their_size() {
    for scenario in scenarios() {
        let scale = if scenario.is_long || scenario.is_fixed_size {
            1
        } else {
            10
        };
        check(scenario, scale).await;
    }
}

#[tokio::test]
async fn a_bad_message_waits_longer_each_time_and_is_rejected_with_its_error() {
    let plain: fn(Worker) -> Worker = |worker| worker;
    for (configure, times, reason) in [
        (plain, [0, 30, 90, 210, 450], "&str"),
        (
            |worker| worker.max_retry_delay(SECOND * 70).send_error_text(true),
            [0, 30, 90, 160, 230],
            "&str: pw",
        ),
        (
            |worker| worker.retry_delay(SECOND * 400),
            [0, 400, 800, 1200, 1600],
            "&str",
        ),
    ] {
        let (queue, attempts) = (
            SimulatedQueue::start([0.0].into_iter(), 5).await,
            Mutex::new(Vec::new()),
        );
        let handle = |_| {
            attempts
                .lock()
                .unwrap()
                .push(queue.clock.elapsed().as_secs() / 10 * 10);
            ready(Err::<(), _>("pw"))
        };
        let worker = configure(Worker::new(queue.consumer()));
        queue
            .clock
            .drive(worker.run(handle, drained(&queue)))
            .await
            .unwrap();
        assert_eq!(*attempts.lock().unwrap(), times);
        assert_eq!(
            queue.state.lock().unwrap().dead[&0],
            format!("the handler failed: {reason}")
        );
    }
}

#[tokio::test]
async fn a_stop_gives_a_reason_to_the_messages_that_cannot_come_again() {
    let queue = SimulatedQueue::start([0.0; 7].into_iter(), 1).await;
    let (worker, fail) = (Worker::new(queue.consumer()), |_| ready(Err::<(), _>("away")));
    queue
        .clock
        .drive(worker.run(fail, queue.clock.sleep(SECOND * 100)))
        .await
        .unwrap();
    let reasons = Vec::from_iter(queue.state.lock().unwrap().dead.values().cloned());
    assert_eq!(reasons, ["the handler failed: &str"; 7]);
}

#[tokio::test]
async fn a_message_that_kills_the_process_dies_alone() {
    let queue = SimulatedQueue::start([0.0; 20].into_iter(), 5).await;
    while !queue.state.lock().unwrap().entries.is_empty() {
        let crash = tokio::sync::Notify::new();
        let handle = async |message: Message| {
            queue.clock.sleep(SECOND / 5).await;
            if message.receipt_handle.starts_with("9/") {
                crash.notify_one();
            }
            queue.clock.sleep(SECOND / 5).await;
            Ok::<_, &str>(())
        };
        let worker = Worker::new(queue.consumer()).concurrency(5);
        let process = async {
            tokio::select! {
                ended = worker.run(&handle, drained(&queue)) => ended.unwrap(),
                () = crash.notified() => {}
            }
        };
        queue.clock.drive(process).await;
    }
    let dead = Vec::from_iter(queue.state.lock().unwrap().dead.keys().copied());
    assert_eq!(dead, [9]);
}

#[tokio::test]
async fn a_loop_that_keeps_up_has_about_one_receive_and_handles_a_backlog_side_by_side() {
    let queue = SimulatedQueue::start((0..40).map(f64::from).chain([45.0; 12]), 5).await;
    let (worker, seen) = (
        Worker::new(queue.consumer()).concurrency(12),
        Mutex::new(Vec::new()),
    );
    let handle = |_| async {
        queue.clock.sleep(SECOND * 4 / 5).await;
        let open = queue.state.lock().unwrap().open_receives;
        seen.lock().unwrap().push((open, worker.health().in_progress));
        Ok::<_, &str>(())
    };
    queue
        .clock
        .drive(worker.run(handle, drained(&queue)))
        .await
        .unwrap();
    let seen = seen.into_inner().unwrap();
    assert!(seen[5..40].iter().all(|(open, _)| *open == 1), "{seen:?}");
    assert_eq!(seen[40].1, 12);
}
