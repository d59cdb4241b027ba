//! Which messages: grants of producers and filters of consumers.
//!
//! A consumer's filter is an SNS filter policy over message attributes: exact values and prefixes, every list must
//! match, an empty list is no condition. It is written so that both engines agree: nothing here matches that SNS would
//! not. <https://docs.aws.amazon.com/sns/latest/dg/sns-subscription-filter-policies.html>

use serde::{Deserialize, Serialize};

pub use storybus_protocol::type_pattern::{InvalidPattern, TypePattern};

use super::blank_takedown::is_blank_takedown;
use super::message::Attributes;

/// The largest product of a filter's list lengths, by SNS's rule.
/// <https://docs.aws.amazon.com/sns/latest/dg/subscription-filter-policy-constraints.html>
pub const MAX_COMBINATIONS: usize = 150;

/// What a consumer wants. An empty list means all.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Filter {
    /// Types.
    pub message_types: Vec<TypePattern>,
    /// Beginnings of `topic`.
    pub topic_prefixes: Vec<String>,
    /// `system_id`s.
    pub sources: Vec<String>,
}

/// One of the lists of a [`Filter`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FilterList {
    /// Its message types.
    MessageTypes,
    /// Its topic prefixes.
    TopicPrefixes,
    /// Its sources.
    Sources,
}

impl Filter {
    /// Whether a message with these attributes goes to the consumer.
    #[must_use]
    pub fn matches(&self, a: &Attributes) -> bool {
        self.first_mismatch(a).is_none()
    }

    /// The first list that leaves such a message out.
    pub fn first_mismatch(&self, a: &Attributes) -> Option<FilterList> {
        let Self {
            message_types,
            topic_prefixes,
            sources,
        } = self;
        if !message_types.is_empty() && !message_types.iter().any(|p| p.matches(&a.message_type)) {
            return Some(FilterList::MessageTypes);
        }
        if !topic_prefixes.is_empty() && !topic_prefixes.iter().any(|p| a.topic.starts_with(p.as_str())) {
            return Some(FilterList::TopicPrefixes);
        }
        // Only a job delivers a blank takedown, to the consumer that needs it.
        let is_wanted = (sources.is_empty() || sources.contains(&a.system_id)) && !is_blank_takedown(a);
        (!is_wanted).then_some(FilterList::Sources)
    }

    /// A filter that passes at least what one of the two passes.
    #[must_use]
    pub(crate) fn union(self, other: &Self) -> Self {
        fn joined<T: Clone + PartialEq>(mut own: Vec<T>, other: &[T]) -> Vec<T> {
            if own.is_empty() || other.is_empty() {
                return Vec::new();
            }
            own.retain(|it| !other.contains(it));
            own.extend_from_slice(other);
            own
        }
        Self {
            message_types: joined(self.message_types, &other.message_types),
            topic_prefixes: joined(self.topic_prefixes, &other.topic_prefixes),
            sources: joined(self.sources, &other.sources),
        }
    }

    /// Whether its types allow anything but snapshots.
    pub fn takes_events(&self) -> bool {
        let is_snapshot =
            |pattern: &TypePattern| matches!(pattern, TypePattern::Exact(name) if name == "story.context");
        self.message_types.is_empty() || !self.message_types.iter().all(is_snapshot)
    }

    /// How many bytes its texts have.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let Self {
            message_types,
            topic_prefixes,
            sources,
        } = self;
        let types = message_types.iter().map(|pattern| pattern.to_string().len());
        let texts = topic_prefixes.iter().chain(sources).map(String::len);
        types.chain(texts).sum()
    }

    /// The product of the lengths of its lists; an empty list counts as one.
    #[must_use]
    pub fn combinations(&self) -> usize {
        let Self {
            message_types,
            topic_prefixes,
            sources,
        } = self;
        [message_types.len(), topic_prefixes.len(), sources.len()]
            .iter()
            .fold(1, |product: usize, n| product.saturating_mul((*n).max(1)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns() {
        for (pattern, message_type, expected) in [
            ("*", "story.context", true),
            ("story.context", "story.context", true),
            ("story.context", "story.contexts", false),
            ("telling.*", "telling.started", true),
            ("telling.*", "telling.a.b", true),
            ("telling.*", "telling", false),
            ("telling.*", "tellings.started", false),
            ("skill.warning.*", "skill.run.completed", false),
        ] {
            let parsed: TypePattern = pattern.parse().unwrap();
            assert_eq!(parsed.matches(message_type), expected, "{pattern} {message_type}");
            assert_eq!(parsed.to_string(), pattern);
        }
        for bad in ["", "Bad Type", ".*", "a*", "a.**", "**", "1a", "a.*.b", "a\n"] {
            assert!(bad.parse::<TypePattern>().is_err(), "{bad:?}");
        }
    }
}
