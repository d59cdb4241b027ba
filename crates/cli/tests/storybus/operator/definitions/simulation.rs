//! Edits of the file, `apply`, admins' changes and restarts in a seeded order. After each restart the legal desk publishes
//! a story, and a few plain rules say who must get it and who must not.

use serde_json::Value;
use storybus_testkit::SeededRandom;

use super::{done, json, save, serve};
use crate::bus::{Bus, Home};
use crate::client::{Client, snapshot};

const STEPS: usize = 60;
const PARTNERS: [&str; 3] = ["agency", "radio", "web"];
const SPORT: &str = "som.story.sport";
const WORKSPACE: &str = "[[workspaces]]\nname = 'demo'\n";

/// What the file says of a partner.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
enum Entry {
    #[default]
    Absent,
    Open,
    OnlySport,
    Disabled,
}

#[derive(Debug, Default)]
struct Partner {
    entry: Entry,
    /// Its [lines](Self::lines) when they were last applied.
    applied: (Entry, bool),
    /// A removed line `disabled` enables nothing, so the file then says `false`.
    was_ever_disabled: bool,
    /// An admin has barred it, and no edit or `apply` of its entry has followed.
    is_barred_by_admin: bool,
    was_ever_barred_by_admin: bool,
    /// An admin has opened it, and no `apply` of its entry has followed.
    is_opened_by_admin: bool,
}

impl Partner {
    /// An added line `disabled = false` is an edit too.
    fn lines(&self) -> (Entry, bool) {
        (self.entry, self.was_ever_disabled)
    }

    /// Whether it must get the story. `None`: either is right.
    fn must_get(&self) -> Option<bool> {
        let is_barred_by_file = self.entry != Entry::Open;
        if self.is_barred_by_admin || (is_barred_by_file && !self.is_opened_by_admin) {
            Some(false)
        } else {
            (!is_barred_by_file && !self.was_ever_barred_by_admin).then_some(true)
        }
    }
}

struct World {
    home: Home,
    admin: Client,
    consumers: String,
    partners: [Partner; 3],
    steps: Vec<String>,
}

fn log_in(home: &Home, bus: &Bus, kind: &str) -> Client {
    bus.log_in(&serde_json::from_str(&home.read("kept.json")).unwrap(), kind)
}

impl World {
    fn consumer(&mut self, name: &str) -> Option<(String, Value)> {
        let list = self.admin.get(&self.consumers).body;
        let mut named = list["consumers"]
            .as_array()
            .unwrap()
            .iter()
            .filter(|it| it["name"] == name);
        let one = named.next()?;
        assert_eq!(named.next(), None, "{:#?}", self.steps);
        Some((
            format!("{}/{}", self.consumers, one["client_id"].as_str().unwrap()),
            one.clone(),
        ))
    }

    fn edit(&mut self, index: usize, entry: Entry) {
        self.partners[index].entry = entry;
        self.partners[index].was_ever_disabled |= entry == Entry::Disabled;
        let mut file = WORKSPACE.to_owned();
        for (name, partner) in PARTNERS
            .iter()
            .zip(&self.partners)
            .filter(|(_, it)| it.entry != Entry::Absent)
        {
            file += &format!("[[workspaces.consumers]]\nname = '{name}'\n");
            if partner.entry == Entry::OnlySport {
                file += &format!("topic_prefixes = ['{SPORT}']\n");
            }
            if partner.was_ever_disabled {
                file += &format!("disabled = {}\n", partner.entry == Entry::Disabled);
            }
        }
        save(&self.home, file);
    }

    fn apply(&mut self) {
        done(&self.home, &["apply", "bus.toml"]);
        for partner in self.partners.iter_mut().filter(|it| it.entry != Entry::Absent) {
            (partner.is_barred_by_admin, partner.is_opened_by_admin) = (false, false);
            partner.applied = partner.lines();
        }
    }

    /// It changes nothing on the bus, and so nothing of what a start must do.
    fn apply_export(&self) {
        std::fs::write(self.home.path("export.toml"), done(&self.home, &["export"])).unwrap();
        done(&self.home, &["apply", "export.toml"]);
    }

    /// `None` deletes the partner.
    fn administer(&mut self, index: usize, members: Option<&Value>, is_bar: bool) {
        let Some((path, before)) = self.consumer(PARTNERS[index]) else {
            return;
        };
        match members {
            // Disabling a disabled client changes nothing that the bus could remember.
            Some(members) if members["disabled"] == true && before["disabled"] == true => return,
            Some(members) => assert_eq!(self.admin.patch(&path, members).status, 200),
            None => drop(done(
                &self.home,
                &["consumers", "delete", PARTNERS[index], "--yes"],
            )),
        }
        let partner = &mut self.partners[index];
        (partner.is_barred_by_admin, partner.is_opened_by_admin) = (is_bar, !is_bar);
        partner.was_ever_barred_by_admin |= is_bar;
    }

    /// The messages that wait for a consumer which may receive them.
    fn receivable(&mut self, name: &str) -> u64 {
        let Some((path, _)) = self.consumer(name).filter(|(_, it)| it["disabled"] == false) else {
            return 0;
        };
        self.admin.get(&format!("{path}/queue")).body["visible"]
            .as_u64()
            .unwrap()
    }

    fn check_after_start(&mut self, bus: &Bus) {
        self.admin = log_in(&self.home, bus, "operator");
        let mut expected = vec![("demo consumer", Some(true)), ("guest", Some(true))];
        for (name, partner) in PARTNERS.into_iter().zip(&mut self.partners) {
            partner.is_barred_by_admin &=
                partner.lines() == partner.applied || partner.entry == Entry::Absent;
            partner.applied = partner.lines();
            expected.push((name, partner.must_get()));
        }
        let before = Vec::from_iter(expected.iter().map(|(name, _)| self.receivable(name)));
        let mut story = snapshot(&format!("informer-{}", self.steps.len()), 1);
        story["topic"] = "som.story.legal".into();
        assert_eq!(log_in(&self.home, bus, "producer").publish(&story).status, 202);
        for ((name, must_get), before) in expected.into_iter().zip(before) {
            let gets = self.receivable(name) > before;
            assert_eq!(gets, must_get.unwrap_or(gets), "{name} after {:#?}", self.steps);
        }
    }
}

fn simulate(seed: u64) {
    let (home, random) = (Home::new(), SeededRandom::new(seed));
    let pick = |end: usize| usize::try_from(random.next_u64() % 1024).unwrap() % end;
    let file = save(&home, WORKSPACE);
    let flags = ["--demo", "--definitions", &file];
    let mut bus = serve(&home, &flags);
    let second = format!("{WORKSPACE}consumers = [{{ name = 'guest' }}]");
    std::fs::write(home.path("second.toml"), second).unwrap();
    done(&home, &["apply", "second.toml"]);
    let mut world = World {
        admin: log_in(&home, &bus, "operator"),
        consumers: format!("/v1/admin/tenants/{}/consumers", bus.text("/tenant")),
        home,
        partners: Default::default(),
        steps: vec![format!("seed {seed}")],
    };
    let entries = [
        Entry::Absent,
        Entry::Absent,
        Entry::Open,
        Entry::Open,
        Entry::Open,
        Entry::OnlySport,
        Entry::Disabled,
    ];
    let changes = [
        (None, true),
        (Some(json!({"disabled": true})), true),
        (Some(json!({"topic_prefixes": [SPORT]})), true),
        (Some(json!({"disabled": false, "topic_prefixes": []})), false),
    ];
    for _ in 0..STEPS {
        let index = pick(PARTNERS.len());
        match pick(20) {
            0..10 => {
                let entry = entries[pick(entries.len())];
                world.steps.push(format!("edit {}: {entry:?}", PARTNERS[index]));
                world.edit(index, entry);
            }
            10..13 => {
                world.steps.push("apply".to_owned());
                world.apply();
            }
            13..16 => {
                let (members, is_bar) = &changes[pick(changes.len())];
                world
                    .steps
                    .push(format!("admin {}: {members:?}", PARTNERS[index]));
                world.administer(index, members.as_ref(), *is_bar);
            }
            _ => {
                if index > 0 {
                    world.steps.push("apply an export".to_owned());
                    world.apply_export();
                }
                world.steps.push("restart".to_owned());
                bus.kill();
                bus = serve(&world.home, &flags);
                world.check_after_start(&bus);
            }
        }
    }
}

#[test]
fn no_client_gets_a_story_that_the_file_or_its_admin_has_barred() {
    let seeds = std::env::var("STORYBUS_SEEDS").map_or(2, |seeds| seeds.parse().unwrap());
    (0..seeds).for_each(simulate);
}
