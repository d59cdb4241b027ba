//! Runs a pusher for each consumer that has an endpoint.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use storybus_core::Bus;
use storybus_core::domain::connection::Connection;
use storybus_core::domain::delivery::QueueKey;
use storybus_core::domain::webhook::{Reply, Request};
use storybus_core::ops::push::Pusher;
use storybus_core::ports::audit::AuditEntry;
use storybus_core::ports::workspaces::RegistryError;
use storybus_core::ports::{Connections, Endpoints, StoreError};
use storybus_protocol::id::{ConnectionId, ConnectionKind, WorkspaceId};
use storybus_webhook::HttpEndpoints;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, timeout};

use super::consumers;
use super::layers::Disk;
use super::metrics::Metrics;

/// How long running requests may take when the bus stops. What is cut off is pushed again.
const LAST_REQUESTS: Duration = Duration::from_secs(5);
/// The pause after the consumers could not be listed.
const PAUSE: Duration = Duration::from_secs(1);

/// A registry that reports the id of each client that it has written.
pub(super) struct ReportingConnections<C> {
    pub(super) inner: C,
    pub(super) written: mpsc::UnboundedSender<ConnectionId>,
}

impl<C> ReportingConnections<C> {
    fn report<T>(&self, id: &ConnectionId, result: T) -> T {
        // The receiver has gone only when the bus stops.
        let _ = self.written.send(id.clone());
        result
    }
}

#[async_trait]
impl<C: Connections> Connections for ReportingConnections<C> {
    async fn create(&self, connection: &Connection, audit: &AuditEntry) -> Result<(), RegistryError> {
        self.report(&connection.id, self.inner.create(connection, audit).await)
    }

    async fn get(&self, id: &ConnectionId) -> Result<Option<Connection>, StoreError> {
        self.inner.get(id).await
    }

    async fn list(
        &self,
        workspace: Option<&WorkspaceId>,
        kind: ConnectionKind,
        after: Option<&ConnectionId>,
        limit: usize,
    ) -> Result<Vec<Connection>, StoreError> {
        self.inner.list(workspace, kind, after, limit).await
    }

    async fn update(&self, connection: &Connection, audit: &AuditEntry) -> Result<(), RegistryError> {
        self.report(&connection.id, self.inner.update(connection, audit).await)
    }

    async fn delete(&self, id: &ConnectionId, audit: &AuditEntry) -> Result<(), RegistryError> {
        self.report(id, self.inner.delete(id, audit).await)
    }
}

/// Posts only what is on disk, and counts the results.
struct DurableEndpoints {
    inner: HttpEndpoints,
    disk: Arc<dyn Disk>,
    metrics: Arc<Metrics>,
}

#[async_trait]
impl Endpoints for DurableEndpoints {
    async fn post(&self, request: Request<'_>, limit: Duration) -> Reply {
        // After a power cut, neither this message nor the acknowledgement of the one before it may
        // be missing.
        let began = Instant::now();
        let reply = match timeout(limit, self.disk.sync()).await {
            Ok(Ok(())) => {
                self.inner
                    .post(request, limit.saturating_sub(began.elapsed()))
                    .await
            }
            Ok(Err(_)) | Err(_) => Reply::Silent("not sent: the bus cannot write to its disk".to_owned()),
        };
        self.metrics.pushed(reply.outcome());
        reply
    }
}

/// Starts the pushers. `written` tells which consumers may have got or lost an endpoint since.
pub(super) fn start(
    bus: Bus,
    disk: Arc<dyn Disk>,
    metrics: Arc<Metrics>,
    mut written: mpsc::UnboundedReceiver<ConnectionId>,
    mut stopping: watch::Receiver<bool>,
) -> JoinHandle<()> {
    let inner = HttpEndpoints::new(bus.settings().push_networks.clone());
    let mut pushers = Pushers {
        endpoints: Arc::new(DurableEndpoints { inner, disk, metrics }),
        bus,
        running: HashMap::new(),
        tasks: JoinSet::new(),
    };
    tokio::spawn(async move {
        tokio::select! {
            biased;
            _ = stopping.wait_for(|stopping| *stopping) => {}
            () = pushers.follow(&mut written) => {}
        }
        pushers.running.clear();
        let _ = timeout(LAST_REQUESTS, pushers.tasks.join_all()).await;
    })
}

struct Pushers {
    bus: Bus,
    endpoints: Arc<dyn Endpoints>,
    /// A pusher stops when its entry is dropped.
    running: HashMap<ConnectionId, oneshot::Sender<()>>,
    tasks: JoinSet<()>,
}

impl Pushers {
    async fn follow(&mut self, written: &mut mpsc::UnboundedReceiver<ConnectionId>) {
        let ports = self.bus.ports().clone();
        // The reason of a refusal is in the log.
        let consumers = loop {
            match consumers::list(&self.bus, usize::MAX).await {
                Ok(consumers) => break consumers,
                Err(_) => ports.clock.sleep(PAUSE).await,
            }
        };
        for consumer in consumers {
            self.adjust(&consumer.connection.id, Some(&consumer.connection));
        }
        while let Some(id) = written.recv().await {
            let connection = loop {
                match ports.connections.get(&id).await {
                    Ok(connection) => break connection,
                    Err(error) => tracing::error!(client = %id, %error, "cannot read a changed client"),
                }
                ports.clock.sleep(PAUSE).await;
            };
            self.adjust(&id, connection.as_ref());
            while self.tasks.try_join_next().is_some() {}
        }
    }

    fn adjust(&mut self, id: &ConnectionId, connection: Option<&Connection>) {
        let pushed = connection.filter(|connection| connection.push().is_some());
        let Some(workspace) = pushed.and_then(|connection| connection.workspace.clone()) else {
            self.running.remove(id);
            return;
        };
        self.running.entry(id.clone()).or_insert_with(|| {
            let queue = QueueKey {
                workspace,
                consumer: id.clone(),
            };
            let pusher = Pusher::new(self.bus.clone(), self.endpoints.clone(), queue);
            let (stop, stopped) = oneshot::channel();
            self.tasks
                .spawn(async move { pusher.run(async { drop(stopped.await) }).await });
            stop
        });
    }
}
