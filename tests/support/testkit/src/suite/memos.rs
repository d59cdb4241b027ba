//! Small values that expire: [`Memos`](storybus_core::ports::Memos).

use std::time::Duration;

use futures::future::join_all;

use super::behaviours;
use super::world::World;

behaviours![
    memos:
    a_memo_is_replaced_and_expires,
    only_one_caller_takes_a_memo,
    only_one_caller_adds_a_memo
];

const MS: Duration = Duration::from_millis(1);
const MINUTE: Duration = Duration::from_secs(60);

/// Values come in the order of the keys, also beyond the 100 of one DynamoDB request.
async fn a_memo_is_replaced_and_expires(world: &mut World) {
    let memos = world.ports().stores.memos;
    let keys: Vec<String> = (0..110).map(|n| format!("key/{n}")).collect();
    memos
        .put(&keys[107..109], "old", world.now().plus(MINUTE))
        .await
        .unwrap();
    memos
        .put(&keys[108..109], "", world.now().plus(2 * MINUTE))
        .await
        .unwrap();
    let mut expected = vec![None; 110];
    (expected[107], expected[108]) = (Some("old".to_owned()), Some(String::new()));
    assert_eq!(memos.get(&keys).await.unwrap(), expected);
    world.clock.advance(MINUTE);
    expected[107] = None;
    assert_eq!(memos.get(&keys).await.unwrap(), expected);
    assert_eq!(memos.take(&keys[107]).await.unwrap(), None);
    assert_eq!(memos.get(&[]).await.unwrap(), []);
}

/// A ticket signs in once.
async fn only_one_caller_takes_a_memo(world: &mut World) {
    let (memos, keys) = (world.ports().stores.memos, ["ticket".to_owned()]);
    memos.put(&keys, "once", world.now().plus(MINUTE)).await.unwrap();
    let taken = join_all((0..5).map(|_| memos.take("ticket"))).await;
    assert_eq!(
        taken.into_iter().filter_map(Result::unwrap).collect::<Vec<_>>(),
        ["once"]
    );
    assert_eq!(memos.get(&keys).await.unwrap(), [None]);
}

/// A form acts once. A memo that was taken or has expired can be added again.
async fn only_one_caller_adds_a_memo(world: &mut World) {
    let (memos, until) = (world.ports().stores.memos, world.now().plus(MINUTE));
    let added = join_all((0..5).map(|_| memos.add("form", "", until))).await;
    assert_eq!(
        added.into_iter().filter(|added| *added.as_ref().unwrap()).count(),
        1
    );
    assert_eq!(memos.take("form").await.unwrap().as_deref(), Some(""));
    assert!(memos.add("form", "second", until).await.unwrap());
    assert!(!memos.add("form", "third", until).await.unwrap());
    assert_eq!(
        memos.get(&["form".to_owned()]).await.unwrap(),
        [Some("second".to_owned())]
    );
    world.clock.advance(MINUTE - MS);
    assert!(!memos.add("form", "early", until).await.unwrap());
    world.clock.advance(MS);
    assert!(memos.add("form", "", world.now().plus(MINUTE)).await.unwrap());
}
