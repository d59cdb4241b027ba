//! Commands that follow a bus while it is away. Tests start in the order of their names, and this one
//! waits long: it comes early, so that others run meanwhile.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use crate::verbs::{command, with_bus};

#[test]
fn what_follows_goes_on_while_the_bus_is_away() {
    let (home, bus) = with_bus(&["--demo"]);
    let pauses = |verb: &str| {
        command(&home, verb)
            .arg("--follow")
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap()
    };
    let mut follows = [pauses("activity"), pauses("pull")];
    bus.kill();
    for child in &mut follows {
        let mut waited = 0.0;
        for line in BufReader::new(child.stderr.take().unwrap()).lines() {
            let line = line.unwrap();
            let pause = line
                .rsplit_once("again in ")
                .and_then(|(_, pause)| pause.strip_suffix(" s"));
            waited += pause.map_or(0.0, |pause| pause.parse::<f64>().unwrap());
            if waited > 31.0 {
                break;
            }
        }
        let _ = child.kill();
        child.wait().unwrap();
        assert!(waited > 31.0, "it gave up after {waited} s");
    }
}
