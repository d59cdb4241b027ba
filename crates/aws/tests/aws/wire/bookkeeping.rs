//! Writes for hints and statistics, while DynamoDB throttles them or does not answer.
//!
//! The tests count tries instead of measuring time: a busy machine makes fewer tries, never more.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use storybus_aws::Aws;
use storybus_core::domain::connection::{Push, Role};
use storybus_core::domain::delivery::{Delivery, QueueKey, Settled};
use storybus_core::domain::webhook::{Reply, Request};
use storybus_core::ops::Caller;
use storybus_core::ops::pull::ReceiveRequest;
use storybus_core::ops::push::Pusher;
use storybus_core::ports::Endpoints;
use storybus_core::{Bus, Ports, Settings};
use storybus_testaws::{Fault, Plan, Proxy};
use storybus_testkit::suite::{World, sample};
use storybus_testkit::{Memory, PlainHasher};

use crate::engine::{self, Deployed, random};

const STORIES: usize = 10;

/// Each fault, with the most tries of one write that fit into the time for bookkeeping.
const FAULTS: [(Fault, usize); 2] = [(Fault::Answered(400, "ThrottlingException"), 7), (Fault::Hang, 1)];

/// A queue whose stories have each failed once, and ports whose writes meet a fault.
struct Troubled {
    world: World,
    queue: QueueKey,
    ports: Ports,
    proxy: Proxy,
}

impl Troubled {
    async fn new(fault: Fault) -> Self {
        let deployed = Deployed::new().await;
        let world = deployed.instance().await;
        let queue = world.queue().await;
        for n in 1..=STORIES as u64 {
            world.send_to(&queue, n, n).await;
        }
        let held = world.receive(&queue, STORIES).await;
        world.release(&queue, &held, Duration::ZERO).await;
        let proxy = Proxy::start(engine::address());
        proxy.plan(Plan {
            once: None,
            always: Some(("PutItem", fault)),
        });
        let aws = Aws::for_command(&engine::shared_at(proxy.address()), deployed.aws.config().clone());
        let ports = aws.ports(Arc::new(deployed.clock.clone()), random(), Arc::new(PlainHasher));
        Self {
            world,
            queue,
            ports,
            proxy,
        }
    }

    fn bus(&self) -> Bus {
        Bus::new(self.ports.clone(), Settings::default())
    }

    /// Gives the consumer an endpoint, in a registry in memory: AWS's would want a function for it.
    async fn give_endpoint(&mut self) {
        let caller = self.consumer().await;
        let mut connection = (*caller.connection).clone();
        if let Role::Consumer(consumer) = &mut connection.role {
            consumer.push = Some(Box::new(Push {
                url: "https://cms.example/hook".to_owned(),
                secrets: Vec::new(),
                revision: 1,
                headers: Vec::new(),
                concurrency: None,
                trust: None,
            }));
        }
        let registry = Memory::new(self.ports.clock.clone()).stores();
        let audit = sample::audit("consumer.create", &[], self.world.now());
        let created = registry.workspaces.create(&caller.workspace, &audit).await;
        created.unwrap();
        registry.connections.create(&connection, &audit).await.unwrap();
        self.ports.connections = registry.connections;
    }

    async fn consumer(&self) -> Caller {
        let workspace = self.world.workspaces().get(&self.queue.workspace).await;
        let consumer = self.world.connections().get(&self.queue.consumer).await;
        Caller::new(workspace.unwrap().unwrap(), consumer.unwrap().unwrap())
    }

    /// Asserts that no more than so many writes were tried, each no more than so often.
    fn assert_tried(&self, writes: usize, tries: usize) {
        let seen = self.proxy.seen();
        let tried = seen.iter().filter(|name| *name == "PutItem").count();
        assert!((1..=writes * tries).contains(&tried), "{tried} tries: {seen:?}");
    }
}

fn handles(deliveries: &[Delivery]) -> Vec<String> {
    deliveries.iter().map(|it| it.receipt_handle.clone()).collect()
}

#[tokio::test]
async fn a_receive_does_not_wait_for_its_notes() {
    for (fault, tries) in FAULTS {
        let troubled = Troubled::new(fault).await;
        let consumer = troubled.consumer().await;
        let received = troubled
            .bus()
            .receive(&consumer, &ReceiveRequest::default())
            .await;
        assert_eq!(received.unwrap().len(), STORIES, "{fault:?}");
        // A note for each story, and the time of the call.
        troubled.assert_tried(STORIES + 1, tries);
    }
}

#[tokio::test]
async fn an_acknowledgment_does_not_wait_for_its_notes() {
    for (fault, tries) in FAULTS {
        let troubled = Troubled::new(fault).await;
        let held = troubled.world.receive(&troubled.queue, STORIES).await;
        let consumer = troubled.consumer().await;
        let settled = troubled.bus().acknowledge(&consumer, &handles(&held)).await;
        assert_eq!(settled.unwrap(), [Settled::Done; STORIES], "{fault:?}");
        // A note for each message, and the time of the call.
        troubled.assert_tried(STORIES + 1, tries);
    }
}

struct Accepting;

#[async_trait]
impl Endpoints for Accepting {
    async fn post(&self, _: Request<'_>, _: Duration) -> Reply {
        Reply::Answered {
            status: 204,
            retry_after: None,
            body: String::new(),
        }
    }
}

#[tokio::test]
async fn a_push_does_not_wait_for_its_notes() {
    for (fault, tries) in FAULTS {
        let mut troubled = Troubled::new(fault).await;
        troubled.give_endpoint().await;
        let world = &troubled.world;
        let queue = &troubled.queue;
        let held = world.receive(queue, STORIES).await;
        let pusher = Pusher::new(troubled.bus(), Arc::new(Accepting), queue.clone());
        let deadline = world.now().plus(Duration::from_secs(60));
        assert!(pusher.push_batch(&held, deadline).await.is_empty(), "{fault:?}");
        let counts = world.counts(queue).await;
        assert_eq!(counts.visible + counts.in_flight, 0, "{fault:?}");
        // Two notes for each message, and the state of the endpoint once for all.
        troubled.assert_tried(2 * STORIES + 1, tries);
    }
}
