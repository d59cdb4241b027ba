//! The last snapshot of each story: [`Snapshots`](storybus_core::ports::Snapshots).

use std::time::Duration;

use storybus_core::domain::archived::{Archived, Head, Order};
use storybus_core::domain::delivery::Settled;
use storybus_core::domain::record::story_digest;
use storybus_core::domain::time::Millis;
use storybus_core::ports::archive::HeadQuery;
use storybus_core::ports::queue_control::Redelivered;
use storybus_core::ports::snapshots::SnapshotQuery;
use storybus_protocol::id::WorkspaceId;

use super::archive::{ever, everything};
use super::queue_control::{drained, of_job, redeliver, redelivery};
use super::sample::{self, Letter};
use super::stories::key;
use super::world::{World, number};

super::behaviours_both_ways![
    snapshots, snapshots_compacted:
    the_last_one_is_kept_with_its_bytes_and_attributes,
    other_messages_and_workspaces_do_not_count,
    a_walk_meets_each_story_once_within_its_limits,
    a_walk_can_choose_stories,
    their_ids_come_in_the_order_of_the_keys,
    they_are_listed_by_their_last_change,
    a_job_delivers_one_once,
    the_epoch_travels_with_every_delivery,
    one_that_has_left_the_archive_can_be_rejected,
    a_replaced_one_is_not_delivered needs Claims,
    one_outlives_the_archive_if_the_workspace_says_so needs Time,
    they_survive_a_reopening needs Reopen,
];

const DAY: Duration = Duration::from_secs(86_400);

/// Publishes message `n` as a snapshot.
async fn publish(world: &World, workspace: &WorkspaceId, story_id: &str, n: u64) -> Letter {
    let letter = Letter::new(n, story_digest(story_id)[0].into()).snapshot(story_id, n);
    world.send(workspace, &letter).await;
    letter
}

pub(super) async fn last(world: &World, workspace: &WorkspaceId, story_id: &str) -> Option<Archived> {
    world.file().await;
    world
        .ports()
        .snapshots
        .get(&key(workspace, story_id))
        .await
        .unwrap()
}

async fn their_ids_come_in_the_order_of_the_keys(world: &mut World) {
    let workspace = world.workspace("w1").await;
    publish(world, &workspace, "a", 1).await;
    let of_b = publish(world, &workspace, "b", 2).await;
    let of_a = publish(world, &workspace, "a", 3).await;
    world.file().await;
    let keys = ["b", "unknown", "a"].map(|story_id| key(&workspace, story_id));
    assert_eq!(
        world.ports().snapshots.message_ids(&keys).await.unwrap(),
        [Some(of_b.message_id), None, Some(of_a.message_id)]
    );
}

async fn the_epoch_travels_with_every_delivery(world: &mut World) {
    let queue = world.queue().await;
    let turn = world.job(&queue, "j1").await;
    // Each has another kind of trace context. With a job's mark, the first has more attributes than SQS takes.
    for n in 1..=3 {
        let mut letter = Letter::new(n, 1).snapshot(&format!("s{n}"), 1);
        letter.attributes.story_epoch = Some(1_790_000_000_000 + n);
        world.send(&queue.workspace, &letter).await;
        let stored = last(world, &queue.workspace, &format!("s{n}")).await.unwrap();
        assert_eq!(stored.head.attributes, letter.attributes);
        every_read_of_the_archive_has(world, &queue.workspace, &stored).await;
        let live = world.receive(&queue, 10).await;
        world.reject(&queue, &live, "no").await;
        redeliver(world, &queue, &turn, &[redelivery(stored)]).await;
        let (again, dead) = (world.drain(&queue).await, world.dead_letters(&queue).await);
        let sent = (letter.message_id, &letter.body, &letter.attributes);
        assert_eq!((live[0].message_id, &live[0].body, &live[0].attributes), sent);
        assert!(
            dead.iter()
                .any(|it| (it.message_id, &it.body, &it.attributes) == sent)
        );
        assert_eq!((again[0].message_id, &again[0].body), (sent.0, sent.1));
        assert_eq!(
            again[0].attributes.leaving_room_for_redelivery(),
            letter.attributes.leaving_room_for_redelivery()
        );
    }
}

/// Each way to read a workspace's newest message, a snapshot, returns all of it. Replays deliver what they read.
async fn every_read_of_the_archive_has(world: &World, workspace: &WorkspaceId, newest: &Archived) {
    let (archive, head) = (world.archive(), &newest.head);
    // A position can also say where the read goes on, so it differs between reads.
    let is_whole = |it: &Head| it.attributes == head.attributes && it.about == head.about;
    let replayed = everything(world, workspace).await.pop().unwrap();
    assert!(is_whole(&replayed.head), "by period: {replayed:?}");
    assert_eq!(replayed.body, newest.body);
    let by_id = archive.find(workspace, head.message_id).await.unwrap();
    assert!(by_id.last().is_some_and(is_whole), "by id: {by_id:?}");
    let at_position = archive.get(workspace, &by_id[0].position).await.unwrap();
    assert!(at_position.is_some_and(|it| is_whole(&it.head)), "by position");
    let correlation = head.attributes.correlation_id.parse().ok();
    for query in [
        HeadQuery::Story(head.about.story.unwrap(), None, Order::NewestFirst, None),
        HeadQuery::Story([0; 16], correlation, Order::NewestFirst, None),
        HeadQuery::Newest(None),
        HeadQuery::Range(ever(world), Order::NewestFirst),
    ] {
        let heads = archive.heads(workspace, query.clone(), 1).await.unwrap();
        assert!(heads.first().is_some_and(is_whole), "{query:?}: {heads:?}");
    }
    let by_change = world
        .ports()
        .stores
        .snapshots
        .newest_first(workspace, None, 10)
        .await;
    let is_listed = by_change.unwrap().iter().any(|it| is_whole(&it.head));
    assert!(is_listed, "by the last change");
}

async fn they_are_listed_by_their_last_change(world: &mut World) {
    let workspace = world.workspace("w1").await;
    for (n, story) in (1..).zip(["a", "b", "c", "a", "d", "b"]) {
        publish(world, &workspace, story, n).await;
        world.file().await;
        world.clock.advance(Duration::from_secs(1));
    }
    let (snapshots, mut after, mut pages) = (world.ports().stores.snapshots, None, Vec::new());
    for _ in 0..3 {
        let page = snapshots
            .newest_first(&workspace, after.as_ref(), 3)
            .await
            .unwrap();
        after = page.last().map(|last| last.head.position.clone());
        pages.push(String::from_iter(
            page.into_iter().filter_map(|it| it.head.about.story_id),
        ));
    }
    assert_eq!(pages, ["bda", "c", ""]);
    let nowhere = storybus_core::domain::archived::Position("nowhere".to_owned());
    assert_eq!(
        snapshots
            .newest_first(&workspace, Some(&nowhere), 3)
            .await
            .unwrap(),
        []
    );
}

fn all() -> SnapshotQuery {
    SnapshotQuery {
        stories: Vec::new(),
        after: None,
        begun_by: Millis(i64::MAX),
        limit: 100,
        bytes: usize::MAX,
    }
}

/// The parts of a walk to its end.
async fn walk(world: &World, workspace: &WorkspaceId, mut query: SnapshotQuery) -> Vec<Vec<Archived>> {
    world.file().await;
    let mut parts = Vec::new();
    loop {
        let part = world
            .ports()
            .snapshots
            .read(workspace, &query)
            .await
            .unwrap()
            .snapshots;
        let Some(last) = part.last() else { return parts };
        query.after = Some(last.head.position.clone());
        parts.push(part);
    }
}

fn sorted(parts: &[Vec<Archived>]) -> Vec<u64> {
    let mut numbers: Vec<_> = parts
        .iter()
        .flatten()
        .map(|it| number(it.head.message_id))
        .collect();
    numbers.sort_unstable();
    numbers
}

async fn the_last_one_is_kept_with_its_bytes_and_attributes(world: &mut World) {
    let workspace = world.workspace("w1").await;
    assert_eq!(last(world, &workspace, "s").await, None);
    for n in 1..=3 {
        let letter = publish(world, &workspace, "s", n).await;
        let Archived { head, body } = last(world, &workspace, "s").await.unwrap();
        assert_eq!(
            (head.message_id, head.attributes, head.about, body),
            (letter.message_id, letter.attributes, letter.about, letter.body)
        );
    }
    let published_at = last(world, &workspace, "s").await.unwrap().head.published_at;
    let snapshots = world.ports().stores.snapshots;
    assert!(snapshots.is_complete(&workspace, published_at).await.unwrap());
}

async fn other_messages_and_workspaces_do_not_count(world: &mut World) {
    let (one, two) = (world.workspace("w1").await, world.workspace("w2").await);
    publish(world, &one, "s", 1).await;
    world.send(&one, &Letter::new(2, 1).about("s")).await;
    world.send(&one, &Letter::new(3, 1).about("t")).await;
    publish(world, &two, "s", 4).await;
    assert_eq!(sorted(&walk(world, &one, all()).await), [1]);
    assert_eq!(sorted(&walk(world, &two, all()).await), [4]);
    assert_eq!(last(world, &one, "t").await, None);
}

async fn a_walk_meets_each_story_once_within_its_limits(world: &mut World) {
    let workspace = world.workspace("w1").await;
    for n in 0..20 {
        publish(world, &workspace, &format!("s{n}"), n).await;
    }
    let by_count = walk(world, &workspace, SnapshotQuery { limit: 2, ..all() }).await;
    assert!(by_count.iter().all(|part| part.len() <= 2));
    assert_eq!(sorted(&by_count), Vec::from_iter(0..20));
    assert_eq!(
        walk(world, &workspace, SnapshotQuery { bytes: 1, ..all() })
            .await
            .len(),
        20
    );

    // All stories change after the first part. The rest of the walk has the others, as they are now.
    let met = sorted(&by_count[..1]);
    for n in (0..20).rev() {
        publish(world, &workspace, &format!("s{n}"), 100 + n).await;
    }
    let after = by_count[0].last().map(|last| last.head.position.clone());
    let others = (0..20).filter(|n| !met.contains(n)).map(|n| 100 + n);
    assert_eq!(
        sorted(&walk(world, &workspace, SnapshotQuery { after, ..all() }).await),
        Vec::from_iter(others)
    );
}

async fn a_walk_can_choose_stories(world: &mut World) {
    let workspace = world.workspace("w1").await;
    for n in 0..6 {
        publish(world, &workspace, &format!("s{n}"), n).await;
    }
    let stories = ["s4", "unknown", "s1", "s3"].map(story_digest).to_vec();
    assert_eq!(
        sorted(
            &walk(
                world,
                &workspace,
                SnapshotQuery {
                    stories,
                    limit: 2,
                    ..all()
                }
            )
            .await
        ),
        [1, 3, 4]
    );
}

async fn a_job_delivers_one_once(world: &mut World) {
    let queue = world.queue().await;
    publish(world, &queue.workspace, "s", 1).await;
    world.drain(&queue).await;
    let messages = [redelivery(last(world, &queue.workspace, "s").await.unwrap())];
    let turn = world.job(&queue, "j1").await;
    for _ in 0..2 {
        assert_eq!(
            redeliver(world, &queue, &turn, &messages).await,
            Redelivered::Done
        );
    }
    assert_eq!(drained(world, &queue).await, of_job("j1", &[1]));
}

async fn a_replaced_one_is_not_delivered(world: &mut World) {
    let queue = world.queue().await;
    publish(world, &queue.workspace, "s", 1).await;
    let messages = [redelivery(last(world, &queue.workspace, "s").await.unwrap())];
    publish(world, &queue.workspace, "s", 2).await;
    let turn = world.job(&queue, "j1").await;
    assert_eq!(
        redeliver(world, &queue, &turn, &messages).await,
        Redelivered::Done
    );
    assert_eq!(drained(world, &queue).await, [(1, None), (2, None)]);
}

async fn one_outlives_the_archive_if_the_workspace_says_so(world: &mut World) {
    let queue = world.queue().await;
    let mut workspace = world.workspaces().get(&queue.workspace).await.unwrap().unwrap();
    (workspace.snapshot_days, workspace.version) = (Some(100), 2);
    let entry = sample::audit("tenant.update", &["w1"], world.now());
    world.workspaces().update(&workspace, &entry).await.unwrap();
    let letter = publish(world, &queue.workspace, "s", 1).await;
    world.drain(&queue).await;
    world.file().await;
    world.age(99 * DAY).await;

    assert_eq!(
        world
            .archive()
            .find(&queue.workspace, letter.message_id)
            .await
            .unwrap(),
        []
    );
    let messages = [redelivery(last(world, &queue.workspace, "s").await.unwrap())];
    redeliver(world, &queue, &world.job(&queue, "j1").await, &messages).await;
    assert_eq!(world.drain(&queue).await[0].body, letter.body);
}

async fn they_survive_a_reopening(world: &mut World) {
    let workspace = world.workspace("w1").await;
    publish(world, &workspace, "s", 1).await;
    let before = last(world, &workspace, "s").await;
    world.reopen().await;
    assert_eq!(last(world, &workspace, "s").await, Some(before.unwrap()));
}

async fn one_that_has_left_the_archive_can_be_rejected(world: &mut World) {
    let queue = world.queue().await;
    let mut workspace = world.workspaces().get(&queue.workspace).await.unwrap().unwrap();
    (workspace.snapshot_days, workspace.version) = (Some(365), workspace.version + 1);
    let audit = sample::audit("tenant.update", &["w1"], world.now());
    world.workspaces().update(&workspace, &audit).await.unwrap();
    let letter = publish(world, &workspace.id, "s", 1).await;
    world.drain(&queue).await;
    world.file().await;
    world.age(world.archive().retention() + DAY).await;
    assert!(
        world
            .archive()
            .find(&workspace.id, letter.message_id)
            .await
            .unwrap()
            .is_empty()
    );

    let snapshot = last(world, &workspace.id, "s").await.unwrap();
    redeliver(
        world,
        &queue,
        &world.job(&queue, "j1").await,
        &[redelivery(snapshot)],
    )
    .await;
    let held = world.receive(&queue, 1).await;
    assert_eq!(world.reject(&queue, &held, "no").await, [Settled::Done]);
    assert!(world.drain(&queue).await.is_empty());
    assert_eq!(world.dead_letters(&queue).await[0].body, letter.body);
}
