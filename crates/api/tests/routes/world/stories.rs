//! Snapshots of several stories.

use serde_json::{Value, json};

use super::{Answer, Room, Who, World, ask, snapshot};

/// Snapshot `sequence` of the story `story-{story}`, which has its own correlation id.
pub(crate) fn snapshot_of(story: u64, sequence: u64) -> Value {
    let mut message = snapshot(story * 1000 + sequence, sequence);
    message["payload"]["story_id"] = json!(format!("story-{story}"));
    message["correlation_id"] = json!(format!("0199a1c4-7a2e-7b31-ac55-{story:012}"));
    message
}

impl World {
    pub(crate) fn publish_as(&self, room: &Room, producer: &Who, message: &Value) -> Answer {
        self.send(ask("POST", room.publish()).of(producer).json(message))
    }

    /// Publishes a message that must be accepted.
    pub(crate) fn accept(&self, room: &Room, message: &Value) -> Answer {
        let answer = self.publish_as(room, &room.producer, message);
        assert_eq!(answer.status, 202, "{}", answer.json);
        answer
    }

    /// Receives and acknowledges everything, and returns the envelopes.
    pub(crate) fn drain(&self, room: &Room) -> Vec<Value> {
        let mut all = Vec::new();
        loop {
            let received = self.receive(room, "");
            if received.is_empty() {
                return all;
            }
            let handles: Vec<_> = received.iter().map(|it| &it["receipt_handle"]).collect();
            self.send(
                ask("POST", room.pull("ack"))
                    .of(&room.consumer)
                    .json(&json!({"receipt_handles": handles})),
            )
            .is_ok();
            all.extend(received.iter().map(|it| it["envelope"].clone()));
        }
    }
}
