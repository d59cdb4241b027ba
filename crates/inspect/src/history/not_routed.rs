//! Why a message did not enter a consumer's queue.

use storybus_core::domain::archived::Head;
use storybus_core::domain::connection::{Connection, Role};
use storybus_core::domain::filter::FilterList;
use storybus_protocol::admin::NotRoutedBecause;

pub(super) fn why_not_routed(client: &Connection, message: &Head) -> NotRoutedBecause {
    let Role::Consumer(consumer) = &client.role else {
        return NotRoutedBecause::MessageType;
    };
    if client.created_at > message.published_at {
        return NotRoutedBecause::JoinedLater;
    }
    match consumer.filter.first_mismatch(&message.attributes) {
        Some(FilterList::MessageTypes) => NotRoutedBecause::MessageType,
        Some(FilterList::TopicPrefixes) => NotRoutedBecause::Topic,
        Some(FilterList::Sources) => NotRoutedBecause::Source,
        None => NotRoutedBecause::FormerFilter,
    }
}
