//! Prints the JSON schemas of the wire types, from which `site/generate-reference` writes those of
//! `docs/openapi.json`.

use std::io;

use schemars::generate::SchemaSettings;
use storybus_protocol::admin::*;
use storybus_protocol::health::{BusHealth, FindingList, Health, ProducerHealth};
use storybus_protocol::pull::Received;
use storybus_protocol::push::{PushAttempt, PushSecret};
use storybus_protocol::restore::{NewestRestore, RestoreStatus};

type JsonObject = serde_json::Map<String, serde_json::Value>;

fn main() -> serde_json::Result<()> {
    let mut generator = SchemaSettings::draft2020_12().for_serialize().into_generator();
    macro_rules! describe {
        ($($type:ty,)*) => { $(generator.subschema_for::<$type>();)* };
    }
    // Each brings the types of its members.
    describe! {
        Tenant, TenantMembers, Limits, Ticket, Secret, IssuedSecret, AuditEntry<JsonObject>,
        Producer, ProducerMembers, Issued<Producer>, Activity, RuleCounts, MessageTrace,
        Consumer, ConsumerMembers, Issued<Consumer>, Health, PushAttempt, PushSecret,
        Operator, OperatorMembers, Issued<Operator>,
        Received<JsonObject>, Purged, DeadLetter<JsonObject>, DeadLetterGroup, DeadLettersDeleted,
        Job, RedriveMembers, RedrivePreview, ReplayMembers, ReplayPreview, Erasure, ErasurePreview,
        NewestRestore, RestoreStatus,
        Story, StoryEvent, StoryReset, RefusalsDismissed, StoryOwner, HandoverMembers, Difference,
        BusHealth, ProducerHealth, StoryStatus, FindingList, PurgePreview,
        ArchivedMessage<JsonObject>, DeadLetterOrder,
    }
    serde_json::to_writer(io::stdout(), generator.definitions())
}
