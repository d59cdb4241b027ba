//! The sizes that docs/limits.md gives for one machine, just inside and just outside.

use std::sync::{Arc, mpsc};
use std::task::{Context, Waker};

use storybus_core::ports::SecretHasher as _;
use storybus_definitions::Definitions;
use storybus_host::listener::Limits;
use storybus_server::limits::Limits as RequestLimits;
use storybus_server::ports::{Argon2Hasher, OsRandom};

use crate::backend::Running;
use crate::client::Client;

#[tokio::test]
async fn a_head_has_sixteen_kibibytes_and_a_hundred_headers() {
    let bus = Running::start(Limits::default()).await;
    let of_bytes = |n: usize| format!("{:x<1$}\r\n\r\n", "GET /x HTTP/1.1\r\nhost: ", n - 4);
    let of_headers = |n: usize| format!("GET /x HTTP/1.1\r\nhost: x\r\n{}\r\n", "a: b\r\n".repeat(n - 1));
    for (head, status) in [
        (of_bytes(16_384), 200),
        (of_bytes(16_385), 431),
        (of_headers(100), 200),
        (of_headers(101), 431),
    ] {
        let mut client = Client::connect(bus.address).await;
        client.send(&head).await;
        assert_eq!(client.answer().await.unwrap().status, status, "{}", head.len());
    }
}

#[tokio::test]
async fn a_body_or_an_answer_passes_up_to_its_size() {
    let usual = RequestLimits::default();
    let no_room_for_bodies = RequestLimits {
        bodies_bytes: 0,
        ..usual
    };
    let no_room_for_answers = RequestLimits {
        answers_bytes: 0,
        ..usual
    };
    for (limits, path, most, refusal) in [
        (usual, "/echo", 240_000, 413),
        (usual, "/v1/jwt/messages:batch", 1_000_000, 413),
        (no_room_for_bodies, "/echo", 8_192, 503),
        (no_room_for_answers, "/echo", 16_384, 503),
    ] {
        let bus = Running::with(Limits::default(), limits, Vec::new()).await;
        let mut client = Client::connect(bus.address).await;
        for (bytes, status) in [(most, 200), (most + 1, refusal)] {
            let answer = client.post(path, &vec![b'x'; bytes]).await.unwrap();
            assert_eq!(answer.status, status, "{bytes}");
        }
    }
}

#[test]
fn sixty_four_log_ins_may_be_in_progress() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .max_blocking_threads(1)
        .build()
        .unwrap();
    let _entered = runtime.enter();
    // The only thread is busy until the test ends, so no login finishes.
    let (_running, ended) = mpsc::channel::<()>();
    runtime.spawn_blocking(move || ended.recv());
    let hasher = Argon2Hasher::new(Arc::new(OsRandom));
    let mut log_ins = Vec::from_iter((0..65).map(|_| hasher.verify("secret", "hash")));
    let mut context = Context::from_waker(Waker::noop());
    log_ins.retain_mut(|log_in| log_in.as_mut().poll(&mut context).is_pending());
    assert_eq!(log_ins.len(), 64);
}

/// The tests of `storybus apply` have the files that are too large.
#[test]
fn a_definitions_file_may_have_four_mebibytes_and_25_000_entries() {
    let entries = Vec::from_iter((0..25_000).map(|n| format!(r#"{{"name":"{n}"}}"#)));
    let mut bytes = format!(r#"{{"workspaces":[{}]}}"#, entries.join(",")).into_bytes();
    bytes.resize(4 << 20, b' ');
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, bytes).unwrap();
    Definitions::read(file.path()).unwrap();
}
