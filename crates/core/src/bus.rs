//! The bus: its ports and its settings.

use std::collections::HashMap;
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use storybus_protocol::health::BusHealth;

use crate::domain::connection::Rate;
use crate::domain::networks::Networks;
use crate::domain::record::Token;
use crate::domain::time::Millis;
use crate::ops::met_stories::MetStories;
use crate::ops::token_cache::TokenCache;
use crate::ports::{
    BusEvent, BusObserver, Clock, Endpoints, EngineStores, Random, Rates, SecretHasher, SigningKeys,
};

/// What the bus runs on: an engine, to which it dereferences, and the ports of the host.
#[derive(Clone)]
pub struct Ports {
    /// Time.
    pub clock: Arc<dyn Clock>,
    /// Randomness.
    pub random: Arc<dyn Random>,
    /// The engine.
    pub stores: EngineStores,
    /// Token buckets.
    pub rates: Arc<dyn Rates>,
    /// Hashes of secrets.
    pub hasher: Arc<dyn SecretHasher>,
    /// Keys of access tokens.
    pub keys: Arc<dyn SigningKeys>,
}

impl Deref for Ports {
    type Target = EngineStores;

    fn deref(&self) -> &EngineStores {
        &self.stores
    }
}

impl DerefMut for Ports {
    fn deref_mut(&mut self) -> &mut EngineStores {
        &mut self.stores
    }
}

/// The times of the publish protocol, and who the bus says it is.
///
/// The order `publish_timeout < publish_limit < window` is what keeps a slow attempt from publishing after a retry took
/// over, at any window.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    /// How long an attempt holds its claim: 30 s, but for tests.
    pub window: Duration,
    /// A publication must have ended this long after the record was written.
    pub publish_limit: Duration,
    /// How long one call of the topic may take.
    pub publish_timeout: Duration,
    /// How long a publish waits for a running attempt at the same message, or at another snapshot of its story, before it
    /// answers that the client should retry.
    pub contention_wait: Duration,
    /// `iss` of the access tokens. Without it, a token names the base URL that its client has used, and tokens of any `iss` are
    /// valid: the bus has signed them all.
    pub issuer: Option<String>,
    /// `aud` of the access tokens.
    pub audience: String,
    /// How many failed log-ins are checked.
    pub log_ins: LogInLimits,
    /// Where push endpoints may be, besides the public internet.
    pub push_networks: Networks,
    /// Further AWS accounts whose roles may read a consumer's queue.
    pub reader_accounts: Vec<String>,
    /// Whether messages are pushed. A restored copy must not post to the live endpoints.
    pub pushes: bool,
}

/// How many failed log-ins are checked. Those that are being checked count too, because each of them may fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogInLimits {
    /// Of one client from one address.
    pub client: Rate,
    /// From one address, whatever the client, unless the client has logged in from there before: an address that tries many ids must not
    /// keep the hasher from those who are known.
    pub address: Rate,
}

impl LogInLimits {
    /// For one process, whose publishes share the processor with its log-ins.
    pub const PROCESS: Self = Self {
        client: Rate {
            per_second: 1,
            burst: 10,
        },
        address: Rate {
            per_second: 2,
            burst: 50,
        },
    };
    /// For Lambda, where log-ins run in separate instances and cannot queue. The limits allow a hundred workers of
    /// one client to start at once.
    pub const FUNCTIONS: Self = Self {
        client: Rate {
            per_second: 1,
            burst: 100,
        },
        address: Rate {
            per_second: 2,
            burst: 500,
        },
    };
}

impl Settings {
    /// The settings for a window. At 30 s: a publication ends within 10 s, each call of it within 5 s.
    #[must_use]
    pub fn with_window(window: Duration) -> Self {
        Self {
            window,
            publish_limit: window / 3,
            publish_timeout: window / 6,
            contention_wait: Duration::from_millis(1500).min(window / 3),
            issuer: None,
            audience: "storybus".to_owned(),
            log_ins: LogInLimits::PROCESS,
            push_networks: Networks::default(),
            reader_accounts: Vec::new(),
            pushes: true,
        }
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self::with_window(Duration::from_secs(30))
    }
}

/// Tells what only the host knows about the health of the bus.
pub type HostHealth = Arc<dyn Fn() -> BusHealth + Send + Sync>;

/// The bus. Cheap to clone; every operation is a method, in the module of [`ops`](crate::ops) that is named after it.
#[derive(Clone)]
pub struct Bus {
    pub(crate) ports: Ports,
    pub(crate) settings: Settings,
    pub(crate) tokens: Arc<TokenCache>,
    /// When this process last recorded each kind of call of each consumer.
    pub(crate) recorded_calls: Arc<Mutex<HashMap<String, Millis>>>,
    pub(crate) met_stories: Arc<MetStories>,
    /// Where test requests go. Most functions on AWS post nothing, and are smaller without it.
    pub(crate) test_endpoints: Option<Arc<dyn Endpoints>>,
    observer: Option<Arc<dyn BusObserver>>,
    host_health: HostHealth,
}

impl Bus {
    /// A bus on these ports.
    #[must_use]
    pub fn new(ports: Ports, settings: Settings) -> Self {
        Self {
            ports,
            settings,
            tokens: Arc::default(),
            recorded_calls: Arc::default(),
            met_stories: Arc::default(),
            test_endpoints: None,
            observer: None,
            host_health: Arc::new(BusHealth::default),
        }
    }

    /// The same bus, able to send test requests to the consumers' endpoints.
    #[must_use]
    pub fn with_test_endpoints(self, endpoints: Arc<dyn Endpoints>) -> Self {
        Self {
            test_endpoints: Some(endpoints),
            ..self
        }
    }

    /// The same bus, reporting its events to this observer.
    #[must_use]
    pub fn with_observer(mut self, observer: Arc<dyn BusObserver>) -> Self {
        self.observer = Some(observer);
        self
    }

    /// The same bus, asking its host for its own health.
    #[must_use]
    pub fn with_host_health(mut self, host_health: HostHealth) -> Self {
        self.host_health = host_health;
        self
    }

    /// What concerns the whole bus.
    #[must_use]
    pub fn health(&self) -> BusHealth {
        (self.host_health)()
    }

    pub(crate) fn notify(&self, event: BusEvent<'_>) {
        if let Some(observer) = &self.observer {
            observer.notify(event);
        }
    }

    /// The same bus with ports changed: a fault switch wraps some of them for one request.
    #[must_use]
    pub fn with_ports(&self, change: impl FnOnce(&mut Ports)) -> Self {
        let mut bus = self.clone();
        change(&mut bus.ports);
        bus
    }

    /// What it runs on.
    #[must_use]
    pub fn ports(&self) -> &Ports {
        &self.ports
    }

    /// Its settings.
    #[must_use]
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// A token that was never used.
    pub fn fresh_token(&self) -> Token {
        let mut bytes = [0; 16];
        self.ports.random.fill(&mut bytes);
        Token(bytes)
    }

    /// A pause between half and the whole of `span`, so that rivals do not meet again.
    pub(crate) fn spread(&self, span: Duration) -> Duration {
        let mut byte = [0];
        self.ports.random.fill(&mut byte);
        span / 2 + span * u32::from(byte[0]) / 512
    }
}
