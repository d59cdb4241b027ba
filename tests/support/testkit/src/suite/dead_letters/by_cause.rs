//! Listing dead letters without their messages, taking them by cause, and deleting them.

use storybus_core::domain::dead_letter::{Cause, DeadLetter};
use storybus_core::ports::dead_letters::Wanted;

use super::{dead, numbers, positions, take};
use crate::suite::world::World;
use crate::suite::{behaviours, sample};

behaviours![
    dead_letters_by_cause:
    heads_agree_with_the_list,
    a_job_takes_one_cause_and_leaves_the_others,
    a_deletion_spares_what_a_job_has_taken
];

/// Page by page.
async fn heads_agree_with_the_list(world: &mut World) {
    let queue = dead(world, &[1, 2, 3]).await;
    let all: Vec<_> = world
        .dead_letters(&queue)
        .await
        .iter()
        .map(DeadLetter::head)
        .collect();
    assert_eq!(
        world.letters().heads(&queue, None, 2).await.unwrap(),
        (all[..2].to_vec(), true)
    );
    assert_eq!(
        world
            .letters()
            .heads(&queue, Some(&all[1].position), 1)
            .await
            .unwrap(),
        (all[2..].to_vec(), false)
    );
}

/// So two redrives of different causes can run at the same time.
async fn a_job_takes_one_cause_and_leaves_the_others(world: &mut World) {
    let queue = dead(world, &[1]).await;
    world.send_to(&queue, 2, 2).await;
    world.reject(&queue, &world.receive(&queue, 1).await, "Bad").await;
    let rejected = |reason: &str| Cause::Rejected(reason.to_owned());
    for (job, cause, expected) in [
        ("j1", Cause::MaxReceives, &[][..]),
        ("j2", rejected("Bad"), &[2]),
        ("j3", rejected("bad"), &[1]),
    ] {
        let turn = world.job(&queue, job).await;
        let wanted = Wanted::Caused {
            until: world.now(),
            cause,
        };
        assert_eq!(numbers(&take(world, &queue, &turn, wanted, None).await), expected);
    }
    for (number, reason) in [
        (3, "the handler failed: KeyError"),
        (4, "not that the handler failed: no"),
    ] {
        world.send_to(&queue, number, number).await;
        world
            .reject(&queue, &world.receive(&queue, 1).await, reason)
            .await;
    }
    let turn = world.job(&queue, "j4").await;
    let wanted = Wanted::Exhausted { until: world.now() };
    assert_eq!(numbers(&take(world, &queue, &turn, wanted, None).await), [3]);
}

/// The counts and the audit follow, and a repetition deletes nothing.
async fn a_deletion_spares_what_a_job_has_taken(world: &mut World) {
    let queue = dead(world, &[1, 2, 3]).await;
    let letters = world.dead_letters(&queue).await;
    let turn = world.job(&queue, "j1").await;
    take(
        world,
        &queue,
        &turn,
        Wanted::Messages(vec![letters[1].message_id]),
        None,
    )
    .await;
    let (chosen, entry) = (
        positions(&letters[..2]),
        sample::audit("dead_letters.delete", &["w1", "c1"], world.now()),
    );
    assert_eq!(
        world
            .letters()
            .delete(&queue, &chosen, Some(&entry))
            .await
            .unwrap(),
        chosen[..1]
    );
    assert_eq!(world.letters().delete(&queue, &chosen, None).await.unwrap(), []);
    assert_eq!(numbers(&world.dead_letters(&queue).await), numbers(&letters[1..]));
    assert_eq!(world.counts(&queue).await.dead_lettered, 2);
    assert_eq!(world.audit().list(None, 1).await.unwrap().unwrap().0, [entry]);
}
