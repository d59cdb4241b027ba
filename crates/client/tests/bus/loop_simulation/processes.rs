//! The processes of one consumer, their handler, and their supervisor.

use std::sync::Arc;
use std::time::Duration;

use storybus_client::{BusConfig, Consumer, Message, Secret, Worker};
use tokio::net::TcpListener;
use tokio::sync::Notify;

use super::world::{Kind, Process, ProcessState, Release, Simulation};
use super::{bus, rules};
use crate::server::{Counting, SECRET, serve};

pub(super) fn start(simulation: &Arc<Simulation>) {
    let mut world = simulation.world();
    let end = Arc::new(Notify::new());
    let task = tokio::spawn(live(simulation.clone(), world.processes.len(), end.clone()));
    let process = Process {
        state: ProcessState::Running,
        release: world.release,
        end,
        task: Some(task),
        has_settlement_fault: false,
        handled: Vec::new(),
    };
    world.processes.push(process);
}

pub(super) async fn stop(simulation: &Simulation, process: usize) {
    simulation.world().processes[process].state = ProcessState::Stopping;
    simulation.note(&format!("p{process} stops"), &[]);
    let queue = simulation.world().queue();
    simulation.trouble(&queue);
    simulation.world().processes[process].end.notify_one();
    let task = simulation.world().processes[process].task.take().unwrap();
    task.await.unwrap();
    let queue = simulation.world().queue();
    simulation.trouble(&queue);
    if simulation.world().processes[process].state == ProcessState::Stopping {
        rules::check_acknowledged(simulation, process);
    }
}

pub(super) async fn deploy(simulation: &Arc<Simulation>, release: Release) {
    simulation.world().release = release;
    let running = simulation.world().running();
    for old in running {
        if simulation.world().processes[old].state == ProcessState::Running {
            start(simulation);
            stop(simulation, old).await;
        }
    }
}

/// Starts a process after the supervisor's delay.
pub(super) fn restart(simulation: Arc<Simulation>) {
    simulation.world().restarts += 1;
    tokio::spawn(async move {
        simulation.wait(simulation.plan.restart_seconds).await;
        start(&simulation);
        simulation.world().restarts -= 1;
        simulation.note("a process starts again", &[]);
    });
}

/// Each process has a port of its own, by which the bus knows it.
async fn live(simulation: Arc<Simulation>, process: usize, end: Arc<Notify>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/v1/", listener.local_addr().unwrap());
    let served = simulation.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let simulation = served.clone();
            simulation.clock.note_activity();
            let answer = move |request| bus::answer(simulation.clone(), process, request);
            tokio::spawn(serve(stream, Arc::default(), answer));
        }
    });
    let plan = &simulation.plan;
    let seconds = Duration::from_secs_f64;
    let config = BusConfig::new(url, "c1", Secret::new(SECRET));
    let consumer = Consumer::with_ports(config, simulation.clock.clone(), Arc::new(Counting::default()))
        .unwrap()
        .visibility(seconds(plan.visibility))
        .timeout(seconds(plan.timeout))
        .patience(seconds(plan.patience));
    let mut worker = Worker::new(consumer)
        .concurrency(plan.concurrency)
        .retry_delay(seconds(plan.retry_delay))
        .max_retry_delay(seconds(plan.max_retry_delay))
        .send_error_text(plan.send_error_text);
    if let Some(limit) = plan.handler_timeout {
        worker = worker.handler_timeout(seconds(limit));
    }
    let crash = Notify::new();
    let handler = |message| handle(&simulation, process, message, &crash);
    tokio::select! {
        biased;
        () = crash.notified() => {}
        ended = worker.run(handler, end.notified()) => ended.unwrap(),
    }
}

async fn handle(
    simulation: &Arc<Simulation>,
    process: usize,
    message: Message,
    crash: &Notify,
) -> Result<(), &'static str> {
    let plan = &simulation.plan;
    let place = simulation.world().place_of(&message.receipt_handle);
    simulation.world().calls.push(place);
    simulation.note(&format!("p{process} handles"), &[place]);
    let name = format!("{} takes", simulation.world().messages[place].name);
    simulation
        .wait(plan.handler_seconds * plan.draw(&name, 5) as f64 / 4.0)
        .await;
    let kind = simulation.world().messages[place].kind;
    if kind == Kind::Fatal {
        if simulation.world().processes[process].state == ProcessState::Running {
            restart(simulation.clone());
        }
        simulation.world().processes[process].state = ProcessState::Crashed;
        simulation.note(&format!("p{process} crashes"), &[]);
        crash.notify_one();
        return std::future::pending().await;
    }
    if kind == Kind::Rejected {
        return message
            .reject("it is of no use")
            .await
            .map_err(|_| "it is not rejected");
    }
    let is_affected =
        plan.bad_release.as_deref() == Some("every") || plan.draw(&message.correlation_id, 3) == 0;
    let is_bad = simulation.world().processes[process].release == Release::Bad;
    let is_away = simulation.world().faults.contains("handler_outage");
    if is_away || (is_bad && is_affected) {
        simulation.trouble(&[place]);
        if is_away && let Some(limit) = plan.handler_timeout {
            simulation.wait(limit).await;
        }
        return Err("it fails");
    }
    let handled = (place, message.receipt_handle.clone());
    simulation.world().processes[process].handled.push(handled);
    Ok(())
}
