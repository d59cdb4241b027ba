//! The directory's own behaviour. The whole way of a file is tested with the binary.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use super::folder::{End, Folder, Found, answer_of, surely_next};

fn put(root: &Path, name: &str, second: u64) {
    let file = File::create(root.join(name)).unwrap();
    file.set_modified(UNIX_EPOCH + Duration::from_secs(second))
        .unwrap();
}

fn names(taken: &[OsString]) -> Vec<&str> {
    taken.iter().map(|name| name.to_str().unwrap()).collect()
}

#[test]
fn files_are_taken_by_time_then_by_name_and_others_are_left_alone() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    for (name, second) in [
        ("c.json", 1),
        ("a.json", 2),
        ("b.json", 2),
        (".hidden", 0),
        ("d.tmp", 0),
        ("e.part", 0),
        ("f.json.filepart", 0),
    ] {
        put(root, name, second);
    }
    put(root, &"l".repeat(181), 0);
    put(root, "x.answer.json", 0);
    fs::create_dir(root.join("folder")).unwrap();
    symlink(root.join("c.json"), root.join("link")).unwrap();
    let mut folder = Folder::open(root).unwrap();
    let taken = folder.take(|_| true).unwrap();
    assert_eq!(names(&taken), ["c.json", "a.json", "b.json"]);
    assert_eq!(
        names(&folder.take(|_| true).unwrap()),
        ["c.json", "a.json", "b.json"],
        "what was taken is not enqueued yet, so it comes again"
    );
    for name in &taken {
        fs::remove_file(folder.taking().join(name)).unwrap();
    }
    assert!(folder.take(|_| true).unwrap().is_empty());
    for name in [
        ".hidden",
        "d.tmp",
        "e.part",
        "f.json.filepart",
        "x.answer.json",
        "folder",
        "link",
    ] {
        assert!(root.join(name).symlink_metadata().is_ok(), "{name}");
    }
}

#[test]
fn unfinished_files_wait_in_any_case_until_they_have_their_name() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    for name in [
        "UPLOAD.TMP",
        "a.json.FilePart",
        "Unconfirmed 1.crdownload",
        "a.json.1f2e3d4c.partial",
        "~syncthing~a.json.tmp",
        ".in.a.json.",
        "~$a.json",
        "a.json~",
        "Thumbs.db",
        "b.json",
        "b.json.aria2",
        "tmp.part.json",
    ] {
        put(root, name, 0);
    }
    let mut folder = Folder::open(root).unwrap();
    assert_eq!(names(&folder.take(|_| true).unwrap()), ["tmp.part.json"]);
    fs::remove_file(folder.taking().join("tmp.part.json")).unwrap();
    fs::remove_file(root.join("b.json.aria2")).unwrap();
    fs::rename(root.join("UPLOAD.TMP"), root.join("UPLOAD.JSON")).unwrap();
    assert_eq!(names(&folder.take(|_| true).unwrap()), ["UPLOAD.JSON", "b.json"]);
}

#[test]
fn a_directory_has_one_relay() {
    let root = tempfile::tempdir().unwrap();
    let first = Folder::open(root.path()).unwrap();
    let mut cleanup = std::process::Command::new("find");
    cleanup.arg(root.path()).args(["-empty", "-delete"]);
    assert!(cleanup.status().unwrap().success());
    let told = Folder::open(root.path()).unwrap_err().to_string();
    assert!(told.contains("another relay watches it"), "{told}");
    drop(first);
    Folder::open(root.path()).unwrap();
    let told = Folder::open(&root.path().join("none")).unwrap_err().to_string();
    assert!(told.contains("is no directory"), "{told}");
}

#[test]
fn many_files_are_taken_in_their_order() {
    let root = tempfile::tempdir().unwrap();
    for n in 0..3_000_u64 {
        // The latest come first by name.
        put(root.path(), &format!("{:04}", 3_000 - n), n);
    }
    let mut folder = Folder::open(root.path()).unwrap();
    let mut all = Vec::new();
    loop {
        let taken = folder.take(|_| true).unwrap();
        if taken.is_empty() {
            break;
        }
        for name in &taken {
            fs::remove_file(folder.taking().join(name)).unwrap();
        }
        all.extend(taken);
    }
    let expected: Vec<OsString> = (0..3_000).map(|n| format!("{:04}", 3_000 - n).into()).collect();
    assert_eq!(all, expected);
}

#[test]
fn a_list_that_missed_a_file_takes_nothing_behind_it() {
    let list = |files: &[(u64, &str)]| -> Vec<Found> {
        files
            .iter()
            .map(|(second, name)| (UNIX_EPOCH + Duration::from_secs(*second), (*name).into()))
            .collect()
    };
    let next = |first: &[(u64, &str)], second: &[(u64, &str)]| surely_next(&list(first), list(second));
    let two = [(1, "a"), (3, "c")];
    assert_eq!(names(&next(&two, &two)), ["a", "c"]);
    assert_eq!(names(&next(&two, &[(1, "a"), (2, "b"), (3, "c")])), ["a"]);
    assert_eq!(names(&next(&two, &[(1, "a"), (3, "c"), (4, "d")])), ["a", "c"]);
    assert_eq!(
        names(&next(&two, &[(3, "c")])),
        ["c"],
        "its program took the first one back"
    );
    assert!(
        next(&two, &[(2, "a"), (3, "c")]).is_empty(),
        "another file of that name"
    );
}

/// A directory that is large is listed in parts, between which files are renamed into it.
#[test]
fn no_file_is_taken_before_one_that_was_renamed_earlier() {
    const FILES: usize = 3_000;
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    for n in 0..10_000 {
        File::create(root.join(format!(".old{n}.tmp"))).unwrap();
    }
    let mut folder = Folder::open(root).unwrap();
    let mut all = Vec::new();
    std::thread::scope(|threads| {
        let program = threads.spawn(|| {
            for n in 0..FILES {
                fs::write(root.join(".next"), "{}").unwrap();
                fs::rename(root.join(".next"), root.join(format!("{n:05}"))).unwrap();
            }
        });
        let mut looks_after = 0;
        // Two looks after the last rename find everything, and more of them what one batch does not hold.
        while looks_after < 20 {
            looks_after += usize::from(program.is_finished());
            let taken = folder.take(|_| true).unwrap();
            for name in &taken {
                fs::remove_file(folder.taking().join(name)).unwrap();
            }
            all.extend(taken);
        }
    });
    let expected: Vec<OsString> = (0..FILES).map(|n| format!("{n:05}").into()).collect();
    assert_eq!(all, expected);
}

#[test]
fn a_name_that_is_taken_gets_a_tag_and_an_answer_that_was_cut_off_is_its_own() {
    let root = tempfile::tempdir().unwrap();
    let folder = Folder::open(root.path()).unwrap();
    let finish = |content: &str| {
        fs::write(folder.taking().join("a.json"), content).unwrap();
        folder
            .finish(
                &folder.taking().join("a.json"),
                End::Done,
                "k1",
                |name| format!("answer to {}", name.display()).into_bytes(),
                |text| text == b"cut off",
            )
            .unwrap()
    };
    let done = root.path().join("done");
    fs::write(answer_of(&done.join("a.json")), "cut off").unwrap();
    assert_eq!(finish("1"), "a.json");
    assert_eq!(
        fs::read_to_string(answer_of(&done.join("a.json"))).unwrap(),
        "answer to a.json"
    );
    assert_eq!(finish("2"), "a.k1.json");
    assert_eq!(finish("3"), "a.k1-2.json");
    // Somebody took the file away and left its answer.
    fs::remove_file(done.join("a.json")).unwrap();
    assert_eq!(finish("4"), "a.k1-3.json");
    assert_eq!(fs::read_to_string(done.join("a.k1-2.json")).unwrap(), "3");
    assert_eq!(
        fs::read_dir(&done).unwrap().count(),
        7,
        "four answers, three files, no left-over"
    );
    assert_eq!(
        fs::read_dir(folder.taking()).unwrap().count(),
        0,
        "all of them were moved"
    );
}

#[test]
fn files_of_one_name_wait_side_by_side() {
    let root = tempfile::tempdir().unwrap();
    let folder = Folder::open(root.path()).unwrap();
    for content in ["1", "2"] {
        fs::write(folder.taking().join("a.json"), content).unwrap();
        folder.to_sending(OsStr::new("a.json"), "k1").unwrap();
    }
    assert_eq!(names(&folder.waiting("k1").unwrap()), ["a.1.json", "a.json"]);
    assert!(folder.waiting("k2").unwrap().is_empty());
}

#[test]
fn each_folder_comes_back_when_it_is_needed() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    let mut folder = Folder::open(root).unwrap();
    let clean = || {
        for name in ["taking", "sending", "done", "failed"] {
            // As `find -empty -delete` does.
            drop(fs::remove_dir(root.join(name)));
        }
    };
    for (name, end) in [("a", End::Done), ("b", End::Failed)] {
        put(root, name, 1);
        clean();
        assert_eq!(names(&folder.take(|_| true).unwrap()), [name]);
        clean();
        folder.to_sending(OsStr::new(name), "k").unwrap();
        clean();
        let waiting = folder.sending().join("k").join(name);
        folder
            .finish(&waiting, end, "k", |_| Vec::new(), |_| false)
            .unwrap();
        folder.clear("k").unwrap();
        clean();
        assert_eq!(folder.list_sending().unwrap().count(), 0);
        assert!(root.join(end.name()).join(name).is_file());
    }
}

#[test]
fn nothing_is_created_in_place_of_a_lost_share() {
    let machine = tempfile::tempdir().unwrap();
    let (share, root) = (machine.path().join("share"), machine.path().join("spool"));
    fs::create_dir(&share).unwrap();
    symlink(&share, &root).unwrap();
    let mut folder = Folder::open(&root).unwrap();
    fs::remove_file(&root).unwrap();
    let told = folder.take(|_| true).unwrap_err().to_string();
    assert!(told.contains("spool/taking") && !root.exists(), "{told}");
    assert!(told.contains("spool is missing"), "{told}");
    // It is a file system of its own on Linux and on macOS.
    symlink("/dev", &root).unwrap();
    let told = folder.take(|_| true).unwrap_err().to_string();
    assert!(told.contains("on another device"), "{told}");
    fs::remove_file(&root).unwrap();
    symlink(&share, &root).unwrap();
    assert!(folder.take(|_| true).unwrap().is_empty());
}

#[test]
fn a_file_in_place_of_a_folder_is_an_error_with_its_path() {
    let root = tempfile::tempdir().unwrap();
    let folder = Folder::open(root.path()).unwrap();
    fs::remove_dir(root.path().join("done")).unwrap();
    put(root.path(), "done", 1);
    put(&folder.taking(), "a", 1);
    let finished = folder.finish(
        &folder.taking().join("a"),
        End::Done,
        "k",
        |_| Vec::new(),
        |_| false,
    );
    let told = finished.unwrap_err().to_string();
    assert!(
        told.contains(root.path().join("done").to_str().unwrap()),
        "{told}"
    );
}
