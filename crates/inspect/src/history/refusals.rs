//! How often each rule has refused a publish.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use storybus_core::domain::connection::Workspace;
use storybus_core::domain::refusal::Refusal;
use storybus_core::domain::time::Millis;
use storybus_core::ops::refused_by_store;
use storybus_core::ops::scan::{CHUNK, Scan};
use storybus_protocol::admin::{RuleCount, RuleCounts};

use crate::reader::Reader;

impl Reader {
    /// Counts the latest refusals of a workspace, or of one of its producers.
    pub(crate) async fn refusal_counts(
        &self,
        tenant: &Workspace,
        producer: Option<&str>,
    ) -> Result<RuleCounts, Refusal> {
        let workspace = tenant.id.clone();
        let (mut rules, mut before, mut scan) = (BTreeMap::new(), None, Scan::begin(&*self.ports().clock));
        let complete = loop {
            let listed = self
                .ports()
                .activity
                .list(&workspace, Millis(0), before.as_ref(), CHUNK)
                .await;
            let listed = listed.map_err(|e| refused_by_store("refusal_counts", &e))?;
            let complete = listed.len() < CHUNK;
            for (position, refused) in listed {
                before = Some(position);
                if producer.is_some_and(|id| id != refused.producer.as_str()) {
                    continue;
                }
                let count = refused.count();
                for rule in refused.rules {
                    let entry = rules.entry(rule.clone()).or_insert(RuleCount {
                        rule,
                        count: 0,
                        first_at: refused.at,
                        last_at: refused.at,
                        producers: Vec::new(),
                    });
                    entry.count = entry.count.saturating_add(count);
                    entry.first_at = refused.at;
                    if let Err(place) = entry.producers.binary_search(&refused.producer) {
                        entry.producers.insert(place, refused.producer.clone());
                    }
                }
            }
            if complete || !scan.continues_after(CHUNK) {
                break complete;
            }
        };
        let mut rules: Vec<_> = rules.into_values().collect();
        rules.sort_by_key(|rule| Reverse(rule.count));
        Ok(RuleCounts { rules, complete })
    }
}
