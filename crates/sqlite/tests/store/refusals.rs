//! One producer's flood of refusals takes few rows, and none from the others.

use std::time::Duration;

use serde_json::json;
use storybus_core::domain::activity::RefusedPublish;
use storybus_core::domain::time::Millis;
use storybus_testkit::executor::run;
use storybus_testkit::suite::World;

use crate::archive::place::Place;

fn refuse(world: &World, producer: &str, story: u64, ending: Option<&str>) {
    let entry = json!({
        "at": world.now(), "workspace": "w1", "producer": producer, "kind": "invalid",
        "rules": ["a.b"], "message_type": "story.context", "story_id": story.to_string(),
        "ending": ending,
    });
    world.activity().note(serde_json::from_value(entry).unwrap());
}

#[test]
fn a_flood_is_folded_until_its_period_ends() {
    run(async {
        let place = Place::new();
        let world = place.world();
        let workspace = world.workspace("w1").await;
        let log = world.activity();
        let kill = |producer: &str, story| refuse(&world, producer, story, Some("KILLED"));
        let entries = async |producer: &str| -> Vec<RefusedPublish> {
            let all = log.list(&workspace, Millis(0), None, 100_000).await.unwrap();
            assert!(all.is_sorted_by(|(_, newer), (_, older)| newer.at >= older.at));
            let all = all.into_iter().map(|(_, entry)| entry);
            all.filter(|it| it.producer.as_str() == producer).collect()
        };
        let began = world.now();
        for round in 0..20 {
            (0..2000).for_each(|n| kill("p1", n % 100));
            place.clock.advance(Duration::from_millis(1));
            kill("p2", round);
        }
        assert_eq!(entries("p2").await.len(), 20);
        let flood = entries("p1").await;
        assert_eq!(flood.iter().map(RefusedPublish::count).sum::<u64>(), 40_000);
        // Its allowance, its stories, and a folded entry in each round.
        assert_eq!(flood.len(), 1000 + 100 + 20);

        place.clock.set(began.plus(Duration::from_millis(599_999)));
        (0..3).for_each(|_| kill("p1", 0));
        assert_eq!(entries("p1").await.len(), flood.len() + 1);
        place.clock.advance(Duration::from_millis(1));
        (0..3).for_each(|_| kill("p1", 0));
        assert_eq!(entries("p1").await.len(), flood.len() + 1 + 3);
        place.store.close().await;
    });
}

#[test]
fn a_flood_leaves_an_entry_for_a_hundred_stories_and_five_hundred_kills_or_spikes() {
    run(async {
        let place = Place::new();
        let world = place.world();
        let workspace = world.workspace("w1").await;
        (0..1_000).for_each(|_| refuse(&world, "p1", 0, None));
        let endings = [None, Some("ARCHIVED"), Some("KILLED"), Some("SPIKED")];
        for ending in endings {
            (0..300).for_each(|story| refuse(&world, "p1", story, ending));
        }
        let all = world
            .activity()
            .list(&workspace, Millis(0), None, 10_000)
            .await
            .unwrap();
        let unfolded = endings.map(|ending| {
            let own = all
                .iter()
                .filter(|(_, it)| it.ending.map(storybus_protocol::StoryType::name) == ending);
            own.filter(|(_, it)| it.count() == 1).count()
        });
        assert_eq!(unfolded, [1_000 + 100, 0, 300, 200]);
        place.store.close().await;
    });
}

#[test]
fn the_last_million_refusals_are_kept() {
    run(async {
        let mut place = Place::new();
        let world = place.world();
        let workspace = world.workspace("w1").await;
        (0..3).for_each(|story| refuse(&world, "p1", story, None));
        // A read waits until the entries are written.
        world
            .activity()
            .list(&workspace, Millis(0), None, 1)
            .await
            .unwrap();
        let renumber = "UPDATE refusal SET id = 1000001 WHERE id = 3";
        place
            .between(|database| assert_eq!(database.execute(renumber, []).unwrap(), 1))
            .await;
        place.store.sweep().await.unwrap();
        assert_eq!(place.number("SELECT min(id) FROM refusal"), 2);
        place.store.close().await;
    });
}
