//! Filters that look right and match nothing.

use super::{done, run};
use crate::verbs::with_bus;

#[test]
fn a_filter_that_matches_nothing_is_warned_of() {
    let (home, _bus) = with_bus(&["--demo"]);
    for (flag, value, told) in [
        ("--type", "system.audi", "there is system.audit"),
        ("--type", "telling.start.*", "telling.started"),
        ("--topic-prefix", "som.story.*", "Give \"som.story.\""),
        ("--topic-prefix", "story.", "every topic begins with som."),
        ("--source", "demo-ncx", "no producer of this workspace"),
        ("--source", "*", "no wildcards"),
        ("--topic-prefix", "som.a;som.b", "not a list"),
    ] {
        let warning = format!("{flag} {value} matches nothing");
        let create = ["consumers", "create", value, flag, value];
        let update = ["consumers", "update", "demo consumer", flag, value];
        for words in [&create, &update] {
            let (code, _, err) = run(&home, words);
            assert!(
                code == 0 && err.contains(&warning) && err.contains(told),
                "{words:?}: {err}"
            );
        }
    }
    let (_, _, err) = run(
        &home,
        &["replay", "demo consumer", "--last", "1h", "--type", "system.audi"],
    );
    assert!(err.contains("--type system.audi matches nothing"), "{err}");
    let (_, _, err) = run(
        &home,
        &["producers", "create", "all", "--system-id", "*", "--type", "*"],
    );
    assert!(err.contains("--system-id * matches only"), "{err}");
    let words = [
        "consumers",
        "create",
        "quiet",
        "--type",
        "story.*,com.example.made",
        "--topic-prefix",
        "som.story",
        "--source",
        "demo-ncs",
        "--secret-file",
        "quiet.secret",
    ];
    let (code, _, err) = run(&home, &words);
    assert_eq!((code, err.as_str()), (0, ""));
    done(&home, &["consumers", "delete", "quiet", "--yes"]);
}
