//! Queues, and the health of consumers, producers and the bus.

use super::{ClientPageQuery, FindingQuery, List, NoMembers, OwnRoute};
use crate::{admin, health};

endpoints! {
    /// How full a consumer's queue is
    ///
    /// The number of messages that are visible, in flight and dead-lettered.
    QueueShow: GET InQueue "/queue" needs ViewQueue {
        answer: admin::Queue,
        returns: "The counts.",
        tag: "queues",
        own: OwnRoute::consumer("The consumer asks for itself.", &[]),
    }

    /// What a purge would delete
    ///
    /// With the kills among the first 10,000 messages, where the engine can look into its queues.
    PurgePreview: GET InQueue "/purge-preview" needs ViewQueue {
        answer: admin::PurgePreview,
        returns: "The preview.",
        tag: "queues",
    }

    /// Empty a consumer's queue; the dead letters stay
    ///
    /// The messages are deleted for this consumer only. A replay can deliver them again.
    QueuePurge: POST InQueue "/purge" needs ControlQueue {
        request: NoMembers,
        answer: admin::Purged,
        returns: "How many messages it had.",
        tag: "queues",
        is_slow: true,
    }

    /// Dismiss a consumer's missing takedowns
    ///
    /// The bus no longer follows them, so they fire no alert. Use it after the stories were taken down by hand.
    TakedownsDismiss: POST InQueue "/dismiss-takedowns" needs ControlQueue {
        request: admin::TakedownDismissalMembers,
        answer: admin::TakedownsDismissed,
        returns: "How many were dismissed.",
        tag: "queues",
    }

    /// The health of a consumer
    ///
    /// Its problems, with the evidence.
    HealthGet: GET InQueue "/health" needs ViewQueue {
        answer: health::Health,
        returns: "The health of a consumer.",
        tag: "queues",
        own: OwnRoute::consumer("The consumer asks for its own problems, with the evidence.", &[]),
    }

    /// The health of all consumers
    ///
    /// At most 200 on a page.
    HealthList: GET InWorkspace "/health" needs ViewWorkspace {
        query: ClientPageQuery,
        answer: List<health::Health>,
        entries: "consumers",
        returns: "The health of all consumers.",
        tag: "consumers",
    }

    /// The health of all producers
    ///
    /// Which are silent, and which were refused since their last accepted message.
    ProducerHealthList: GET InWorkspace "/producer-health" needs ViewWorkspace {
        query: ClientPageQuery,
        answer: List<health::ProducerHealth>,
        entries: "producers",
        returns: "The health of all producers.",
        tag: "producers",
    }

    /// What needs attention, why, and what to do
    ///
    /// The findings of all workspaces that the operator may see, and of the bus itself. A page covers at most
    /// 200 consumers and 50 workspaces.
    FindingList: GET InBus "/findings" needs ViewAccount {
        query: FindingQuery,
        answer: health::FindingList,
        returns: "A page.",
        tag: "consumers",
        refusals: &[(404, "TenantNotFound")],
    }

    /// The health of the bus itself
    ///
    /// When its TLS certificate expires.
    BusHealth: GET InBus "/health" needs ViewAccount {
        answer: health::BusHealth,
        returns: "The health of the bus itself.",
        tag: "operators",
    }
}
