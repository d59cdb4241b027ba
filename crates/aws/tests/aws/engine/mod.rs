//! Sets up the AWS engine for the shared test suites. Each engine gets its own tables and queues,
//! on an emulator that this test process starts.

mod activity;
mod filed;
mod moved;
mod queues;
pub(crate) mod wall;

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
use filed::{Filed, FiledConnections, Filing};
use moved::{Moved, Moving};
use wall::Wall;

/// The id of the emulator's only AWS account.
const ACCOUNT: &str = "000000000000";
const REGION: &str = "us-east-1";

/// Returns the address of the emulator, which the first call starts and all tests share.
pub(crate) fn address() -> &'static str {
    static EMULATOR: LazyLock<Emulator> = LazyLock::new(Emulator::start);
    &EMULATOR.address
}

/// The SDK configuration for the emulator.
pub(crate) fn shared() -> SdkConfig {
    shared_at(address())
}

/// The SDK configuration for reaching the emulator through another address, such as a proxy's.
pub(crate) fn shared_at(endpoint: &str) -> SdkConfig {
    // This access key exempts a test from the AWS throttles and delays that the emulator imitates,
    // because the tests run in parallel and all create topics and queues. A test of those limits
    // uses another key.
    shared_as("unlimited", endpoint)
}

/// The SDK configuration with this access key id and endpoint.
pub(crate) fn shared_as(key: &str, endpoint: &str) -> SdkConfig {
    SdkConfig::builder()
        .behavior_version(BehaviorVersion::latest())
        .region(Region::new(REGION))
        .endpoint_url(endpoint)
        // The default HTTP client would load all root certificates, once for each of hundreds of
        // clients.
        .http_client(aws_smithy_http_client::Builder::new().build_http())
        .credentials_provider(aws_sdk_dynamodb::config::SharedCredentialsProvider::new(
            Credentials::new(key, "test", None, None, "tests"),
        ))
        .build()
}

/// Creates a deployment with unique resource names, both tables and the stack's queues.
pub(crate) async fn deployment() -> Aws {
    let aws = ledger().await;
    tables::archive(&shared(), &aws.config().archive_table).await;
    create_queues(aws.config()).await;
    aws
}

/// Creates the queues that the stack's template would create.
pub(crate) async fn create_queues(config: &Config) {
    queues::create(&shared(), config).await;
}

/// Creates a deployment that has only the bus's main table, which is enough for the ledger.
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
    // The emulator answers all tests in one thread, so on a busy machine healthy calls would exceed
    // the short timeouts that the Lambda functions use. A test of those timeouts builds its own
    // clients.
    let aws = Aws::for_slow_calls(&shared(), config);
    tables::bus(&shared(), &aws.config().table).await;
    aws
}

/// Returns a random generator with a unique seed. Transactions get their idempotency tokens from
/// it, and the emulator compares those across all tables, so two engines must not share a seed.
pub(crate) fn random() -> Arc<dyn Random> {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    let seed = NEXT
        .fetch_add(1, Ordering::Relaxed)
        .wrapping_mul(0x1234_5678_9ABC_DEF1);
    Arc::new(SeededRandom::new(seed))
}

/// The AWS engine on one test deployment.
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
            connections: Arc::new(FiledConnections {
                port: connections,
                filing: self.filing.clone(),
            }),
            snapshots: archive.clone(),
            takedowns: Arc::new(aws.takedowns()),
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

/// Creates an [`AwsEngine`] on a new deployment for each test.
pub(crate) struct AwsFactory;

#[async_trait]
impl Factory for AwsFactory {
    async fn engine(&self, clock: FakeClock) -> Box<dyn Engine> {
        Box::new(AwsEngine::on(deployment().await, clock).await)
    }

    fn begins(&self) -> Millis {
        // Start on a whole second. A DynamoDB TTL has no finer resolution, and the bus rounds it
        // up.
        Millis(wall::now().0 / 1000 * 1000)
    }

    /// The long runs use more messages than the archive's largest page of 1,000. The short run
    /// still needs several pages, because the strict emulator ends pages early.
    fn many(&self) -> u64 {
        by_length(220, 1100, 1100)
    }

    fn lacks(&self) -> &[Ability] {
        crate::conformance::LACKS
    }
}

/// A deployment with a fake clock that starts at the emulator's time.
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

    /// Creates the ports of one more Lambda instance, which shares no memory with the others.
    pub(crate) async fn instance(&self) -> World {
        let engine = AwsEngine::on(self.aws.clone(), self.clock.clone()).await;
        World::new(Box::new(engine), self.clock.clone())
    }
}
