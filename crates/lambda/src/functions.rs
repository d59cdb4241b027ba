//! Builds the handler of each Lambda function from its ports, and holds the handlers for SQS
//! batches and CloudWatch Logs events.

use std::sync::Arc;

use async_trait::async_trait;
use aws_lambda_events::event::cloudwatch_logs::LogsEvent;
use aws_lambda_events::event::sqs::SqsEvent;
use lambda_runtime::Error;
use serde_json::value::RawValue;
use storybus_api::Api;
use storybus_aws::activity::{LogEvent, LogEvents, Noted};
use storybus_aws::{Archiver, Arrived, Aws, CachedConnections, DynamoActivity, Mover};
use storybus_console::{Console, entrances};
use storybus_core::domain::job::Job;
use storybus_core::domain::time::Millis;
use storybus_core::ports::{Clock, StoreError};
use storybus_core::{Bus, Ports};
use storybus_webhook::HttpEndpoints;

use crate::http::Front;
use crate::invocation::Invocation;
use crate::jobs::{JobRunner, Onward};
use crate::logs;
use crate::metrics::Meter;
use crate::panics::caught;
use crate::ports::Stopwatch;
use crate::push::Push;
use crate::queue::{Batch, BatchAnswer};
use crate::runtime::{Deployment, Handler};
use crate::setup::Setup;
use crate::sso::SecretSettings;
use crate::wiring;

/// Builds an HTTP handler for the API. `console` adds those routes of the web console that API
/// Gateway sends to this function.
fn front(deployment: &Deployment, ports: Ports, console: impl FnOnce(Api, Console) -> Api) -> Front {
    front_of(deployment, Bus::new(ports, deployment.settings.bus()), console)
}

fn front_of(deployment: &Deployment, bus: Bus, console: impl FnOnce(Api, Console) -> Api) -> Front {
    let sso = deployment
        .settings
        .sso
        .then(|| Arc::new(SecretSettings(deployment.aws.clone())) as _);
    let api = console(Api::new(bus.clone()), Console::new(bus, sso));
    Front::new(api, Arc::clone(&deployment.meter))
}

/// The handler of the function `publish`. It also gets every path that API Gateway routes to no
/// other function.
#[must_use]
pub fn publish(deployment: &Deployment) -> Front {
    let bus = Bus::new(wiring::publish(deployment), deployment.settings.bus());
    let api = Api::of_publish_function(bus).with(entrances());
    Front::new(api, Arc::clone(&deployment.meter))
}

/// The handler of the function `pull`, through which consumers receive and acknowledge messages.
#[must_use]
pub fn pull(deployment: &Deployment) -> Front {
    front(deployment, wiring::pull(deployment), |api, _| api)
}

/// The handler of the function `token`: it issues access tokens, serves the public signing keys,
/// and signs users in to the console.
#[must_use]
pub fn token(deployment: &Deployment) -> Front {
    front(deployment, wiring::token(deployment), |api, console| {
        api.with(console.sign_in())
    })
}

/// The handler of the function `admin`, which serves the operator API and the console.
#[must_use]
pub fn admin(deployment: &Deployment) -> Front {
    let endpoints = Arc::new(HttpEndpoints::new(deployment.settings.push_networks.clone()));
    let bus = Bus::new(wiring::all(deployment), deployment.settings.bus());
    front_of(deployment, bus.with_test_endpoints(endpoints), |api, console| {
        api.with(entrances()).with(console.pages())
    })
}

/// The handler of the function `replay`, which runs replay and erasure jobs.
#[must_use]
pub fn replay(deployment: &Deployment) -> QueueHandler<JobRunner> {
    jobs(deployment, wiring::all(deployment))
}

/// The handler of the function `redrive`, which runs the jobs that return dead letters to a queue.
#[must_use]
pub fn redrive(deployment: &Deployment) -> QueueHandler<JobRunner> {
    jobs(deployment, wiring::all(deployment))
}

fn jobs(deployment: &Deployment, ports: Ports) -> QueueHandler<JobRunner> {
    let bus = Bus::new(ports, deployment.settings.bus());
    let onward = Arc::new(ToQueue(deployment.aws.clone()));
    let runner = JobRunner::new(bus, onward, Arc::clone(&deployment.meter));
    queue(deployment, runner)
}

fn queue<W: Worker>(deployment: &Deployment, worker: W) -> QueueHandler<W> {
    QueueHandler::new(
        worker,
        Arc::clone(&deployment.clock),
        Arc::clone(&deployment.meter),
    )
}

/// The handler of the function `push`, which posts the messages of push consumers to their
/// endpoints.
#[must_use]
pub fn push(deployment: &Deployment) -> QueueHandler<Push> {
    queue(deployment, Push::new(deployment))
}

/// The handler of the function `archive`, which stores published messages in the archive table.
#[must_use]
pub fn archive(deployment: &Deployment) -> QueueHandler<Archiver> {
    queue(deployment, deployment.aws.archiver())
}

/// The handler of the function `dead-letters`, which moves messages from the shared dead-letter
/// queue into the main table.
#[must_use]
pub fn dead_letters(deployment: &Deployment) -> QueueHandler<DeadLetters> {
    let (aws, clock) = (&deployment.aws, &deployment.clock);
    let connections = Arc::new(aws.connections(clock.clone(), deployment.random.clone()));
    let cached = CachedConnections::new(connections, clock.clone(), deployment.settings.grants_cached);
    let worker = DeadLetters {
        mover: aws.mover(Arc::new(cached), clock.clone()),
        meter: Arc::clone(&deployment.meter),
    };
    queue(deployment, worker)
}

/// The handler of the function `activity`. It stores the refused publishes that the functions
/// `publish` and `admin` have logged, so that operators can list them.
#[must_use]
pub fn activity(deployment: &Deployment) -> Activity {
    Activity {
        store: deployment.aws.activity(deployment.clock.clone()),
        clock: Arc::clone(&deployment.clock),
        meter: Arc::clone(&deployment.meter),
    }
}

/// The handler of the function `setup`: the stack's custom resources, and the scheduled sweep.
#[must_use]
pub fn setup(deployment: &Deployment) -> Setup {
    Setup::new(deployment)
}

/// Sends a job's continuation message to its SQS queue. The deduplication id is made of the job's
/// id and step count, so SQS drops a second message for the same step.
struct ToQueue(Aws);

#[async_trait]
impl Onward for ToQueue {
    async fn send(&self, job: &Job) -> Result<(), StoreError> {
        let deduplication = format!("{}.{}", job.id, job.steps);
        self.0.send_job(job.kind(), &job.id, &deduplication).await
    }
}

impl Worker for Archiver {
    async fn work(&self, messages: Vec<Arrived>, _: Millis) -> Vec<String> {
        self.archive(&messages).await
    }
}

impl Worker for Push {
    async fn work(&self, messages: Vec<Arrived>, deadline: Millis) -> Vec<String> {
        self.push(messages, deadline).await
    }
}

/// The worker for the dead-letter queue. It stores the messages with a [`Mover`], and counts those
/// that are dropped because the bus did not send them.
pub struct DeadLetters {
    mover: Mover,
    meter: Arc<Meter>,
}

impl Worker for DeadLetters {
    async fn work(&self, messages: Vec<Arrived>, _: Millis) -> Vec<String> {
        let moved = self.mover.accept(&messages).await;
        if moved.foreign > 0 {
            self.meter.count("MessagesForeign", moved.foreign);
        }
        moved.again
    }
}

/// Handles the events of the CloudWatch Logs subscription, whose log lines report refused
/// publishes.
pub struct Activity {
    store: DynamoActivity,
    clock: Arc<dyn Clock>,
    meter: Arc<Meter>,
}

impl Handler for Activity {
    type Answer = ();

    async fn handle(&self, event: &RawValue, invocation: &Invocation) -> Result<(), Error> {
        invocation.begin(None);
        let lines = refusals(event)?;
        let done = caught(self.store.store(&lines)).await;
        self.meter.count("Refusals", lines.len());
        self.meter.finish(
            self.clock.now(),
            &[],
            &[("request_id", invocation.request_id.as_str().into())],
        );
        if let Ok(Err(error)) = &done {
            tracing::error!(%error, "refusals were not stored");
        }
        logs::end();
        // The invocation is asynchronous, so after an error Lambda retries the event up to twice.
        Ok(done.map_err(|_| "the function broke off")??)
    }
}

/// Extracts the refused publishes from an event of a CloudWatch Logs subscription.
///
/// # Errors
///
/// The event is not a CloudWatch Logs event.
pub fn refusals(event: &RawValue) -> Result<Vec<Noted>, Error> {
    let event: LogsEvent = serde_json::from_str(event.get()).map_err(|_| "this is no event of a log")?;
    let data = event.aws_logs.data;
    let lines = data.log_events.into_iter().map(|event| LogEvent {
        id: event.id,
        message: event.message,
    });
    let events = LogEvents {
        message_type: data.message_type,
        log_events: lines.collect(),
    };
    Ok(events.refusals())
}

/// Processes the messages of an SQS batch.
pub trait Worker {
    /// Processes the messages in order, and returns the SQS message ids of those that failed. Any
    /// message may be delivered again, so this must be safe to repeat.
    fn work(&self, messages: Vec<Arrived>, deadline: Millis) -> impl Future<Output = Vec<String>> + Send;
}

/// The Lambda handler for an SQS event source. It passes each batch to a [`Worker`], records
/// metrics, and returns a partial batch response.
pub struct QueueHandler<W> {
    worker: W,
    clock: Arc<dyn Clock>,
    meter: Arc<Meter>,
}

impl<W: Worker> QueueHandler<W> {
    /// Creates a handler that passes each batch to `worker`.
    #[must_use]
    pub fn new(worker: W, clock: Arc<dyn Clock>, meter: Arc<Meter>) -> Self {
        Self { worker, clock, meter }
    }
}

impl<W: Worker + Sync> Handler for QueueHandler<W> {
    type Answer = BatchAnswer;

    async fn handle(&self, event: &RawValue, invocation: &Invocation) -> Result<BatchAnswer, Error> {
        let watch = Stopwatch::start();
        invocation.begin(None);
        let event: SqsEvent = serde_json::from_str(event.get()).map_err(|error| {
            tracing::error!(
                line = error.line(),
                column = error.column(),
                "this is no event of a queue"
            );
            "this is no event of a queue"
        })?;
        let mut batch = Batch::from(event);
        let messages = std::mem::take(&mut batch.messages);
        if messages.iter().any(Arrived::is_probe) {
            self.meter.count("Probes", 1);
        }
        let failed = match caught(self.worker.work(messages, invocation.deadline)).await {
            Ok(failed) => failed,
            Err(_) => {
                self.meter.count("Panics", 1);
                batch.ids().collect()
            }
        };
        let answer = batch.answer(failed);
        self.meter.count("Messages", batch.len());
        self.meter
            .count("MessagesFailed", answer.batch_item_failures.len());
        self.meter.time("Duration", watch.millis());
        let ids = [
            ("request_id", Some(invocation.request_id.as_str())),
            ("trace_id", invocation.trace_id.as_deref()),
        ];
        let properties: Vec<_> = ids
            .into_iter()
            .filter_map(|(name, id)| Some((name, id?.into())))
            .collect();
        self.meter.finish(self.clock.now(), &[], &properties);
        logs::end();
        Ok(answer)
    }
}

impl Worker for JobRunner {
    async fn work(&self, messages: Vec<Arrived>, deadline: Millis) -> Vec<String> {
        let mut failed = Vec::new();
        for message in messages {
            if let Err(error) = self.go_on(&message.body, deadline).await {
                tracing::error!(%error, sqs_message_id = message.sqs_message_id, "a job waits for its message to come back");
                failed.push(message.sqs_message_id);
            }
        }
        failed
    }
}
