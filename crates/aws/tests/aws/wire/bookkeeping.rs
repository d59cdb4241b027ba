//! Tests that writes which only serve hints and statistics do not hold up a delivery while DynamoDB
//! throttles them or does not answer.
//!
//! The tests count attempts instead of measuring time: a busy machine makes fewer attempts, never
//! more.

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

/// Each fault, and how many attempts of one write can be made before the bus abandons that write.
const FAULTS: [(Fault, usize); 2] = [(Fault::Answered(400, "ThrottlingException"), 7), (Fault::Hang, 1)];

/// A queue in which every message has been received and returned once, and ports whose `PutItem`
/// calls all get a fault.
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

    /// Gives the consumer a push endpoint. This uses an in-memory registry, because the AWS one
    /// would try to create an event source mapping.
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
                oauth2: None,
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

    /// Asserts that `PutItem` was called at least once, and at most `writes * tries` times.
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
        // One write for each story's repeated receive, and one for the time of the consumer's last
        // call.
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
        // One write for each acknowledged message, and one for the time of the consumer's last
        // call.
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
        // Two writes for each message, and one for the state of the endpoint.
        troubled.assert_tried(2 * STORIES + 1, tries);
    }
}
