//! So many messages, and such large ones, that an engine keeps them in several places.

use std::time::Duration;

use storybus_core::domain::archived::{Archived, Order, Selection, TimeRange};
use storybus_core::domain::message::MAX_BODY;
use storybus_core::domain::record::story_digest;
use storybus_core::ports::archive::{HeadQuery, PartLimits};
use storybus_protocol::id::WorkspaceId;

use super::{PLENTY, ever, head_numbers, numbers, read, send};
use crate::suite::behaviours_both_ways;
use crate::suite::sample::{self, Letter};
use crate::suite::world::World;

behaviours_both_ways![
    archive_many, archive_many_compacted:
    thousands_of_messages_are_read_in_parts,
    a_moment_among_thousands_is_read needs Time,
    few_of_thousands_are_selected,
    the_largest_bodies_come_back,
    a_part_of_thousands_goes_at_its_time needs Time,
];

/// How many of one instant.
const AT_ONCE: u64 = 50;

/// Few messages are of the story `rare`, but several even among 200.
fn is_rare(n: u64) -> bool {
    n.is_multiple_of(500) || n == 150
}

/// What a message of the many looks like.
fn letter(n: u64) -> Letter {
    let letter = Letter::new(n, n % 7).of_size(usize::try_from(n * 37 % 900 + 1).unwrap());
    if is_rare(n) { letter.about("rare") } else { letter }
}

/// Sends them all; a moment passes now and then.
async fn filled(world: &World) -> WorkspaceId {
    let workspace = world.workspace("w1").await;
    for n in 0..world.many {
        world.publish_anew(&workspace, &letter(n)).await;
        if n % AT_ONCE == AT_ONCE - 1 {
            world.clock.advance(Duration::from_millis(1));
        }
        if n == world.many / 2 {
            world.file().await; // so that some lies beside the rest
        }
    }
    world.file().await;
    workspace
}

fn assert_same(message: &Archived) {
    let letter = letter(crate::suite::world::number(message.head.message_id));
    assert!(message.body == letter.body && message.head.attributes == letter.attributes);
}

/// In parts of any size, all come once, in order, with their bytes.
async fn thousands_of_messages_are_read_in_parts(world: &mut World) {
    let workspace = filled(world).await;
    for limits in [
        PLENTY,
        PartLimits {
            messages: 100,
            ..PLENTY
        },
        PartLimits {
            scanned: 333,
            bytes: 50_000,
            ..PLENTY
        },
    ] {
        let all = read(world, &workspace, ever(world), &Selection::default(), limits).await;
        assert_eq!(numbers(&all), (0..world.many).collect::<Vec<_>>());
        all.iter().for_each(assert_same);
    }
    let latest = world
        .archive()
        .heads(&workspace, HeadQuery::Newest(None), 300)
        .await
        .unwrap();
    assert_eq!(
        head_numbers(&latest),
        (world.many.saturating_sub(300)..world.many)
            .rev()
            .collect::<Vec<_>>()
    );
}

/// A range takes its own among the many.
async fn a_moment_among_thousands_is_read(world: &mut World) {
    let workspace = filled(world).await;
    let range = TimeRange {
        from: world.now().minus(Duration::from_millis(30)),
        to: world.now().minus(Duration::from_millis(10)),
    };
    let some = read(world, &workspace, range, &Selection::default(), PLENTY).await;
    assert_eq!(
        numbers(&some),
        (world.many - 30 * AT_ONCE..world.many - 10 * AT_ONCE).collect::<Vec<_>>()
    );
}

/// A selection finds its few among the many.
async fn few_of_thousands_are_selected(world: &mut World) {
    let workspace = filled(world).await;
    let rare = (0..world.many).filter(|n| is_rare(*n)).collect::<Vec<_>>();
    let selection = Selection {
        stories: vec![story_digest("rare")],
        ..Selection::default()
    };
    for scanned in [200, 10_000] {
        let limits = PartLimits { scanned, ..PLENTY };
        let found = read(world, &workspace, ever(world), &selection, limits).await;
        assert_eq!(numbers(&found), rare);
        found.iter().for_each(assert_same);
    }
    let query = HeadQuery::Story(story_digest("rare"), None, Order::OldestFirst, None);
    let about = world.archive().heads(&workspace, query, 100).await.unwrap();
    assert_eq!(head_numbers(&about), rare);
    for n in [
        0,
        1,
        world.many / 3,
        world.many / 2,
        world.many / 2 + 1,
        world.many - 1,
    ] {
        let found = world
            .archive()
            .find(&workspace, sample::message_id(n))
            .await
            .unwrap();
        assert_eq!(head_numbers(&found), [n]);
    }
}

/// Bodies as large as they may be, and small ones between them.
async fn the_largest_bodies_come_back(world: &mut World) {
    let workspace = world.workspace("w1").await;
    let letters: Vec<Letter> = (0..24)
        .map(|n| Letter::new(n, n % 2).of_size(if n % 5 == 4 { 2 } else { MAX_BODY }))
        .collect();
    send(world, &workspace, &letters).await;
    let limits = PartLimits {
        bytes: 1_000_000,
        ..PLENTY
    };
    let all = read(world, &workspace, ever(world), &Selection::default(), limits).await;
    assert_eq!(all.len(), letters.len());
    for (message, letter) in all.iter().zip(&letters) {
        assert!(message.head.message_id == letter.message_id && message.body == letter.body);
    }
}

/// What is old goes, though it lies among what is not.
async fn a_part_of_thousands_goes_at_its_time(world: &mut World) {
    let workspace = filled(world).await;
    let left = Duration::from_millis(17);
    world.age(world.archive().retention() - left).await;
    let all = read(world, &workspace, ever(world), &Selection::default(), PLENTY).await;
    // An engine may keep an expired message as long as the others of its block.
    let (first, first_unexpired) = (numbers(&all)[0], world.many - 17 * AT_ONCE + AT_ONCE);
    assert!(
        (first_unexpired.saturating_sub(63)..=first_unexpired).contains(&first),
        "{first}"
    );
    assert_eq!(numbers(&all), (first..world.many).collect::<Vec<_>>());
    all.iter().for_each(assert_same);
    let gone = world
        .archive()
        .find(&workspace, sample::message_id(0))
        .await
        .unwrap();
    assert!(gone.is_empty());
}
