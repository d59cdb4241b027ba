//! All that changes in a run: the queue, the processes, and the history.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use storybus_client::ports::Clock as _;
use tokio::sync::Notify;

use super::plan::Plan;
use crate::simulation::JumpingClock;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Kind {
    Good,
    Rejected,
    Fatal,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum EntryState {
    Queued,
    Acknowledged,
    Dead,
}

pub(super) struct Entry {
    pub(super) name: String,
    pub(super) story: String,
    pub(super) kind: Kind,
    pub(super) state: EntryState,
    pub(super) receives: u32,
    pub(super) hidden_until: f64,
}

impl Entry {
    pub(super) fn handle(&self) -> String {
        format!("{}#{}", self.name, self.receives)
    }
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum ProcessState {
    Running,
    Stopping,
    Crashed,
}

#[derive(Default, Clone, Copy, PartialEq)]
pub(super) enum Release {
    #[default]
    Good,
    Bad,
}

pub(super) struct Process {
    pub(super) state: ProcessState,
    pub(super) release: Release,
    /// Tells its task that it shall stop, or has crashed.
    pub(super) end: Arc<Notify>,
    pub(super) task: Option<tokio::task::JoinHandle<()>>,
    pub(super) has_settlement_fault: bool,
    /// The messages whose handler has succeeded, each with its receipt handle.
    pub(super) handled: Vec<(usize, String)>,
}

/// Messages and processes are named by their places in these lists.
#[derive(Default)]
pub(super) struct World {
    pub(super) messages: Vec<Entry>,
    pub(super) processes: Vec<Process>,
    pub(super) release: Release,
    /// Processes that the supervisor has yet to start again.
    pub(super) restarts: usize,
    /// The faults that are going on.
    pub(super) faults: BTreeSet<&'static str>,
    pub(super) faulty_settlements: usize,
    /// Stories in which a fault other than a crash has met a message past half its receives.
    pub(super) troubled: BTreeSet<String>,
    /// Each call of the handler, in the order of their beginnings.
    pub(super) calls: Vec<usize>,
    pub(super) history: Vec<String>,
    pub(super) violations: Vec<String>,
}

impl World {
    pub(super) fn queue(&self) -> Vec<usize> {
        let places = 0..self.messages.len();
        places
            .filter(|place| self.messages[*place].state == EntryState::Queued)
            .collect()
    }

    pub(super) fn running(&self) -> Vec<usize> {
        let places = 0..self.processes.len();
        places
            .filter(|place| self.processes[*place].state == ProcessState::Running)
            .collect()
    }

    pub(super) fn place_of(&self, handle: &str) -> usize {
        let (name, _) = handle.split_once('#').unwrap();
        self.messages.iter().position(|entry| entry.name == name).unwrap()
    }
}

pub(super) struct Simulation {
    pub(super) plan: Plan,
    pub(super) clock: Arc<JumpingClock>,
    world: Mutex<World>,
    pub(super) changed: Notify,
}

impl Simulation {
    pub(super) fn new(plan: Plan) -> Self {
        Self {
            plan,
            clock: Arc::default(),
            world: Mutex::default(),
            changed: Notify::new(),
        }
    }

    pub(super) fn world(&self) -> MutexGuard<'_, World> {
        self.world.lock().unwrap()
    }

    pub(super) fn now(&self) -> f64 {
        self.clock.seconds()
    }

    pub(super) async fn wait(&self, seconds: f64) {
        self.clock.sleep(Duration::from_secs_f64(seconds)).await;
    }

    pub(super) async fn until(&self, condition: impl Fn(&World) -> bool) {
        while !condition(&self.world()) {
            self.changed.notified().await;
        }
    }

    /// Adds a line to the history, and wakes all that wait for a change.
    pub(super) fn note(&self, text: &str, messages: &[usize]) {
        let mut world = self.world();
        let mut line = format!("{:.2} {text}", self.now());
        for place in messages {
            write!(line, " {}", world.messages[*place].handle()).unwrap();
        }
        world.history.push(line);
        self.changed.notify_waiters();
    }

    pub(super) fn violate(&self, text: String) {
        self.note(&format!("VIOLATION {text}"), &[]);
        self.world().violations.push(text);
    }

    pub(super) fn trouble(&self, messages: &[usize]) {
        let mut world = self.world();
        for place in messages {
            if world.messages[*place].receives * 2 > self.plan.max_receives {
                let story = world.messages[*place].story.clone();
                world.troubled.insert(story);
            }
        }
    }

    pub(super) fn publish(&self, story: &str, number: usize, kind: Kind) -> usize {
        let place = self.world().messages.len();
        self.world().messages.push(Entry {
            name: format!("{story}.{number}"),
            story: story.to_owned(),
            kind,
            state: EntryState::Queued,
            receives: 0,
            hidden_until: 0.0,
        });
        self.note(&format!("published {kind:?}"), &[place]);
        place
    }
}
