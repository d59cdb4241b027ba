//! A consumer's program that pulls, in steps of five seconds.

use std::collections::VecDeque;

use serde_json::{Value, json};

use super::scenario::{AfterFailure, BEGIN, END, MARKED, Scenario, Situation};
use crate::world::{Room, World, ask};

pub(super) const STEP: u64 = 5;

/// The messages of one receive, which one handler works through.
#[derive(Default)]
struct Worker {
    messages: VecDeque<Value>,
    began: u64,
    extended: u64,
}

pub(super) struct Program<'a> {
    world: &'a World,
    room: &'a Room,
    scenario: &'a Scenario,
    workers: Vec<Worker>,
    pub(super) handled: Vec<u64>,
}

impl<'a> Program<'a> {
    pub(super) fn new(world: &'a World, room: &'a Room, scenario: &'a Scenario) -> Self {
        Self {
            world,
            room,
            scenario,
            workers: (0..scenario.concurrency).map(|_| Worker::default()).collect(),
            handled: Vec::new(),
        }
    }

    pub(super) fn step(&mut self, second: u64) {
        let Scenario {
            situation, outage, ..
        } = self.scenario;
        if *situation == Situation::Stopped && outage.contains(&second) {
            return;
        }
        for mut worker in std::mem::take(&mut self.workers) {
            self.work(&mut worker, second);
            if worker.messages.is_empty() {
                worker = self.receive(second);
            }
            self.workers.push(worker);
        }
        let mut held = self.workers.iter().flat_map(|worker| &worker.messages);
        if *situation == Situation::CrashingMessage && held.any(|it| it["envelope"]["payload"]["n"] == MARKED)
        {
            self.forget_messages();
        }
    }

    pub(super) fn forget_messages(&mut self) {
        self.workers.fill_with(Worker::default);
    }

    fn receive(&self, second: u64) -> Worker {
        let Scenario {
            situation, outage, ..
        } = self.scenario;
        let max = if *situation == Situation::Batches { 10 } else { 1 };
        let messages = self.world.receive(self.room, &format!("?max={max}"));
        if *situation == Situation::CrashLoop && outage.contains(&second) {
            return Worker::default();
        }
        Worker {
            messages: messages.into(),
            began: second,
            extended: second,
        }
    }

    fn work(&mut self, worker: &mut Worker, second: u64) {
        let scenario = self.scenario;
        let Some(message) = worker.messages.front() else {
            return;
        };
        let number = message["envelope"]["payload"]["n"].as_u64().expect("a number");
        let is_slow = scenario.situation == Situation::SlowSteps && (BEGIN..END).contains(&second);
        if scenario.hangs(number, second) || (is_slow && second < worker.began + scenario.visibility * 3 / 2)
        {
            // It waits.
        } else if scenario.situation == Situation::Rejecting && scenario.fails(number, second) {
            self.call(
                "reject",
                &json!({"receipt_handles": [message["receipt_handle"]], "reason": "unknown field"}),
            );
            worker.messages.pop_front();
        } else if scenario.fails(number, second) {
            let doublings = (message["receive_count"].as_u64().expect("a count") - 1).min(4);
            match scenario.after_failure {
                AfterFailure::BacksOff => self.release([message], (30 << doublings).min(300)),
                AfterFailure::RetriesSoon => self.release([message], STEP),
                AfterFailure::Forgets => {}
            }
            worker.messages.pop_front();
        } else {
            self.call("ack", &json!({"receipt_handles": [message["receipt_handle"]]}));
            self.handled.push(number);
            worker.messages.pop_front();
        }
        if !worker.messages.is_empty() && second >= worker.extended + scenario.visibility / 2 {
            self.release(&worker.messages, scenario.visibility);
            worker.extended = second;
        }
    }

    fn release<'m>(&self, messages: impl IntoIterator<Item = &'m Value>, delay: u64) {
        let handles = Vec::from_iter(messages.into_iter().map(|it| &it["receipt_handle"]));
        self.call(
            "nack",
            &json!({"receipt_handles": handles, "delay_seconds": delay}),
        );
    }

    fn call(&self, verb: &str, body: &Value) {
        let call = ask("POST", self.room.pull(verb)).of(&self.room.consumer);
        self.world.send(call.json(body)).is_ok();
    }
}
