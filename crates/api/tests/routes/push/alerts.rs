//! What calls an operator on AWS, where only the bus knows of a push that keeps failing.

use std::time::Duration;

use serde_json::{Value, json};
use storybus_core::ops::push::PushMapping;
use storybus_inspect::health::HealthAlerts;
use storybus_testkit::executor::run;

use super::{Host, Pushed, SECOND, message_id, status};

impl Pushed {
    fn on_aws(script: impl Fn(u64, u64) -> u16 + Send + Sync + 'static) -> Self {
        let mut pushed = Self::new(move |number, at| status(script(number, at)));
        pushed.world.act_like_aws(Duration::ZERO);
        pushed
    }

    fn alerts(&self) -> HealthAlerts {
        run(storybus_inspect::health::sample_and_find_alerts(
            self.world.api.bus(),
            SECOND * 30,
        ))
        .expect("a round")
    }
}

#[test]
fn one_push_that_keeps_failing_has_a_hint_and_an_alert_until_it_is_given_up() {
    let pushed = Pushed::on_aws(|number, _| if number == 1 { 500 } else { 204 });
    pushed.change(json!({"max_receives": 1000})).is_ok();
    let mut bus = pushed.start(Host::Functions);
    pushed.publish([1, 2]);
    for story in 1..=8 {
        bus.run(28);
        pushed.publish([story * 100]);
        bus.run(2);
        if story > 3 {
            assert_eq!(pushed.health()["problems"], json!(["push_stalled"]), "{story}");
            assert_eq!(pushed.alerts().stalled_consumers.len(), 1);
        }
    }
    let trace = pushed.room.of_tenant(&format!("messages/{}", message_id(2)));
    let trace = pushed.world.operate("GET", &trace, None);
    assert_eq!(
        trace.text("/consumers/0/deliveries/0/waits_behind"),
        message_id(1)
    );

    let order = pushed.admin("POST", &format!("/messages/{}/dead-letter", message_id(1)), None);
    assert_eq!(order.json, json!({"done": false}));
    bus.run(61);
    assert_eq!(pushed.accepted()[0], 2);
    let alerts = pushed.alerts();
    assert_eq!(
        (alerts.stalled_consumers.len(), alerts.dead_letters.len()),
        (0, 1)
    );
    assert_eq!(pushed.health()["problems"], json!(["dead_letters"]));
}

#[test]
fn an_endpoint_that_is_down_or_gone_or_rejects_raises_an_alert() {
    for (answer, stalled, dead) in [(503, 1, 0), (410, 1, 0), (422, 0, 1)] {
        let pushed = Pushed::on_aws(move |_, _| answer);
        pushed.publish([1]);
        pushed.start(Host::Functions).run(300);
        let alerts = pushed.alerts();
        assert_eq!(
            (alerts.stalled_consumers.len(), alerts.dead_letters.len()),
            (stalled, dead),
            "{answer}"
        );
    }
}

#[test]
fn a_short_failure_and_an_operator_s_pause_raise_none() {
    let pushed = Pushed::on_aws(|_, at| if at < 20 { 500 } else { 204 });
    let mut bus = pushed.start(Host::Functions);
    for story in 0..10 {
        pushed.publish([story * 100]);
        // A message is in the queue whenever the bus looks.
        assert_eq!(
            (pushed.alerts(), &pushed.health()["problems"]),
            (HealthAlerts::default(), &json!([])),
            "{story}"
        );
        bus.run(45);
    }
    pushed.change(json!({"paused": true})).is_ok();
    pushed.publish([1]);
    bus.run(900);
    assert_eq!(pushed.alerts(), HealthAlerts::default());
}

#[test]
fn a_message_that_has_waited_through_a_pause_does_not_make_the_next_one_late() {
    let pushed = Pushed::on_aws(|_, _| 204);
    let mut bus = pushed.start(Host::Functions);
    pushed.change(json!({"paused": true})).is_ok();
    pushed.publish([1]);
    bus.run(600);
    pushed.change(json!({"paused": false})).is_ok();
    while pushed.accepted().is_empty() {
        bus.run(1);
    }
    bus.run(1);
    pushed.publish([100]);
    assert_eq!(pushed.health()["problems"], json!([]));
    // Nor a burst, once that delay is some minutes ago.
    drop(bus);
    pushed.world.clock.advance(SECOND * 150);
    pushed.publish((2..20).map(|story| story * 100));
    assert_eq!(pushed.health()["problems"], json!([]));
}

#[test]
fn health_says_how_many_instances_were_granted() {
    let pushed = Pushed::on_aws(|_, _| 204);
    let ports = pushed.world.api.bus().ports();
    let limit_with = |granted| {
        let stored = run(ports.connections.get(&pushed.queue().consumer));
        let stored = stored.expect("the registry").expect("the consumer");
        let push = stored.push().expect("an endpoint");
        let mapping = PushMapping::for_concurrency(granted);
        run(mapping.record(&*ports.memos, &stored.id, push, ports.clock.now()));
        pushed.health()["push"]["concurrency_limit"].take()
    };
    pushed.change(json!({"push_concurrency": 16})).is_ok();
    assert_eq!(limit_with(None), json!({"requested": 16, "granted": 5}));
    assert_eq!(limit_with(Some(16)), Value::Null);
    limit_with(None);
    pushed.change(json!({"push_concurrency": 3})).is_ok();
    assert_eq!(pushed.health()["push"]["concurrency_limit"], Value::Null);
}
