//! Many consumers within one budget.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use futures::future::join_all;
use serde_json::json;
use storybus_core::domain::delivery::QueueKey;
use storybus_core::domain::webhook::{Reply, Request};
use storybus_core::ops::push::{Budget, Pusher};
use storybus_core::ports::{Clock as _, Endpoints};
use storybus_testkit::FakeClock;

use super::{Pushed, Running, SECOND, silence, status, stories};
use crate::world::note;

#[derive(Default, Clone, Copy)]
struct Counts {
    running: usize,
    most: usize,
    delivered: usize,
}

struct Endpoint(FakeClock, Mutex<Counts>);

impl Endpoint {
    fn count(&self, change: impl FnOnce(&mut Counts)) -> Counts {
        let mut counts = self.1.lock().expect("a lock");
        change(&mut counts);
        counts.most = counts.most.max(counts.running);
        *counts
    }
}

#[async_trait]
impl Endpoints for Endpoint {
    async fn post(&self, request: Request<'_>, timeout: Duration) -> Reply {
        let hangs = request.url.ends_with("hangs");
        self.count(|counts| counts.running += 1);
        self.0.sleep(if hangs { timeout } else { SECOND / 20 }).await;
        self.count(|counts| {
            (counts.running, counts.delivered) = (counts.running - 1, counts.delivered + usize::from(!hangs))
        });
        if hangs { silence() } else { status(204) }
    }
}

/// Ten endpoints answer. Returns how many seconds each of three bursts took to reach them.
fn bursts(hanging: usize, budget: &Budget, most: usize) -> Vec<u32> {
    let pushed = Pushed::new(|_, _| status(204));
    let world = &pushed.world;
    let endpoint = Arc::new(Endpoint(world.clock.clone(), Mutex::default()));
    let pushers: Vec<_> = (0..hanging + 10)
        .map(|index| {
            let url = format!(
                "https://cms.example/{}",
                if index < hanging { "hangs" } else { "answers" }
            );
            let path = format!("/v1/admin/tenants/{}/consumers", pushed.room.tenant);
            let id = world
                .operate("POST", &path, Some(json!({"name": "c", "push_url": url})))
                .text("/client_id");
            let queue = QueueKey {
                consumer: id.parse().expect("an id"),
                ..pushed.queue()
            };
            Pusher::new(world.api.bus().clone(), endpoint.clone(), queue)
        })
        .collect();
    let all =
        async { drop(join_all(pushers.iter().map(|one| one.run(budget, std::future::pending()))).await) };
    let mut bus = Running(&world.clock, Box::pin(all));
    let mut took = Vec::new();
    for burst in 1..=3 {
        pushed.publish(stories(20, 1).into_iter().map(|number| number + burst * 10_000));
        let seconds = (1..200).find(|_| {
            bus.run(1);
            endpoint.count(|_| ()).delivered as u64 == burst * 200
        });
        took.extend(seconds);
        bus.run(70);
    }
    assert!(endpoint.count(|_| ()).most <= most);
    took
}

#[test]
fn endpoints_that_hang_leave_connections_for_the_others() {
    let took = bursts(20, &Budget::new(48, usize::MAX / 4), 48);
    assert!(matches!(took[..], [..=2, ..=2, ..=2]), "{took:?}");
}

#[test]
fn endpoints_that_hang_leave_bytes_for_the_others() {
    let took = bursts(20, &Budget::new(1000, 48 * note(10_000).to_string().len()), 48);
    assert!(matches!(took[..], [..=2, ..=2, ..=2]), "{took:?}");
}

#[test]
fn more_endpoints_that_hang_than_connections_hold_up_the_others_only_until_they_are_known() {
    let took = bursts(40, &Budget::new(24, usize::MAX / 4), 24);
    assert!(matches!(took[..], [..=65, ..=3, ..=3]), "{took:?}");
}
