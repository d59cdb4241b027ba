//! A story outlives its first snapshot. Its page and its erasure must not take the rest for all of it.

use std::time::Duration;

use serde_json::json;
use storybus_core::domain::filter::Filter;
use storybus_core::domain::job::Job;
use storybus_core::domain::restore::RestoreRecord;
use storybus_core::ops::jobs::Stepped;
use storybus_core::{Bus, Settings};
use storybus_protocol::admin::OpenItemsGap;
use storybus_protocol::rights::{EraseStory, ManageWorkspace, Redeliver, ViewWorkspace};
use storybus_testkit::executor::run;
use storybus_testkit::simulation::Message;
use storybus_testkit::suite::sample::{self, Letter};
use tempfile::TempDir;

use super::place::{Place, number, open};

const DAY: Duration = Duration::from_secs(86_400);

#[derive(Debug, Clone, Copy, PartialEq)]
enum Loss {
    SizeLimit,
    ShorterRetention,
    DroppedAsDamaged,
    Repair,
}

fn only_crime() -> Filter {
    Filter {
        topic_prefixes: vec!["som.crime".to_owned()],
        ..Filter::default()
    }
}

/// Loses the one archived message, and goes on with the default settings.
async fn lose_message(place: &mut Place, loss: Loss) {
    place.clock.advance(2 * DAY);
    if matches!(loss, Loss::DroppedAsDamaged | Loss::Repair) {
        let damage = "UPDATE message SET topic = 'som.damaged'";
        place
            .between(|it| assert_eq!(it.execute(damage, []), Ok(1)))
            .await;
    }
    match loss {
        Loss::SizeLimit | Loss::ShorterRetention => place.store.sweep().await.map(drop).unwrap(),
        Loss::DroppedAsDamaged => place.store.compact().await.map(drop).unwrap(),
        Loss::Repair => {}
    }
    let now = place.world().now();
    place.store.close().await;
    if loss == Loss::Repair {
        let repaired = TempDir::new().unwrap();
        storybus_sqlite::repair(place.directory.path(), repaired.path(), &[], now).unwrap();
        place.directory = repaired;
    }
    place.store = open(place.directory.path(), &place.clock, |it| {
        it.archive_retention = Some(30 * DAY)
    });
    place.clock.advance(DAY);
}

/// Returns the number of steps.
async fn finish(place: &Place, bus: &Bus, job: Job) -> u32 {
    for steps in 1..1000 {
        if bus.job_step(&job.id).await.unwrap() == Stepped::Over {
            return steps;
        }
        place.clock.advance(Duration::from_secs(1));
    }
    panic!("the job does not end");
}

async fn check(loss: Loss) {
    let mut place = Place::with(|options| {
        options.archive_bytes = (loss == Loss::SizeLimit).then_some(1);
        options.archive_retention = (loss == Loss::ShorterRetention).then_some(DAY);
    });
    let world = place.world();
    let (workspace, began) = (world.workspace("w1").await, world.now());
    let crime_desk = world.consumer("c1", &workspace, only_crime()).await;
    let mut first = Message::snapshot_of(1, 1);
    first.body = String::from_utf8_lossy(&first.body)
        .replace("som.x", "som.crime")
        .into();
    first
        .publish_on(&Bus::new(world.ports(), Settings::default()))
        .await
        .unwrap();
    assert_eq!(world.drain(&crime_desk).await.len(), 1);
    lose_message(&mut place, loss).await;

    // The story s1 has moved to another desk, and s2 begins there. Their events take turns.
    let world = place.world();
    let bus = Bus::new(world.ports(), Settings::default());
    Message::snapshot_of(1, 2).publish_on(&bus).await.unwrap();
    Message::snapshot_of(2, 3).publish_on(&bus).await.unwrap();
    for n in 4..210 {
        world.send(&workspace, &Letter::new(n, 1 + n % 2)).await;
    }
    place.clock.advance(DAY);
    let operator = bus.as_host();
    let late = world.consumer("c2", &workspace, Filter::default()).await;
    let replay = json!({"from": began.to_rfc3339(), "to": world.now().to_rfc3339(), "story_ids": ["s1"], "with_events": true});
    let replay = serde_json::from_value(replay).unwrap();
    let job = operator
        .queue("w1", "c2", Redeliver)
        .await
        .unwrap()
        .replay_start(&replay)
        .await
        .unwrap();
    let id = job.id.clone();
    assert!(finish(&place, &bus, job).await > 1);
    let replayed = world.drain(&late).await;
    assert!(
        replayed
            .iter()
            .map(|it| number(it.message_id))
            .eq((2..210).step_by(2)),
        "{loss:?}"
    );
    if matches!(loss, Loss::SizeLimit | Loss::ShorterRetention) {
        let job = world.ports().jobs.get(&id).await.unwrap().unwrap();
        assert!(job.error.is_some(), "a later step has forgotten the gap");
    }

    for (story, gap, kills) in [("s2", None, 0), ("s1", Some(OpenItemsGap::Expired), 1)] {
        let status = storybus_inspect::Inspector::new(operator.workspace("w1", ViewWorkspace).await.unwrap())
            .story_status(story)
            .await
            .unwrap();
        assert_eq!(status.gap, gap, "{loss:?}: {story}");
        finish(
            &place,
            &bus,
            operator
                .workspace("w1", EraseStory)
                .await
                .unwrap()
                .erasure_start(story)
                .await
                .unwrap(),
        )
        .await;
        assert_eq!(world.drain(&crime_desk).await.len(), kills, "{loss:?}: {story}");
    }
    place.store.close().await;
}

#[test]
fn after_a_trimming_only_an_older_story_is_in_doubt() {
    run(check(Loss::SizeLimit));
    run(check(Loss::ShorterRetention));
}

#[test]
fn after_damage_only_an_older_story_is_in_doubt() {
    run(check(Loss::DroppedAsDamaged));
    run(check(Loss::Repair));
}

#[test]
fn closing_ends_the_doubt_after_a_restore_but_not_after_a_repair() {
    for (is_repair, is_closed, kills) in [(false, false, 1), (false, true, 0), (true, true, 1)] {
        run(async {
            let place = Place::new();
            let world = place.world();
            let id = world.workspace("w1").await;
            let crime_desk = world.consumer("c1", &id, only_crime()).await;
            let bus = Bus::new(world.ports(), Settings::default());
            Message::snapshot_of(1, 1).publish_on(&bus).await.unwrap();
            let mut workspace = world.workspaces().get(&id).await.unwrap().unwrap();
            workspace.note_restore(RestoreRecord::new(world.now(), (!is_repair).then(|| world.now())));
            workspace.version += 1;
            let audit = sample::audit("bus.restore", &[], world.now());
            world.workspaces().update(&workspace, &audit).await.unwrap();

            let operator = bus.as_host();
            if is_closed {
                operator
                    .workspace("w1", ManageWorkspace)
                    .await
                    .unwrap()
                    .restore_close()
                    .await
                    .unwrap();
            }
            let status =
                storybus_inspect::Inspector::new(operator.workspace("w1", ViewWorkspace).await.unwrap())
                    .story_status("s1")
                    .await
                    .unwrap();
            assert_eq!(status.gap.is_some(), is_repair);
            finish(
                &place,
                &bus,
                operator
                    .workspace("w1", EraseStory)
                    .await
                    .unwrap()
                    .erasure_start("s1")
                    .await
                    .unwrap(),
            )
            .await;
            assert_eq!(world.drain(&crime_desk).await.len(), kills);
            place.store.close().await;
        });
    }
}
