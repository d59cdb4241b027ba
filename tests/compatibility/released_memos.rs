// Helpers for the tests of the crates' `memo_kinds.rs`, which include this file.

/// The memos that the releases have stored, by their keys.
fn released_memos() -> std::collections::BTreeMap<String, String> {
    let releases = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/compatibility/releases");
    let mut memos = std::collections::BTreeMap::new();
    for release in std::fs::read_dir(releases).unwrap() {
        // The releases before 0.8.0 have recorded none.
        if let Ok(file) = std::fs::read(release.unwrap().path().join("memos.json")) {
            memos.append(&mut serde_json::from_slice(&file).unwrap());
        }
    }
    assert!(!memos.is_empty());
    memos
}

fn rewritten<T: Serialize + DeserializeOwned>(text: &str) -> Value {
    json!(Memo::<T>::new(String::new(), Duration::ZERO).decode(Some(text)))
}

/// A field with a default decodes under any name, so only the value that is written back shows a loss.
fn assert_keeps(old: &Value, new: &Value, path: &str) {
    match old {
        Value::Object(members) => {
            for (name, member) in members {
                let kept = new.get(name);
                assert!(kept.is_some(), "{path} has lost its member {name}");
                assert_keeps(member, &new[name], &format!("{path}/{name}"));
            }
        }
        Value::Array(entries) => {
            for (index, entry) in entries.iter().enumerate() {
                assert_keeps(entry, &new[index], &format!("{path}/{index}"));
            }
        }
        _ => assert_eq!(old, new, "{path}"),
    }
}
