//! In-memory caches of workspaces and connections, so that the publish and pull functions need not
//! read them from DynamoDB for every request.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use storybus_core::domain::connection::{Connection, Workspace};
use storybus_core::domain::time::Millis;
use storybus_core::ports::audit::AuditEntry;
use storybus_core::ports::workspaces::RegistryError;
use storybus_core::ports::{Clock, Connections, StoreError, Workspaces};
use storybus_protocol::id::{ConnectionId, ConnectionKind, WorkspaceId};

/// The longest time for which a cached value is used.
pub const FRESH_FOR: Duration = Duration::from_secs(60);
/// How long "not found" is cached. It is short, so that a new client or workspace soon works.
pub const ABSENT_FOR: Duration = Duration::from_secs(5);
/// The most entries in one cache. A connection with many permissions can take about 50 kB.
const MOST_ENTRIES: usize = 1_000;

/// A bounded cache whose entries expire. It also caches that a key was not found.
pub(crate) struct Cache<K, V> {
    entries: Mutex<HashMap<K, (Millis, Option<V>)>>,
    fresh_for: Duration,
}

impl<K: Eq + Hash + Clone, V: Clone> Cache<K, V> {
    pub(crate) fn new(fresh_for: Duration) -> Self {
        Self {
            entries: Mutex::default(),
            fresh_for: fresh_for.min(FRESH_FOR),
        }
    }

    fn entries(&self) -> MutexGuard<'_, HashMap<K, (Millis, Option<V>)>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn get(&self, key: &K, now: Millis) -> Option<Option<V>> {
        let entries = self.entries();
        let (until, value) = entries.get(key)?;
        (now < *until).then(|| value.clone())
    }

    fn put(&self, key: K, value: Option<V>, now: Millis) {
        let until = now.plus(match value {
            Some(_) => self.fresh_for,
            None => self.fresh_for.min(ABSENT_FOR),
        });
        let mut entries = self.entries();
        if entries.len() >= MOST_ENTRIES && !entries.contains_key(&key) {
            entries.retain(|_, (until, _)| now < *until);
        }
        if entries.len() >= MOST_ENTRIES && !entries.contains_key(&key) {
            let first = entries.iter().min_by_key(|(_, (until, _))| *until);
            if let Some(first) = first.map(|(key, _)| key.clone()) {
                entries.remove(&first);
            }
        }
        entries.insert(key, (until, value));
    }

    fn expire_by(&self, key: &K, time: Millis) {
        if let Some((until, _)) = self.entries().get_mut(key) {
            *until = time.min(*until);
        }
    }

    /// Returns the cached value. If there is none or it has expired, awaits `ask` and caches its
    /// result.
    pub(crate) async fn or<E>(
        &self,
        key: K,
        now: Millis,
        ask: impl Future<Output = Result<Option<V>, E>> + Send,
    ) -> Result<Option<V>, E> {
        if let Some(known) = self.get(&key, now) {
            return Ok(known);
        }
        let value = ask.await?;
        self.put(key, value.clone(), now);
        Ok(value)
    }
}

/// [`Workspaces`] with a cache for `get`, whose result may be up to [`FRESH_FOR`] old. Writes
/// through this wrapper are visible at once.
///
/// During the hold after a restore, a function also caches clients and erasures, which the operator
/// is about to change. So the hold ends for a function only when all that it has cached meanwhile
/// has expired.
pub struct CachedWorkspaces {
    inner: Arc<dyn Workspaces>,
    clock: Arc<dyn Clock>,
    by_id: Cache<WorkspaceId, Workspace>,
    /// The workspaces that were held during a recent request.
    held: Cache<WorkspaceId, Workspace>,
}

impl CachedWorkspaces {
    /// Wraps `inner`, and caches values for `fresh_for`, but at most for [`FRESH_FOR`].
    #[must_use]
    pub fn new(inner: Arc<dyn Workspaces>, clock: Arc<dyn Clock>, fresh_for: Duration) -> Self {
        Self {
            inner,
            clock,
            by_id: Cache::new(fresh_for),
            held: Cache::new(fresh_for),
        }
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl Workspaces for CachedWorkspaces {
    async fn create(&self, workspace: &Workspace, audit: &AuditEntry) -> Result<(), RegistryError> {
        let done = self.inner.create(workspace, audit).await;
        self.by_id.entries().remove(&workspace.id);
        done
    }

    async fn get(&self, id: &WorkspaceId) -> Result<Option<Workspace>, StoreError> {
        let now = self.clock.now();
        let Some(workspace) = self.by_id.or(id.clone(), now, self.inner.get(id)).await? else {
            return Ok(None);
        };
        if workspace.is_held() {
            self.held.put(id.clone(), Some(workspace.clone()), now);
            // Notice the resumption soon, because the wait begins only then.
            self.by_id.expire_by(id, now.plus(ABSENT_FOR));
        }
        Ok(self.held.get(id, now).flatten().or(Some(workspace)))
    }

    async fn list(&self, after: Option<&WorkspaceId>, limit: usize) -> Result<Vec<Workspace>, StoreError> {
        self.inner.list(after, limit).await
    }

    async fn update(&self, workspace: &Workspace, audit: &AuditEntry) -> Result<(), RegistryError> {
        let done = self.inner.update(workspace, audit).await;
        self.by_id.entries().remove(&workspace.id);
        done
    }

    async fn delete(&self, id: &WorkspaceId, audit: &AuditEntry) -> Result<(), RegistryError> {
        let done = self.inner.delete(id, audit).await;
        self.by_id.entries().remove(id);
        done
    }

    async fn get_shared(&self, id: &WorkspaceId) -> Result<Option<Arc<Workspace>>, StoreError> {
        Ok(self.get(id).await?.map(Arc::new))
    }
}

/// Identifies an IAM role in a workspace: the workspace, the AWS account and the role's name.
type RoleKey = (WorkspaceId, String, String);

/// [`Connections`] with a cache for `get` and `producer_of_role`, whose results may be up to
/// [`FRESH_FOR`] old. Writes through this wrapper are visible at once.
pub struct CachedConnections {
    inner: Arc<dyn Connections>,
    clock: Arc<dyn Clock>,
    by_id: Cache<ConnectionId, Connection>,
    by_role: Cache<RoleKey, Connection>,
}

impl CachedConnections {
    /// Wraps `inner`, and caches values for `fresh_for`, but at most for [`FRESH_FOR`].
    #[must_use]
    pub fn new(inner: Arc<dyn Connections>, clock: Arc<dyn Clock>, fresh_for: Duration) -> Self {
        Self {
            inner,
            clock,
            by_id: Cache::new(fresh_for),
            by_role: Cache::new(fresh_for),
        }
    }

    fn forget(&self, id: &ConnectionId) {
        self.by_id.entries().remove(id);
        self.by_role.entries().clear();
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl Connections for CachedConnections {
    async fn create(&self, connection: &Connection, audit: &AuditEntry) -> Result<(), RegistryError> {
        let done = self.inner.create(connection, audit).await;
        self.forget(&connection.id);
        done
    }

    async fn get(&self, id: &ConnectionId) -> Result<Option<Connection>, StoreError> {
        self.by_id
            .or(id.clone(), self.clock.now(), self.inner.get(id))
            .await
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
        let done = self.inner.update(connection, audit).await;
        self.forget(&connection.id);
        done
    }

    async fn delete(&self, id: &ConnectionId, audit: &AuditEntry) -> Result<(), RegistryError> {
        let done = self.inner.delete(id, audit).await;
        self.forget(id);
        done
    }

    async fn producer_of_role(
        &self,
        workspace: &WorkspaceId,
        account: &str,
        role_name: &str,
    ) -> Result<Option<Connection>, StoreError> {
        let key = (workspace.clone(), account.to_owned(), role_name.to_owned());
        let ask = self.inner.producer_of_role(workspace, account, role_name);
        self.by_role.or(key, self.clock.now(), ask).await
    }

    async fn get_shared(&self, id: &ConnectionId) -> Result<Option<Arc<Connection>>, StoreError> {
        Ok(self.get(id).await?.map(Arc::new))
    }
}

#[cfg(test)]
mod tests {
    use storybus_testkit::suite::sample;
    use storybus_testkit::{FakeClock, Memory};

    use super::*;

    #[test]
    fn what_was_found_is_fresh_for_a_minute_and_what_was_not_for_five_seconds() {
        let clock = FakeClock::new();
        let memory = Arc::new(Memory::new(Arc::new(clock.clone())));
        let cached = CachedConnections::new(memory.clone(), Arc::new(clock.clone()), FRESH_FOR);
        let mut operator = sample::operator("o1", clock.now());
        let audit = sample::audit("x", &[], clock.now());
        storybus_testkit::executor::run_alone(async {
            assert_eq!(cached.get(&operator.id).await.unwrap(), None);
            Connections::create(&*memory, &operator, &audit).await.unwrap();
            clock.advance(ABSENT_FOR - Duration::from_millis(1));
            assert_eq!(cached.get(&operator.id).await.unwrap(), None);
            clock.advance(Duration::from_millis(1));
            assert_eq!(cached.get(&operator.id).await.unwrap(), Some(operator.clone()));
            let before = operator.clone();
            operator.version += 1;
            operator.disabled = true;
            operator.secrets.clear();
            let other = sample::operator("o2", clock.now());
            Connections::create(&*memory, &other, &audit).await.unwrap();
            Connections::update(&*memory, &operator, &audit).await.unwrap();
            clock.advance(FRESH_FOR - Duration::from_millis(1));
            assert_eq!(cached.get(&operator.id).await.unwrap(), Some(before));
            clock.advance(Duration::from_millis(1));
            assert_eq!(cached.get(&operator.id).await.unwrap(), Some(operator.clone()));
            // A write through the cache is visible at once.
            operator.version += 1;
            operator.name = "Other".to_owned();
            cached.update(&operator, &audit).await.unwrap();
            assert_eq!(cached.get(&operator.id).await.unwrap(), Some(operator.clone()));
        });
    }

    #[test]
    fn what_is_kept_is_bounded() {
        let cache: Cache<usize, ()> = Cache::new(FRESH_FOR);
        let now = Millis(0);
        for n in 0..MOST_ENTRIES * 3 {
            cache.put(
                n,
                Some(()),
                now.plus(Duration::from_millis(u64::try_from(n).unwrap())),
            );
        }
        assert_eq!(cache.entries().len(), MOST_ENTRIES);
        // Eviction keeps the newest entry.
        assert!(cache.get(&(MOST_ENTRIES * 3 - 1), now).is_some());
        cache.put(0, None, now.plus(FRESH_FOR * 2));
        assert_eq!(cache.entries().len(), 1);
    }
}
