//! Tests how long a function's cache can hide the creation or deletion of a workspace or client,
//! and when the hold after a restore ends for a function.

use std::sync::Arc;
use std::time::Duration;

use storybus_aws::{CachedConnections, CachedWorkspaces, FRESH_FOR};
use storybus_core::domain::connection::{Role, Workspace};
use storybus_core::domain::restore::RestoreRecord;
use storybus_core::ports::{Connections as _, Workspaces};
use storybus_testkit::suite::sample;
use storybus_testkit::{FakeClock, Memory};

#[tokio::test]
async fn a_busy_function_sees_a_new_client_after_5_seconds_and_a_deletion_after_60() {
    let clock = Arc::new(FakeClock::new());
    let registry = Arc::new(Memory::new(clock.clone())).stores();
    let too_long = Duration::from_hours(1);
    let workspaces = CachedWorkspaces::new(registry.workspaces.clone(), clock.clone(), too_long);
    let clients = CachedConnections::new(registry.connections.clone(), clock.clone(), too_long);
    let workspace = sample::workspace("w1", clock.now());
    let mut producer = sample::producer("p1", &workspace.id, &["desk"], clock.now());
    if let Role::Producer(role) = &mut producer.role {
        role.role_arn = Some("arn:aws:iam::111111111111:role/desk".to_owned());
    }
    let of_account = async |account| {
        clients
            .producer_of_role(&workspace.id, account, "desk")
            .await
            .unwrap()
    };
    let known_after = async |millis| {
        clock.advance(Duration::from_millis(millis));
        [
            workspaces.get(&workspace.id).await.unwrap().is_some(),
            clients.get(&producer.id).await.unwrap().is_some(),
            of_account("111111111111").await.is_some(),
        ]
    };
    let audit = sample::audit("change", &[], clock.now());

    assert_eq!(known_after(0).await, [false; 3]);
    registry.workspaces.create(&workspace, &audit).await.unwrap();
    registry.connections.create(&producer, &audit).await.unwrap();
    assert_eq!(known_after(4_999).await, [false; 3]);
    assert_eq!(known_after(1).await, [true; 3]);
    assert_eq!(of_account("222222222222").await, None);

    registry.connections.delete(&producer.id, &audit).await.unwrap();
    registry.workspaces.delete(&workspace.id, &audit).await.unwrap();
    assert_eq!(known_after(59_999).await, [true; 3]);
    assert_eq!(known_after(1).await, [false; 3]);
}

/// A workspace that is held, and a function that caches it.
struct HeldBus {
    clock: Arc<FakeClock>,
    stored: Arc<dyn Workspaces>,
    cached: CachedWorkspaces,
    workspace: Workspace,
}

impl HeldBus {
    async fn new() -> Self {
        let clock = Arc::new(FakeClock::new());
        let stored = Arc::new(Memory::new(clock.clone())).stores().workspaces;
        let mut workspace = sample::workspace("w1", clock.now());
        workspace.note_restore(RestoreRecord::new(clock.now(), None).held(true));
        let audit = sample::audit("restore", &[], clock.now());
        stored.create(&workspace, &audit).await.unwrap();
        Self {
            cached: CachedWorkspaces::new(stored.clone(), clock.clone(), FRESH_FOR),
            clock,
            stored,
            workspace,
        }
    }

    async fn resume(&mut self) {
        self.workspace.restore_records[0].is_held = false;
        self.workspace.version += 1;
        let audit = sample::audit("restore.resume", &[], self.clock.now());
        self.stored.update(&self.workspace, &audit).await.unwrap();
    }

    async fn is_held_after(&self, seconds: u64) -> bool {
        self.clock.advance(Duration::from_secs(seconds));
        let workspace = self.cached.get(&self.workspace.id).await.unwrap();
        workspace.unwrap().is_held()
    }
}

#[tokio::test]
async fn a_busy_function_stays_held_until_the_clients_that_it_cached_meanwhile_have_expired() {
    let mut bus = HeldBus::new().await;
    assert!(bus.is_held_after(0).await);
    // This request may cache a partner that the operator disables a moment later.
    assert!(bus.is_held_after(50).await);
    bus.resume().await;
    for _ in 1..60 {
        assert!(bus.is_held_after(1).await);
    }
    assert!(!bus.is_held_after(5).await);
}

#[tokio::test]
async fn an_idle_function_serves_at_once_after_a_resumption() {
    let mut bus = HeldBus::new().await;
    assert!(bus.is_held_after(0).await);
    bus.clock.advance(FRESH_FOR);
    bus.resume().await;
    assert!(!bus.is_held_after(0).await);
}
