//! The engine as the suites want it: a deployment of its own on an emulator that this test process starts.

mod activity;
mod filed;
mod moved;
mod queues;
mod wall;

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use async_trait::async_trait;
use aws_config::{BehaviorVersion, Region, SdkConfig};
use aws_sdk_dynamodb::config::Credentials;
use storybus_aws::{Aws, Config};
use storybus_core::domain::time::Millis;
use storybus_core::ports::{Clock, Random};
use storybus_testaws::{Emulator, tables};
use storybus_testkit::simulation::by_length;
use storybus_testkit::suite::{Ability, Engine, EngineStores, Factory, World};
use storybus_testkit::{FakeClock, PlainHasher, SeededRandom};

use activity::Followed;
use filed::{Filed, Filing};
use moved::{Moved, Moving};
use wall::Wall;

/// The emulator's one account.
const ACCOUNT: &str = "000000000000";
const REGION: &str = "us-east-1";

/// Where the one emulator of this process listens.
pub(crate) fn address() -> &'static str {
    static EMULATOR: LazyLock<Emulator> = LazyLock::new(Emulator::start);
    &EMULATOR.address
}

/// Settings that reach the emulator.
pub(crate) fn shared() -> SdkConfig {
    shared_at(address())
}

/// Settings that reach it by another address.
pub(crate) fn shared_at(endpoint: &str) -> SdkConfig {
    // The tests run side by side, and all need topics and queues: AWS's limits are for those that ask for them.
    shared_as("unlimited", endpoint)
}

/// Settings with an access key of this name.
pub(crate) fn shared_as(key: &str, endpoint: &str) -> SdkConfig {
    SdkConfig::builder()
        .behavior_version(BehaviorVersion::latest())
        .region(Region::new(REGION))
        .endpoint_url(endpoint)
        // The default client would read all root certificates, for each of hundreds of clients.
        .http_client(aws_smithy_http_client::Builder::new().build_http())
        .credentials_provider(aws_sdk_dynamodb::config::SharedCredentialsProvider::new(
            Credentials::new(key, "test", None, None, "tests"),
        ))
        .build()
}

/// A fresh deployment: names that no other has, its tables and queues.
pub(crate) async fn deployment() -> Aws {
    let aws = ledger().await;
    tables::archive(&shared(), &aws.config().archive_table).await;
    create_queues(aws.config()).await;
    aws
}

/// Creates the queues that the template has.
pub(crate) async fn create_queues(config: &Config) {
    queues::create(&shared(), config).await;
}

/// One that has the bus's table alone.
pub(crate) async fn ledger() -> Aws {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let prefix = format!("t{}", NEXT.fetch_add(1, Ordering::Relaxed));
    let config = Config {
        table: format!("{prefix}-bus"),
        archive_table: format!("{prefix}-archive"),
        signing_keys: format!("{prefix}-signing-keys"),
        prefix,
        partition: "aws".to_owned(),
        region: REGION.to_owned(),
        account: ACCOUNT.to_owned(),
        queue_endpoint: address().to_owned(),
        archive_retention: Duration::from_secs(30 * 24 * 3600),
        archive_settle: Duration::ZERO,
        alarm_topic: None,
    };
    // The emulator answers all tests in one thread, so a function's time limits would measure the machine.
    // A test of those limits builds its own clients.
    let aws = Aws::for_slow_calls(&shared(), config);
    tables::bus(&shared(), &aws.config().table).await;
    aws
}

/// Randomness that no other engine has: the emulator knows the names of writes of all tables.
pub(crate) fn random() -> Arc<dyn Random> {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    let seed = NEXT
        .fetch_add(1, Ordering::Relaxed)
        .wrapping_mul(0x1234_5678_9ABC_DEF1);
    Arc::new(SeededRandom::new(seed))
}

/// An engine on a deployment of its own.
pub(crate) struct AwsEngine {
    aws: Aws,
    clock: FakeClock,
    random: Arc<dyn Random>,
    activity: Arc<Followed>,
    filing: Arc<Filing>,
}

impl AwsEngine {
    pub(crate) async fn on(aws: Aws, clock: FakeClock) -> Self {
        let random = random();
        aws.make_seal(&*random).await.unwrap();
        let activity = Followed::new(aws.activity(Arc::new(clock.clone())));
        let filing = Filing::new(&shared(), aws.config(), aws.archiver());
        Self {
            activity: Arc::new(activity),
            filing: Arc::new(filing),
            aws,
            clock,
            random,
        }
    }
}

#[async_trait]
impl Engine for AwsEngine {
    fn stores(&self) -> EngineStores {
        let (aws, random) = (&self.aws, &self.random);
        let clock: Arc<dyn Clock> = Arc::new(self.clock.clone());
        let connections = Arc::new(aws.connections(clock.clone(), random.clone()));
        let mover = aws.mover(connections.clone(), clock.clone());
        let moving = Moving::new(&shared(), aws.config(), mover);
        let archive = Arc::new(aws.archive(Arc::new(Wall(self.clock.clone()))));
        let queues = aws.queues(
            connections.clone(),
            archive.clone(),
            clock.clone(),
            random.clone(),
        );
        let ports = aws.ports(clock.clone(), random.clone(), Arc::new(PlainHasher));
        EngineStores {
            activity: self.activity.clone(),
            queues: Arc::new(Moved {
                port: queues,
                moving: moving.clone(),
                filing: self.filing.clone(),
            }),
            queue_control: Arc::new(Moved {
                port: aws.queue_control(clock.clone()),
                moving: moving.clone(),
                filing: self.filing.clone(),
            }),
            dead_letters: Arc::new(Moved {
                port: aws.dead_letters(clock),
                moving,
                filing: self.filing.clone(),
            }),
            snapshots: archive.clone(),
            eraser: archive.clone(),
            archive: Arc::new(Filed {
                archive,
                filing: self.filing.clone(),
            }),
            ..ports.stores
        }
    }

    async fn reopen(&mut self) {
        unreachable!("there is nothing that could be closed")
    }

    async fn sweep(&self) {
        let sweeper = self
            .aws
            .sweeper(Arc::new(self.clock.clone()), self.random.clone());
        assert_eq!(sweeper.sweep().await.unwrap().unsettled, 0);
        sweeper.purge_deleted_workspaces().await.unwrap();
    }

    async fn settle(&self) {
        self.activity.settle().await;
        self.filing.all().await;
    }
}

/// Makes them.
pub(crate) struct AwsFactory;

#[async_trait]
impl Factory for AwsFactory {
    async fn engine(&self, clock: FakeClock) -> Box<dyn Engine> {
        Box::new(AwsEngine::on(deployment().await, clock).await)
    }

    fn begins(&self) -> Millis {
        // a whole second: DynamoDB keeps no other times of expiry, and the bus rounds them up
        Millis(wall::now().0 / 1000 * 1000)
    }

    /// The archive reads at most 1,000 at a time. The strict emulator also ends smaller pages early.
    fn many(&self) -> u64 {
        by_length(220, 1100, 1100)
    }

    fn lacks(&self) -> &[Ability] {
        crate::conformance::LACKS
    }
}

/// A deployment with a clock that begins at the emulator's time.
pub(crate) struct Deployed {
    pub(crate) aws: Aws,
    pub(crate) clock: FakeClock,
}

impl Deployed {
    pub(crate) async fn new() -> Self {
        Self {
            aws: deployment().await,
            clock: FakeClock::at(AwsFactory.begins()),
        }
    }

    /// The ports of one function instance, which shares no memory with the others.
    pub(crate) async fn instance(&self) -> World {
        let engine = AwsEngine::on(self.aws.clone(), self.clock.clone()).await;
        World::new(Box::new(engine), self.clock.clone())
    }
}
