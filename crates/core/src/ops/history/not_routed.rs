//! Why a message did not enter a consumer's queue.

use crate::domain::archived::Head;
use crate::domain::connection::{Connection, Role};
use crate::domain::filter::FilterList;

/// Why the bus did not put a message into a consumer's queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NotRoutedBecause {
    /// The consumer was created later.
    JoinedLater,
    /// Its filter has other message types.
    MessageType,
    /// Its filter has other topics.
    Topic,
    /// Its filter has other sources.
    Source,
    /// Its filter has changed since.
    FormerFilter,
}

impl NotRoutedBecause {
    pub(super) fn from_consumer(client: &Connection, message: &Head) -> Self {
        let Role::Consumer(consumer) = &client.role else {
            return Self::MessageType;
        };
        if client.created_at > message.published_at {
            return Self::JoinedLater;
        }
        match consumer.filter.first_mismatch(&message.attributes) {
            Some(FilterList::MessageTypes) => Self::MessageType,
            Some(FilterList::TopicPrefixes) => Self::Topic,
            Some(FilterList::Sources) => Self::Source,
            None => Self::FormerFilter,
        }
    }

    /// The consumer's setting that is the reason, as the API names it.
    #[must_use]
    pub fn setting(self) -> &'static str {
        match self {
            Self::JoinedLater => "created_at",
            Self::MessageType => "message_types",
            Self::Topic => "topic_prefixes",
            Self::Source => "sources",
            Self::FormerFilter => "former_filter",
        }
    }

    /// The reason that has this [`setting`](Self::setting).
    #[must_use]
    pub fn of_setting(name: &str) -> Option<Self> {
        let all = [
            Self::JoinedLater,
            Self::MessageType,
            Self::Topic,
            Self::Source,
            Self::FormerFilter,
        ];
        all.into_iter().find(|reason| reason.setting() == name)
    }

    /// The text of the console and the command line for any message.
    #[must_use]
    pub fn explanation(self) -> &'static str {
        match self {
            Self::JoinedLater => "the consumer was created after this message",
            Self::MessageType => "the message types of its filter leave out this type",
            Self::Topic => "the topic prefixes of its filter leave out this topic",
            Self::Source => "the sources of its filter leave out this system",
            Self::FormerFilter => "its filter of that time left it out, and has changed since",
        }
    }

    /// The text for a story's last snapshot, which follows the consumer's name.
    #[must_use]
    pub fn words(self) -> &'static str {
        match self {
            Self::JoinedLater => "joined later, so only from a replay",
            Self::MessageType => "its filter no longer takes snapshots",
            Self::Topic => "its filter leaves out the topic of the last snapshot",
            Self::Source => "its filter leaves out the source of the last snapshot",
            Self::FormerFilter => "its former filter left out the last snapshot, so only from a replay",
        }
    }
}
