//! The bus on one machine: the routes of `/v1` on a data directory.
//!
//! A start goes from what can fail without a trace to what cannot be taken back: look whether the credentials file can be
//! written, bind the address, open the directory (one process has it), read or make the keys, make the first clients,
//! serve, hand the credentials over.

mod running;

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use storybus_api::Api;
use storybus_core::domain::connection::Credential;
use storybus_core::domain::networks::Networks;
use storybus_core::{Bus, Ports, Settings};
use storybus_sqlite::{OpenError, Store, StoreOptions, SyncHook};
use storybus_webhook::HttpEndpoints;
use tokio::net::TcpListener;
use tokio::sync::{Notify, mpsc, watch};

use self::running::EarlierStart;
pub use self::running::Running;
use crate::counted::{CountedQueues, ServerObserver};
use crate::data::{CREDENTIALS, FIRST_START, KEYS, is_of_bus};
pub use crate::first_start::DEMO_SYSTEM;
use crate::first_start::FirstStart;
use crate::metrics::Metrics;
use crate::monitoring::Monitoring;
use crate::owner::DirectoryOwner;
use crate::planned_faults::PlannedFaults;
use crate::ports::{Argon2Hasher, FileKeys, KeysError, MemoryRates, OsRandom, SystemClock};
use crate::{
    console, definitions_at_start, definitions_route, jobs, monitoring, planned_faults, push, sqs, sso,
};
use crate::{layers, limits};
use storybus_definitions::Definitions;
use storybus_host::credentials::{Clients, Credentials, Handover};
use storybus_host::listener::{Certificate, Counts, Limits, Listener, Socket};
use storybus_host::loopback::reachable_address;
use storybus_host::{private_file, process};

/// How a bus runs.
#[derive(Debug, Clone)]
pub struct Options {
    /// Where it listens; port 0 is any free port.
    pub address: SocketAddr,
    /// With a certificate it serves HTTPS.
    pub certificate: Option<Certificate>,
    /// The data directory, which is made when it is missing.
    pub data: PathBuf,
    /// How long the archive keeps messages. `None` is as before, or 30 days.
    pub archive_retention: Option<Duration>,
    /// The size of the database above which the oldest archived messages are deleted.
    pub archive_bytes: Option<u64>,
    /// Where the credentials go, if not into the data directory.
    pub credentials_file: Option<PathBuf>,
    /// Makes a workspace, a producer and a consumer to try the bus with.
    pub demo: bool,
    /// The file with the settings of single sign-on.
    pub sso: Option<PathBuf>,
    /// Makes one more operator.
    pub new_operator: bool,
    /// After how long a retry takes over a publish that was begun and not finished.
    pub in_flight: Duration,
    /// The most connections at once. The system's limit of open files may allow fewer.
    pub connections: usize,
    /// Proxies that are believed when they say who their client is.
    pub proxies: Vec<Networks>,
    /// Where push endpoints may be, besides the public internet.
    pub push_networks: Networks,
    /// Who may read `/metrics` without a login, besides this machine.
    pub metrics_networks: Networks,
    /// Whether messages are pushed to the consumers' endpoints.
    pub pushes: bool,
    /// The base URL under which clients reach the bus, if it is not that of `address`.
    pub public_url: Option<String>,
    /// Workspaces and clients to create or update before the first request.
    pub definitions: Option<Definitions>,
    /// Whether operators may apply definitions with fixed ids and secrets.
    pub allow_fixed_secrets: bool,
    /// Whether AWS SDKs may read every queue, without credentials.
    pub sqs: bool,
    /// Whether admins may order lost answers, refusals and second deliveries.
    pub allow_faults: bool,
    /// Whether requests may ask for a fault with `x-storybus-fault`.
    #[cfg(feature = "faults")]
    pub faults: bool,
}

/// Why a bus did not start. Nothing is served, and a later start goes on from where this one ended.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The credentials file cannot be written.
    #[error("the credentials cannot be written to {}: {source}", .file.display())]
    CredentialsFile {
        /// Which.
        file: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// The settings of single sign-on cannot be used.
    #[error("cannot use {} for single sign-on: {reason}", .file.display())]
    Sso {
        /// Which.
        file: PathBuf,
        /// Why.
        reason: String,
    },
    /// The address cannot be had.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// Which.
        address: SocketAddr,
        /// Why.
        source: io::Error,
    },
    /// The data directory cannot be opened.
    #[error("cannot open the data directory {}: {source}", .data.display())]
    Data {
        /// Which.
        data: PathBuf,
        /// Why.
        source: OpenError,
    },
    /// The keys that sign access tokens cannot be used.
    #[error(transparent)]
    Keys(#[from] KeysError),
    /// The first clients were not made, or their credentials not handed over.
    #[error(transparent)]
    Clients(anyhow::Error),
    /// The definitions conflict with what the bus has, or a write failed.
    #[error("cannot apply the definitions: {0:#}")]
    Definitions(anyhow::Error),
    /// The disk failed meanwhile.
    #[error("the disk failed: {0}")]
    Disk(String),
    /// Something broke off that should not.
    #[error("opening the data directory broke off")]
    Aborted,
}

/// Prepares a bus, which may take long, and returns the future that starts it.
///
/// The preparation can be dropped. Do not drop the start: it answers requests and hands out credentials
/// before it is done.
///
/// # Errors
///
/// See [`StartError`].
pub async fn prepare(
    options: &Options,
) -> Result<impl Future<Output = Result<Running, StartError>>, StartError> {
    prepare_on(options, None).await
}

/// The same, with a function that runs instead of each sync of the store's log. For tests.
///
/// # Errors
///
/// See [`StartError`].
#[doc(hidden)]
pub async fn prepare_on(
    options: &Options,
    sync: Option<SyncHook>,
) -> Result<impl Future<Output = Result<Running, StartError>>, StartError> {
    prepare_after(None, options, sync).await
}

async fn prepare_after(
    earlier: Option<EarlierStart>,
    options: &Options,
    sync: Option<SyncHook>,
) -> Result<impl Future<Output = Result<Running, StartError>>, StartError> {
    let wanted = options.connections;
    // If open files are short, pushes get a quarter of them.
    let allowed = process::allow_connections(wanted.saturating_add(push::CONNECTIONS));
    let for_pushes = allowed
        .saturating_sub(wanted)
        .max(allowed / 4)
        .clamp(1, push::CONNECTIONS);
    let limits = Limits {
        connections: allowed.saturating_sub(for_pushes).max(1),
        ..Limits::default()
    };
    if limits.connections < wanted {
        tracing::warn!(
            wanted,
            connections = limits.connections,
            "fewer connections than wanted: the system's limit of open files (ulimit -n) is too low"
        );
    }
    if let Some(file) = &options.credentials_file {
        check_credentials_file(file, &options.data)?;
    }
    let sso = options.sso.as_ref().map(|file| {
        sso::FileSettings::read(file).map_err(|reason| StartError::Sso {
            file: file.clone(),
            reason,
        })
    });
    let sso = sso.transpose()?;
    let not_listening = |source| StartError::Listen {
        address: options.address,
        source,
    };
    let (socket, handed_over) = match earlier {
        Some(earlier) => (TcpListener::from_std(earlier.socket), Some(earlier.handed_over)),
        None => (TcpListener::bind(options.address).await, None),
    };
    let socket = socket.map_err(not_listening)?;
    let kept_socket = socket.as_fd().try_clone_to_owned().map_err(not_listening)?;
    let address = socket.local_addr().map_err(not_listening)?;
    let socket = Socket {
        tcp: socket,
        certificate: options.certificate.clone(),
    };
    let base_url =
        (options.public_url.clone()).unwrap_or_else(|| own_url(address, options.certificate.as_ref()));
    let clock = Arc::new(SystemClock::new());
    // Before the store is migrated, so that a start that they refuse changes nothing.
    if options.data.join(KEYS).is_file() {
        FileKeys::check(options.data.join(KEYS))?;
    }
    crate::data::warn_of_unserved_data(&options.data);
    let owner = DirectoryOwner::new(&options.data, &options.data, is_of_bus);
    let store = open(options, clock.clone(), sync).await?;
    clock.not_before(store.last_time());
    let keys = FileKeys::open(options.data.join(KEYS))?;

    let (metrics, stopping) = (Arc::new(Metrics::default()), watch::Sender::new(false));
    let wake = Arc::new(Notify::new());
    let planned = options.allow_faults.then(Arc::<PlannedFaults>::default);
    let mut stores = store.stores();
    stores.queues = Arc::new(CountedQueues {
        inner: stores.queues,
        metrics: metrics.clone(),
        stopping: stopping.subscribe(),
        planned: planned.clone(),
    });
    if options.sqs {
        let origin = origin(&base_url);
        stores.capabilities.queue_url = Some(Arc::new(move |id| sqs::queue_url(&origin, id)));
    }
    let ports = Ports {
        stores,
        clock,
        random: Arc::new(OsRandom),
        rates: Arc::new(MemoryRates::default()),
        hasher: Arc::new(Argon2Hasher::new(Arc::new(OsRandom))),
        keys: Arc::new(keys),
    };
    let (connection_written, changed_clients) = mpsc::unbounded_channel();
    let observer = ServerObserver {
        metrics: metrics.clone(),
        job_created: wake.clone(),
        connection_written,
    };
    let settings = Settings {
        issuer: options.public_url.clone(),
        push_networks: options.push_networks.clone(),
        pushes: options.pushes,
        ..Settings::with_window(options.in_flight)
    };
    let http = Arc::new(HttpEndpoints::new(options.push_networks.clone()).with_connections(for_pushes));
    let certificate = options.certificate.clone();
    let data = options.data.clone();
    let clock = ports.clock.clone();
    let host_health = move || {
        let health = certificate.as_ref().map(Certificate::health).unwrap_or_default();
        crate::backup_times::with_backups(health, &data, clock.now())
    };
    let bus = Bus::new(ports, settings)
        .with_host_health(Arc::new(host_health))
        .with_observer(Arc::new(observer))
        .with_test_endpoints(http.clone());

    let is_new = (bus.registry().operator_list(None, 1).await).is_ok_and(|page| page.entries.is_empty());
    let mut first = FirstStart::open(&bus, options.data.join(FIRST_START)).map_err(StartError::Clients)?;
    let clients = first
        .with_ids_of(options.definitions.as_ref())
        .run(options.demo, options.new_operator)
        .await
        .map_err(StartError::Clients)?;
    if let Some(definitions) = &options.definitions {
        definitions_at_start::apply((&bus, &store), definitions, (&options.data, is_new), &base_url)
            .await
            .map_err(StartError::Definitions)?;
    }

    Ok(async move {
        let jobs = jobs::start(bus.clone(), wake, stopping.subscribe());
        tokio::spawn(crate::takedowns::follow(bus.clone(), stopping.subscribe()));
        tokio::spawn(console::sample_queues(bus.clone(), stopping.subscribe()));
        tokio::spawn(crate::notices::send(bus.clone(), stopping.subscribe()));
        let counts = Counts {
            open: metrics.connections.clone(),
            evicted: metrics.connections_evicted.clone(),
            refused: metrics.connections_refused.clone(),
        };
        let stop = stopping.subscribe();
        let for_pushers = push::Shared {
            http,
            metrics: metrics.clone(),
            connections: for_pushes,
        };
        let pushers = push::start(bus.clone(), for_pushers, changed_clients, stop);
        if !options.pushes {
            tracing::warn!("started without pushes: messages for push endpoints wait in their queues");
        }
        let router = router(bus.clone(), &store, metrics, sso, planned, options);
        let listener = Listener::start(socket, router, limits, counts, stopping);
        tracing::info!(version = env!("CARGO_PKG_VERSION"), base_url, %address, data = %options.data.display(), "listening");

        let (credentials, credentials_file) =
            handed_over.map_or_else(|| hand_over(options, &base_url, &clients), Ok)?;
        first
            .done()
            .map_err(|error| StartError::Disk(format!("{error:#}")))?;
        owner.take_over_files();
        Ok(Running {
            _owner: owner,
            ticket: if options.demo {
                demo_ticket(&bus, &credentials).await
            } else {
                None
            },
            credentials,
            credentials_file,
            has_new_secrets: clients.holds_secrets(),
            listener,
            socket: Some(kept_socket.into()),
            clock: bus.ports().clock.clone(),
            store,
            jobs,
            pushers,
        })
    })
}

/// A ticket for the operator of the credentials file. It lasts an hour, because people leave a first
/// build alone. Its session ends with the operator's oldest secret.
async fn demo_ticket(bus: &Bus, credentials: &Credentials) -> Option<String> {
    let operator = bus
        .as_host()
        .operator(&credentials.clients.operator.as_ref()?.client_id)
        .await
        .map(|found| found.operator())
        .ok()?;
    let credential = Credential::Secret(operator.secrets.first()?.id.clone());
    bus.ticket_create(&operator, Some(credential), Duration::from_secs(3600))
        .await
        .ok()
}

/// The routes of the bus with what holds for all of them.
fn router(
    bus: Bus,
    store: &Store,
    metrics: Arc<Metrics>,
    sso: Option<sso::FileSettings>,
    planned: Option<Arc<PlannedFaults>>,
    options: &Options,
) -> Router {
    let layers = layers::Options {
        clock: bus.ports().clock.clone(),
        // As a function on AWS would end by itself, long before its claim does.
        publish_time: bus.settings().window / 2,
        proxies: options.proxies.clone(),
        limits: limits::Limits::default(),
        metrics: metrics.clone(),
    };
    let routes = Api::new(bus.clone()).with(console::routes(&bus, sso)).router();
    #[cfg(feature = "faults")]
    let routes = match options.faults {
        true => crate::faults::obeyed(routes, bus.clone()),
        false => routes,
    };
    let routes = match planned {
        Some(planned) => planned_faults::around(routes, bus.clone(), planned),
        None => routes,
    };
    let definitions = definitions_route::Target {
        bus: bus.clone(),
        store: store.clone(),
        data: options.data.clone(),
        file: (options.definitions.as_ref()).and_then(|it| Some(it.path()?.to_owned())),
    };
    let routes = routes.merge(definitions_route::routes(
        definitions,
        options.allow_fixed_secrets,
    ));
    let routes = routes.merge(routes_for_tests(&bus, options));
    let monitoring = Monitoring {
        data: options.data.clone(),
        certificate: options.certificate.clone(),
        bus,
        store: store.clone(),
        metrics,
        trusted_networks: options.metrics_networks.clone(),
    };
    layers::around(routes, monitoring::routes(monitoring), layers)
}

/// The routes that exist only with their flags.
fn routes_for_tests(bus: &Bus, options: &Options) -> Router {
    let mut routes = Router::new();
    if options.sqs {
        tracing::warn!("the SQS endpoint checks no credentials: use it only for tests");
        routes = routes.merge(sqs::routes(sqs::Sqs {
            bus: bus.clone(),
            public_origin: options.public_url.as_deref().map(origin),
        }));
    }
    routes
}

/// A base URL without its `/v1/`.
fn origin(base_url: &str) -> String {
    base_url.trim_end_matches('/').trim_end_matches("/v1").to_owned()
}

fn hand_over(
    options: &Options,
    base_url: &str,
    clients: &Clients,
) -> Result<(Credentials, PathBuf), StartError> {
    let handover = match &options.credentials_file {
        Some(file) => Handover::Given(file.clone()),
        None => Handover::Own(options.data.join(CREDENTIALS)),
    };
    let credentials = handover.write(base_url, clients).map_err(StartError::Clients)?;
    Ok((credentials, handover.path().to_owned()))
}

/// Looks whether the credentials can be handed over in this file. The data directory may still be to come.
fn check_credentials_file(file: &Path, data: &Path) -> Result<(), StartError> {
    if file.parent() == Some(data) && !data.exists() {
        return Ok(());
    }
    private_file::check(file).map_err(|source| StartError::CredentialsFile {
        file: file.to_owned(),
        source,
    })
}

/// Opens the store, on a thread that may block.
async fn open(bus: &Options, clock: Arc<SystemClock>, sync: Option<SyncHook>) -> Result<Store, StartError> {
    let directory = bus.data.clone();
    let mut options = StoreOptions::new(clock);
    options.archive_retention = bus.archive_retention;
    options.archive_bytes = bus.archive_bytes;
    options.clock_probation = SystemClock::PROBATION;
    options.traces = vec![FIRST_START];
    options.sync = sync;
    tokio::task::spawn_blocking(move || Store::open(&directory, options))
        .await
        .map_err(|_| StartError::Aborted)?
        .map_err(|source| StartError::Data {
            data: bus.data.clone(),
            source,
        })
}

/// The base URL for a client on this machine.
fn own_url(address: SocketAddr, certificate: Option<&Certificate>) -> String {
    let address = reachable_address(address);
    let Some(certificate) = certificate else {
        return format!("http://{address}/v1/");
    };
    if !certificate.is_for(&address.ip().to_string()) {
        if address.ip() == std::net::Ipv4Addr::LOCALHOST && certificate.is_for("localhost") {
            return format!("https://localhost:{}/v1/", address.port());
        }
        tracing::warn!(
            "the credentials name {}, which is not a subjectAltName of the TLS certificate: give --public-url",
            address.ip()
        );
    }
    format!("https://{address}/v1/")
}
