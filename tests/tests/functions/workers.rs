//! Lambda deletes each message that a worker does not report as failed. So AWS refuses each call of each
//! worker in turn, and the message must come again unless its work is done.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aws_sdk_dynamodb::types::AttributeValue;
use serde_json::json;
use serde_json::value::RawValue;
use storybus_aws::{Arrived, Aws};
use storybus_core::Bus;
use storybus_core::domain::record::{StoryKey, story_digest};
use storybus_core::ops::admin::ConsumerMembers;
use storybus_core::ops::push::Order;
use storybus_lambda::metrics::Meter;
use storybus_lambda::ports::{OsRandom, WallClock};
use storybus_lambda::queue::BatchAnswer;
use storybus_lambda::{Deployment, Handler, Invocation, Settings, functions, wiring};
use storybus_protocol::rights::{ControlQueue, Redeliver};
use storybus_testaws::wire::Message;
use storybus_testaws::{Proxy, locked};
use storybus_tests::{Answer, Fault, Function, Plan, Stack, Where, queue};
use tokio::net::TcpListener;

/// The bus does not retry a call after this answer.
pub(crate) const REFUSED: Fault = Fault::Answered(400, "AccessDeniedException");

/// A stack whose workers run in this process, behind a proxy.
struct Workers {
    stack: Stack,
    proxy: Proxy,
    deployment: Deployment,
    publisher: Function,
    published: AtomicU32,
}

impl Workers {
    async fn start() -> Self {
        let stack = Stack::start(Duration::from_secs(30)).await;
        let proxy = Proxy::start(&stack.address);
        let mut environment = stack.environment();
        environment.push(("STORYBUS_PUSH_ALLOW".to_owned(), "127.0.0.1".to_owned()));
        let variable = |name: &str| environment.iter().find(|it| it.0 == name).map(|it| it.1.clone());
        let settings = Settings::read(variable).unwrap();
        let shared = stack.shared.to_builder().endpoint_url(proxy.address()).build();
        let deployment = Deployment {
            aws: Aws::for_slow_calls(&shared, settings.config.clone()),
            clock: Arc::new(WallClock::default()),
            random: Arc::new(OsRandom),
            meter: Meter::new("proof", "proof", Arc::new(|_: &str| {})),
            settings,
        };
        Self {
            publisher: stack.function(crate::publish::BINARY, Plan::default()).await,
            published: AtomicU32::default(),
            stack,
            proxy,
            deployment,
        }
    }

    /// Publishes so many snapshots of a new story, and returns its id.
    async fn publish(&self, count: u32) -> String {
        let story = self.published.fetch_add(1, Ordering::Relaxed);
        let id = |n: u32| format!("{story:08x}-0000-4000-8000-{n:012x}");
        for sequence in 1..=count {
            let payload = json!({
                "story_id": id(0),
                "slug": "S",
                "headline": "H",
                "story_type": "PLANNED",
                "sequence_number": sequence,
                "updated_at": "2026-09-11T16:41:00Z",
            });
            let body = Stack::envelope(&id(sequence), &id(0), "story.context", &payload);
            let ended = self
                .publisher
                .invoke(self.stack.publish(&body), Duration::from_secs(15))
                .await;
            assert_eq!(Answer::of(&ended).map(|it| it.status), Some(202), "{ended:?}");
        }
        id(0)
    }

    /// Invokes a worker while AWS refuses one of its calls. Returns its answer, and whether it made that call.
    async fn invoke<H: Handler>(
        &self,
        worker: &H,
        event: String,
        refused: Option<usize>,
    ) -> (Option<H::Answer>, bool) {
        let plan = refused.map(|call| Plan::at(Where::Call(call), REFUSED));
        self.proxy.plan(plan.unwrap_or_default());
        let invocation = Invocation {
            request_id: "r-1".to_owned(),
            deadline: self.deployment.clock.now().plus(Duration::from_secs(120)),
            trace_id: None,
        };
        let event = RawValue::from_string(event).unwrap();
        let answer = worker.handle(&event, &invocation).await.ok();
        let was_refused = *self.proxy.struck().borrow();
        self.proxy.plan(Plan::default());
        (answer, was_refused)
    }

    /// The same with a batch. Returns the messages that come again.
    async fn work(
        &self,
        worker: &impl Handler<Answer = BatchAnswer>,
        batch: &[Arrived],
        refused: Option<usize>,
    ) -> (Vec<Arrived>, bool) {
        let (answer, was_refused) = self.invoke(worker, queue::event(batch), refused).await;
        let failures = answer.unwrap().batch_item_failures;
        let mut again = batch.to_vec();
        again.retain(|message| {
            failures
                .iter()
                .any(|it| it.item_identifier == message.sqs_message_id)
        });
        (again, was_refused)
    }

    /// The same for a worker that needs each of its calls. It then gets the messages that come again.
    async fn work_until_done(
        &self,
        worker: &impl Handler<Answer = BatchAnswer>,
        batch: &[Arrived],
        call: usize,
    ) -> bool {
        let (again, was_refused) = self.work(worker, batch, Some(call)).await;
        assert_eq!(!again.is_empty(), was_refused, "call {call}");
        assert_eq!(self.work(worker, &again, None).await.0, [], "call {call}");
        was_refused
    }

    fn consumers_queue(&self) -> String {
        self.stack.aws.config().queue_name(&self.stack.consumer)
    }

    async fn dead_letters(&self) -> u64 {
        let queue = self.stack.queue(&self.stack.consumer);
        self.stack
            .bus
            .ports()
            .queues
            .counts(&queue)
            .await
            .unwrap()
            .dead_lettered
    }
}

/// Runs a case for each call, until the worker no longer makes that call.
async fn at_each_call(case: impl AsyncFn(usize) -> bool) {
    let mut call = 0;
    while case(call).await {
        call += 1;
    }
    assert!(call > 0, "the worker made no call");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_comes_again_whichever_call_of_its_worker_fails() {
    let workers = Workers::start().await;
    Box::pin(of_dead_letters(&workers)).await;
    Box::pin(of_the_archive(&workers)).await;
    Box::pin(of_the_activity(&workers)).await;
    Box::pin(of_push(&workers)).await;
}

async fn of_dead_letters(workers: &Workers) {
    let (stack, config) = (&workers.stack, workers.stack.aws.config());
    let dynamodb = aws_sdk_dynamodb::Client::new(&stack.shared);
    at_each_call(async |call| {
        workers.publish(2).await;
        let mut batch = stack.drain(&workers.consumers_queue()).await;
        for message in &mut batch {
            message.source_queue = Some(config.queue_arn(&workers.consumers_queue()));
        }
        // The second was rejected when only the queue had its bytes, so the worker makes other calls for it.
        let rejection = [
            ("pk", format!("REJECTED#{}", stack.consumer)),
            ("sk", batch[1].sqs_message_id.clone()),
            ("reason", "no".to_owned()),
        ];
        let item = rejection.map(|(name, value)| (name.to_owned(), AttributeValue::S(value)));
        let put = dynamodb.put_item().table_name(&config.table);
        put.set_item(Some(item.into())).send().await.unwrap();

        let before = workers.dead_letters().await;
        let worker = functions::dead_letters(&workers.deployment);
        let was_refused = workers.work_until_done(&worker, &batch, call).await;
        assert_eq!(workers.dead_letters().await, before + 2, "call {call}");
        was_refused
    })
    .await;
}

async fn of_the_archive(workers: &Workers) {
    let (stack, ports) = (&workers.stack, workers.stack.bus.ports());
    let queue = stack.aws.config().archive_queue_name();
    stack.drain(&queue).await;
    at_each_call(async |call| {
        let story = StoryKey {
            workspace: stack.workspace.clone(),
            digest: story_digest(&workers.publish(2).await),
        };
        let batch = stack.drain(&queue).await;
        let worker = functions::archive(&workers.deployment);
        let (again, was_refused) = workers.work(&worker, &batch, Some(call)).await;
        // The consumer is new, so it gets a copy. If that is refused, an alarm takes the place of a retry.
        let undelivered = stack.aws.config().undelivered_name(&stack.consumer);
        let is_reported = !stack.drain(&undelivered).await.is_empty();
        assert_eq!(again.is_empty() == is_reported, was_refused, "call {call}");
        assert_eq!(workers.work(&worker, &again, None).await.0, [], "call {call}");
        for message in &batch {
            let found = ports
                .archive
                .find(&stack.workspace, message.message_id().unwrap());
            assert_eq!(found.await.unwrap().len(), 1, "call {call}");
        }
        let last = ports.snapshots.message_ids(&[story]).await.unwrap();
        assert_eq!(last, [batch[1].message_id().ok()], "call {call}");
        was_refused
    })
    .await;
}

/// Lambda repeats an invocation that has failed.
async fn of_the_activity(workers: &Workers) {
    let event = include_str!("../../../events/others/activity.json");
    at_each_call(async |call| {
        let worker = functions::activity(&workers.deployment);
        let (answer, was_refused) = workers.invoke(&worker, event.to_owned(), Some(call)).await;
        assert_eq!(answer.is_none(), was_refused, "call {call}");
        was_refused
    })
    .await;
}

/// An endpoint that answers with the status at the start of the path. Returns its URL, and the bodies that it has accepted.
async fn endpoint() -> (String, Arc<Mutex<Vec<Vec<u8>>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let accepted = Arc::<Mutex<Vec<_>>>::default();
    let noted = Arc::clone(&accepted);
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let request = Message::read(&mut stream).await.unwrap();
            let status = request.asked().1[1..4].parse().unwrap();
            if status == 200 {
                locked(&noted).push(request.body);
            }
            Message::answer(status, &[], "").write(&mut stream).await;
        }
    });
    (url, accepted)
}

/// Some of its calls only keep its books, so a message may also be delivered, or be a dead letter.
async fn of_push(workers: &Workers) {
    let (stack, queue) = (&workers.stack, workers.consumers_queue());
    let (workspace, consumer) = (stack.workspace.as_str(), stack.consumer.as_str());
    let bus = Bus::new(
        wiring::all(&workers.deployment),
        workers.deployment.settings.bus(),
    );
    let sqs = aws_sdk_sqs::Client::new(&stack.shared);
    let queue_url = stack.aws.config().queue_url(&queue);
    let (url, accepted) = endpoint().await;
    let receive = async || {
        let mut message = stack.take_one(&queue).await.unwrap();
        message.event_source = Some(stack.aws.config().queue_arn(&queue));
        [message]
    };
    // With a new URL, the bus forgets the failures of the case before.
    let begin = async |status: u16, call: usize| {
        let members = ConsumerMembers {
            push_url: Some(Some(format!("{url}/{status}/{call}"))),
            ..ConsumerMembers::default()
        };
        bus.as_host()
            .queue(workspace, consumer, ControlQueue)
            .await
            .unwrap()
            .consumer_update(&members)
            .await
            .unwrap();
        sqs.purge_queue().queue_url(&queue_url).send().await.unwrap();
        workers.publish(1).await;
        receive().await
    };
    let push = async |batch: &[Arrived], refused| {
        let worker = functions::push(&workers.deployment);
        let (again, was_refused) = workers.work(&worker, batch, refused).await;
        (!again.is_empty(), was_refused)
    };
    at_each_call(async |call| {
        let mut batch = begin(200, call).await.to_vec();
        workers.publish(1).await;
        batch.extend(receive().await);
        let worker = functions::push(&workers.deployment);
        let (again, was_refused) = workers.work(&worker, &batch, Some(call)).await;
        for message in &batch {
            let is_delivered = locked(&accepted).contains(&message.body.clone().into_bytes());
            assert_eq!(again.contains(message), !is_delivered, "call {call}");
            assert!(is_delivered || was_refused);
        }
        was_refused
    })
    .await;
    at_each_call(async |call| {
        let (comes_again, was_refused) = push(&begin(500, call).await, Some(call)).await;
        assert!(comes_again, "call {call}");
        was_refused
    })
    .await;
    at_each_call(async |call| {
        let batch = begin(503, call).await;
        push(&batch, None).await;
        let id = batch[0].message_id().unwrap().to_string();
        bus.as_host()
            .queue(workspace, consumer, Redeliver)
            .await
            .unwrap()
            .push_order(id.parse(), Order::DeadLetter)
            .await
            .unwrap();
        // The queue hides it for the pause after its failure. On a slow machine, that is over and SQS refuses this.
        let show = sqs
            .change_message_visibility()
            .queue_url(&queue_url)
            .visibility_timeout(0);
        drop(
            show.set_receipt_handle(batch[0].receipt_handle.clone())
                .send()
                .await,
        );
        let before = workers.dead_letters().await;
        let (comes_again, was_refused) = push(&receive().await, Some(call)).await;
        let is_dead_letter = workers.dead_letters().await > before;
        assert!(is_dead_letter || (comes_again && was_refused), "call {call}");
        was_refused
    })
    .await;
}
