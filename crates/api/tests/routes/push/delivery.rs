//! A push loses, reorders and changes nothing, even if a store fails or a message is untidy.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use storybus_core::ops::push::PushMapping;
use storybus_core::ports::queues::Receive;
use storybus_testkit::clock::START;
use storybus_testkit::executor::run;
use storybus_testkit::faulty::{self, Call, Director, Fault, Plan};

use super::{HOSTS, Host, Pushed, SECOND, status};
use crate::world::{ask, note};

/// Pushes for five minutes, on stores that follow the plan.
fn push_with(pushed: &mut Pushed, host: Host, plan: Plan) {
    let plan: Arc<dyn Director> = Arc::new(plan);
    let failing = pushed
        .world
        .with(|ports| ports.stores = faulty::stores(&ports.stores, &plan));
    let working = std::mem::replace(&mut pushed.world.api, failing);
    pushed.start_with(host, PushMapping::DEFAULT).run(300);
    pushed.world.api = working;
}

#[test]
fn a_store_that_fails_costs_no_message_and_no_order() {
    for host in HOSTS {
        for call in [
            Call::ConnectionGet,
            Call::Receive,
            Call::Release,
            Call::Acknowledge,
            Call::Reject,
        ] {
            let mut pushed = Pushed::new(|number, at| match (number, at) {
                (1, ..20) => status(500),
                (2, _) => status(422),
                _ => status(204),
            });
            pushed.publish([1, 2, 3]);
            let faults = [Fault::Before, Fault::None, Fault::Lost];
            let plan = faults
                .into_iter()
                .fold(Plan::new(), |plan, fault| plan.next(call, fault));
            push_with(&mut pushed, host, plan);
            let mut order = Vec::from_iter(pushed.seen().iter().map(|seen| seen.number));
            order.dedup();
            assert_eq!(order, [1, 2, 3], "{host:?} {call:?}");
            assert!(pushed.accepted().contains(&1), "{host:?} {call:?}");
            assert_eq!(pushed.dead_letters(), 1, "{host:?} {call:?}");
        }
    }
}

/// Another function could get the story while the request runs.
#[test]
fn a_function_pushes_no_message_that_it_cannot_hide() {
    let mut pushed = Pushed::new(|_, _| status(204));
    pushed.publish([1]);
    push_with(
        &mut pushed,
        Host::Functions,
        Plan::new().always(Call::Release, Fault::Lost),
    );
    assert_eq!(pushed.attempts(1), 0);
}

/// A request may take 30 s, and its acknowledgment 4 s.
#[test]
fn a_function_pushes_only_while_it_has_the_message_and_the_time() {
    let enough = 34 * SECOND;
    let too_little = enough - Duration::from_millis(1);
    for (time, is_taken_over, attempts) in [(enough, false, 1), (too_little, false, 0), (enough, true, 0)] {
        let pushed = Pushed::new(|_, _| status(204));
        pushed.publish([1]);
        let clock = &pushed.world.clock;
        let queues = pushed.world.memory.stores().queues;
        let receive = Receive {
            max: 1,
            wait: Duration::ZERO,
            visibility: SECOND,
            max_receives: u32::MAX,
            attempt: None,
        };
        let batch = run(queues.receive(&pushed.queue(), &receive)).expect("a batch");
        if is_taken_over {
            clock.advance(SECOND);
            run(queues.receive(&pushed.queue(), &receive)).expect("a batch");
        }
        let failed = clock.drive(pushed.pusher().push_batch(&batch, clock.now().plus(time)));
        assert_eq!((pushed.attempts(1), failed.len()), (attempts, 1 - attempts));
    }
}

#[test]
fn an_untidy_message_waits_for_its_story_and_keeps_its_bytes() {
    let mut message = note(2);
    message["correlation_id"] = json!(note(0)["correlation_id"].as_str().map(str::to_uppercase));
    let untidy = message
        .to_string()
        .replace(r#""n":2"#, r#""n" : 2, "caf\u00e9": 1.50"#)
        + "\r\n";
    for host in HOSTS {
        let pushed = Pushed::new(|number, at| status(if number == 1 && at < 5 { 500 } else { 204 }));
        pushed.publish([1]);
        let publish = ask("POST", pushed.room.publish()).of(&pushed.room.producer);
        assert_eq!(pushed.world.send(publish.body(untidy.clone())).status, 202);
        pushed.start(host).run(60);
        assert_eq!(pushed.accepted(), [1, 2], "{host:?}");
        let last = pushed.seen().pop().expect("a request");
        assert_eq!(last.body, untidy);
        // Endpoints refuse an old signature, so it has the time of the request.
        let sent_at = START.plus(Duration::from_secs(last.at)).0 / 1000;
        assert_eq!(last.header("webhook-timestamp"), Some(&*sent_at.to_string()));
    }
}

#[test]
fn a_held_bus_pushes_nothing_until_it_is_resumed() {
    for host in HOSTS {
        let pushed = Pushed::new(|_, _| status(204));
        pushed.publish([1, 2, 3]);
        crate::hold::hold(&pushed.world, &pushed.room.tenant);
        pushed.start(host).run(900);
        assert!(pushed.seen().is_empty(), "{host:?}");
        assert_eq!(crate::hold::resume(&pushed.world).status, 204);
        pushed.start(host).run(300);
        assert_eq!(
            (pushed.accepted(), pushed.dead_letters()),
            (vec![1, 2, 3], 0),
            "{host:?}"
        );
    }
}
