//! The metrics that each scrape reads from the store: queues, consumers, producers and disk space.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::Registry;
use storybus_core::Bus;
use storybus_core::domain::connection::{Role, Workspace};
use storybus_core::domain::refusal::{Refusal, RefusalKind};
use storybus_core::ops::Caller;
use storybus_core::ops::admin::QueueStatus;
use storybus_host::listener::Certificate;
use storybus_inspect::health::{RefusedKill, refused_kills, traffic};
use storybus_protocol::health::{BusHealth, ProducerHealth};
use storybus_protocol::id::{ConnectionId, WorkspaceId};
use storybus_protocol::push::{PushState, PushStatus};
use storybus_protocol::rights::{ViewAccount, ViewQueue, ViewWorkspace};
use storybus_sqlite::{Store, StoreHealth};
use tokio::time::timeout;

use crate::consumers;

/// How many queues and producers the metrics show, and how long counting them may take.
const QUEUES_SHOWN: usize = 1000;
const QUEUES_TIME: Duration = Duration::from_secs(2);

type Gauges = Family<Vec<(&'static str, String)>, Gauge>;

/// A consumer, its queue, and its push endpoint if it has one.
type Counted = (Caller, QueueStatus, Option<PushStatus>);

const PUSH_STATES: [(PushState, &str); 5] = [
    (PushState::Active, "active"),
    (PushState::Retrying, "retrying"),
    (PushState::Throttled, "throttled"),
    (PushState::Paused, "paused"),
    (PushState::Gone, "gone"),
];

/// What the labels `name` and `workspace` have.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Labels {
    Names,
    /// For a reader who may not learn the vendors' names.
    Ids,
}

impl Labels {
    fn choose<'a>(self, name: &'a str, id: &'a str) -> &'a str {
        match self {
            Self::Names => name,
            Self::Ids => id,
        }
    }
}

/// Reads them. `data` is the data directory.
pub(crate) async fn read(
    bus: &Bus,
    store: &Store,
    data: &Path,
    certificate: Option<&Certificate>,
    shown: Labels,
) -> Registry {
    let mut queues = Vec::new();
    let mut producers = Vec::new();
    let mut kills = Vec::new();
    let (takedowns, has_queues, has_producers, has_kills) = tokio::join!(
        timeout(QUEUES_TIME, bus.count_missing_takedowns()),
        timeout(QUEUES_TIME, count(bus, &mut queues)),
        timeout(QUEUES_TIME, check_producers(bus, &mut producers)),
        timeout(QUEUES_TIME, find_refused_kills(bus, &mut kills)),
    );
    let takedowns = takedowns.ok().and_then(|counted| {
        let warn = |error: &storybus_core::ports::StoreError| tracing::warn!(%error, "cannot count the missing takedowns");
        counted.inspect_err(warn).ok()
    });
    let complete = takedowns.is_some()
        && [has_queues, has_producers, has_kills]
            .iter()
            .all(|has_all| *has_all == Ok(Ok(true)));
    let is_held = bus.is_held().await == Ok(true);
    let mut registry = Registry::with_prefix("storybus");
    register_queues(&mut registry, &queues, shown);
    register_producers(&mut registry, &producers, shown);
    register_missing_takedowns(&mut registry, &queues, &takedowns.unwrap_or_default());
    register_refused_kills(&mut registry, &producers, &kills);
    let health = bus.health();
    register_certificate(&mut registry, health, certificate);
    register_backup(&mut registry, health, bus.ports().clock.now());
    registry.register(
        "damaged_reads",
        "Reads that found a damaged message and did not deliver it",
        ConstCounter::new(store.damage_found()),
    );
    register_health(&mut registry, &store.health());
    let mut gauge =
        |name: &str, help: &str, value: u64| registry.register(name, help, ConstGauge::new(signed(value)));
    gauge(
        "queue_metrics_complete",
        "1 if these metrics show every consumer and producer",
        complete.into(),
    );
    gauge(
        "held",
        "1 while the bus is held after a restore, and serves only operators",
        is_held.into(),
    );
    gauge(
        "clock_gap",
        "1 while the time after a gap has not lasted, and nothing is deleted by it",
        store.was_clock_corrected().is_some().into(),
    );
    let files = ["bus.db", "bus.db-wal", "bus.db-commits"]
        .iter()
        .filter_map(|name| data.join(name).metadata().ok());
    gauge(
        "database_bytes",
        "Size of the database with its logs",
        files.map(|file| file.len()).sum(),
    );
    if let Ok(disk) = rustix::fs::statvfs(data) {
        gauge(
            "disk_available_bytes",
            "Free space on the disk of the data directory",
            disk.f_bavail.saturating_mul(disk.f_frsize),
        );
    }
    registry
}

fn register_health(registry: &mut Registry, health: &StoreHealth) {
    let failing = health.failing_tasks.len() as u64 + u64::from(health.has_lost_file);
    registry.register(
        "store_failures",
        "Background tasks of the store that fail, and files that it has lost",
        ConstGauge::new(signed(failing)),
    );
    registry.register(
        "bad_pages",
        "Pages of the database that were damaged or unreadable",
        ConstCounter::new(health.bad_pages),
    );
    registry.register(
        "expired_messages",
        "Messages that expired in a queue",
        ConstCounter::new(health.expired_messages),
    );
}

/// Adds to `queues`, so that a timeout keeps what was counted. Returns whether these are all.
async fn count(bus: &Bus, queues: &mut Vec<Counted>) -> Result<bool, Refusal> {
    let consumers = consumers::list(bus, QUEUES_SHOWN + 1).await?;
    let complete = consumers.len() <= QUEUES_SHOWN;
    for consumer in consumers.into_iter().take(QUEUES_SHOWN) {
        let (workspace, id) = (consumer.workspace.id.as_str(), consumer.connection.id.as_str());
        let counted = async {
            bus.as_host()
                .queue(workspace, id, ViewQueue)
                .await?
                .counts()
                .await
        };
        match counted.await {
            // The consumer was deleted meanwhile.
            Err(refusal) if refusal.kind == RefusalKind::NotFound => {}
            status => {
                let endpoint = bus.push_status(&consumer.connection).await?;
                queues.push((consumer, status?, endpoint));
            }
        }
    }
    Ok(complete)
}

/// The same for producers.
async fn check_producers(
    bus: &Bus,
    producers: &mut Vec<(Workspace, ProducerHealth)>,
) -> Result<bool, Refusal> {
    let host = bus.as_host();
    let workspaces = host
        .whole_bus(ViewAccount)?
        .tenant_list(None, consumers::ALL)
        .await?
        .entries;
    let ids: Vec<_> = workspaces.iter().map(|workspace| &workspace.id).collect();
    for (workspace, traffic) in workspaces.iter().zip(traffic(bus, &ids).await?) {
        let listed = host
            .within(workspace.clone(), ViewWorkspace)?
            .producer_list(None, QUEUES_SHOWN + 1)
            .await?
            .entries;
        let now = bus.ports().clock.now();
        for producer in listed {
            if producers.len() == QUEUES_SHOWN {
                return Ok(false);
            }
            producers.push((workspace.clone(), traffic.producer_health(&producer, now)));
        }
    }
    Ok(true)
}

/// The same for refused kills. They do not depend on the producers that are shown.
async fn find_refused_kills(bus: &Bus, kills: &mut Vec<RefusedKill>) -> Result<bool, Refusal> {
    let mut complete = true;
    for workspace in bus
        .as_host()
        .whole_bus(ViewAccount)?
        .tenant_list(None, consumers::ALL)
        .await?
        .entries
    {
        match refused_kills(bus, &workspace.id).await {
            Ok(found) => kills.extend(found),
            Err(error) => {
                tracing::warn!(workspace = %workspace.id, %error, "cannot look for refused kills");
                complete = false;
            }
        }
    }
    Ok(complete)
}

fn register_missing_takedowns(
    registry: &mut Registry,
    queues: &[Counted],
    missing: &BTreeMap<(WorkspaceId, ConnectionId), u64>,
) {
    let family = Gauges::default();
    let help = "Stories that were killed or spiked, and that the consumer may still show";
    registry.register("takedowns_missing", help, family.clone());
    let shown = (queues.iter()).map(|(caller, ..)| (&caller.workspace.id, &caller.connection.id, 0));
    let missing = (missing.iter()).map(|((workspace, consumer), count)| (workspace, consumer, *count));
    for (workspace, consumer, count) in shown.chain(missing) {
        let labels = vec![
            ("tenant", workspace.to_string()),
            ("consumer", consumer.to_string()),
        ];
        family.get_or_create(&labels).set(signed(count));
    }
}

fn register_refused_kills(
    registry: &mut Registry,
    producers: &[(Workspace, ProducerHealth)],
    kills: &[RefusedKill],
) {
    let family = Gauges::default();
    let help = "Stories that are still live, although the producer has sent their kill, spike or archiving";
    registry.register("refused_kills", help, family.clone());
    let shown = (producers.iter()).map(|(workspace, health)| (&workspace.id, &health.client_id, 0));
    let refused = (kills.iter()).map(|kill| (&kill.workspace, &kill.refused.producer_id, 1));
    for (workspace, producer, count) in shown.chain(refused) {
        let labels = vec![
            ("tenant", workspace.to_string()),
            ("producer", producer.to_string()),
        ];
        family.get_or_create(&labels).inc_by(count);
    }
}

fn register_producers(registry: &mut Registry, producers: &[(Workspace, ProducerHealth)], shown: Labels) {
    let refusals = Gauges::default();
    let help = "Publishes that were refused since the producer's last accepted message";
    registry.register("producer_refusals", help, refusals.clone());
    let silent = Gauges::default();
    let help = "1 if the producer has published nothing for twice its longest pause";
    registry.register("producer_silent", help, silent.clone());
    let info = Gauges::default();
    registry.register(
        "producer_info",
        "Names of a producer and its workspace",
        info.clone(),
    );
    for (workspace, health) in producers {
        let mut labels = vec![
            ("tenant", workspace.id.to_string()),
            ("producer", health.client_id.to_string()),
        ];
        let count = health.refusals.as_ref().map_or(0, |streak| streak.count);
        refusals.get_or_create(&labels).set(signed(count));
        silent.get_or_create(&labels).set(health.silent.into());
        labels.extend([
            (
                "name",
                shown.choose(&health.name, health.client_id.as_str()).to_owned(),
            ),
            (
                "workspace",
                shown.choose(&workspace.name, workspace.id.as_str()).to_owned(),
            ),
        ]);
        info.get_or_create(&labels).set(1);
    }
}

fn register_certificate(registry: &mut Registry, health: BusHealth, certificate: Option<&Certificate>) {
    registry.register(
        "certificate_renewal_failed",
        "1 while the files of the TLS certificate cannot be used, and the earlier one is served",
        ConstGauge::new(i64::from(
            certificate.is_some_and(Certificate::has_failed_renewal),
        )),
    );
    registry.register(
        "certificate_expiring",
        "1 if the TLS certificate needs renewal",
        ConstGauge::new(i64::from(health.certificate_expiring)),
    );
    if let Some(at) = health.certificate_expires_at {
        registry.register(
            "certificate_expiry_timestamp_seconds",
            "When the first certificate of the TLS chain expires",
            ConstGauge::new(at.0 / 1000),
        );
    }
}

fn register_backup(registry: &mut Registry, health: BusHealth, now: storybus_core::domain::time::Millis) {
    registry.register(
        "backup_overdue",
        "1 if the bus had backups, and no longer gets them",
        ConstGauge::new(i64::from(health.backup_overdue)),
    );
    if let Some(at) = health.last_backup_at {
        registry.register(
            "last_backup_age_seconds",
            "How long ago storybus backup has copied the data directory",
            ConstGauge::new(at.until(now).as_secs().cast_signed()),
        );
    }
}

fn register_queues(registry: &mut Registry, queues: &[Counted], shown: Labels) {
    let mut family = |name: &str, help: &str| {
        let family = Gauges::default();
        registry.register(name, help, family.clone());
        family
    };
    let messages = family("queue_messages", "Messages in a consumer's queue");
    let oldest = family(
        "queue_oldest_seconds",
        "Age of the oldest message in a consumer's queue; 0 if it is empty",
    );
    let expired = family(
        "queue_expired_dead_letters",
        "A consumer's dead letters that have expired, until a day after the last one",
    );
    let info = family("consumer_info", "Names of a consumer and its workspace");
    let paused = family("consumer_paused", "1 if the consumer is paused");
    let disabled = family("consumer_disabled", "1 if the consumer is disabled");
    let push_state = family(
        "push_endpoint_state",
        "1 for the present state of a consumer's push endpoint",
    );
    for (
        Caller {
            workspace,
            connection,
        },
        status,
        endpoint,
    ) in queues
    {
        let set = |family: &Gauges, more: &[(&'static str, &str)], value: u64| {
            let ids = [
                ("tenant", workspace.id.as_str()),
                ("consumer", connection.id.as_str()),
            ];
            let labels = ids
                .iter()
                .chain(more)
                .map(|(name, value)| (*name, (*value).to_owned()));
            family.get_or_create(&labels.collect()).set(signed(value));
        };
        set(&messages, &[("state", "visible")], status.visible);
        set(&messages, &[("state", "in_flight")], status.in_flight);
        set(&messages, &[("state", "dead_lettered")], status.dead_lettered);
        set(&expired, &[], status.expired_dead_letters);
        set(&oldest, &[], status.oldest_age.unwrap_or_default().as_secs());
        set(
            &info,
            &[
                ("name", shown.choose(&connection.name, connection.id.as_str())),
                ("workspace", shown.choose(&workspace.name, workspace.id.as_str())),
            ],
            1,
        );
        let is_paused = matches!(&connection.role, Role::Consumer(consumer) if consumer.paused);
        set(&paused, &[], is_paused.into());
        set(&disabled, &[], connection.disabled.into());
        if let Some(endpoint) = endpoint {
            for (state, name) in PUSH_STATES {
                set(&push_state, &[("state", name)], (endpoint.state == state).into());
            }
        }
    }
}

fn signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}
