//! Stored memos that the bus cannot read.

use std::time::Duration;

use storybus_testkit::executor::run;

use crate::log::logged;
use crate::world::World;

const WARNING: &str = "cannot read a stored memo";

fn store(world: &World, key: String, text: &str) {
    let ports = world.api.bus().ports();
    let expires_at = ports.clock.now().plus(Duration::from_secs(60));
    run(ports.memos.put(&[key], text, expires_at)).unwrap();
}

#[test]
fn an_unreadable_memo_is_logged_by_its_kind_and_an_ended_one_is_not() {
    let world = World::new();
    let room = world.room("Harbour");
    let cookie = world.sign_in(&world.admin);
    for (text, warns) in [(r#"{"steps": "embargoed"}"#, true), ("null", false), ("", false)] {
        store(&world, format!("traffic/{}", room.id), text);
        let (page, log) = logged(|| world.get(&cookie, &room.page("overview")));
        assert_eq!(page.status, 200);
        assert_eq!(log.contains(WARNING) && log.contains("traffic"), warns, "{log}");
        assert!(!log.contains("embargoed") && !log.contains(&room.id), "{log}");
    }
}

#[test]
fn an_unreadable_sign_out_of_everyone_revives_no_session() {
    let world = World::new();
    let cookie = world.sign_in(&world.admin);
    assert_eq!(world.get(&cookie, "workspaces").status, 200);
    store(&world, "signed-out/everyone".to_owned(), "yesterday");
    let (page, log) = logged(|| world.get(&cookie, "workspaces"));
    assert_ne!(page.status, 200);
    assert!(log.contains(WARNING), "{log}");
}
