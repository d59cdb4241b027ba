//! Seeded ways in which an endpoint fails good messages.

use std::collections::HashMap;
use std::ops::Range;

use storybus_core::domain::webhook::Reply;

use super::{retry_after, silence, status};

#[derive(Debug, Clone)]
pub(super) enum Pattern {
    Down,
    /// It works for the first seconds of each period.
    Flapping {
        up: u64,
        period: u64,
    },
    /// It takes the first requests of each period.
    RateLimit {
        requests: u64,
        period: u64,
    },
    /// One of so many servers behind a load balancer works.
    OneServerOf(u64),
}

#[derive(Debug, Clone)]
pub(super) struct Outage {
    pub(super) seconds: Range<u64>,
    pub(super) pattern: Pattern,
    pub(super) reply: Reply,
}

impl Outage {
    /// Any number of them, one after the other, that begin within so many seconds.
    pub(super) fn series(below: impl Fn(u64) -> u64, within: u64) -> Vec<Self> {
        let mut replies = Vec::from([400, 403, 403, 422, 401, 429, 502].map(status));
        replies.extend([
            silence(),
            retry_after(503, 10),
            retry_after(429, 10),
            retry_after(403, 10),
        ]);
        let scale = [30, 150, 450][below(3) as usize];
        let (mut outages, mut from) = (Vec::new(), below(scale));
        while from < within {
            let (until, period) = (from + 1 + below(scale), 2 + below(60));
            let pattern = match below(6) {
                0 | 1 => Pattern::Down,
                2 => Pattern::Flapping {
                    up: 1 + below(period / 2),
                    period,
                },
                3 => Pattern::OneServerOf(2 + below(3)),
                _ => Pattern::RateLimit {
                    requests: 1 + below(12),
                    period,
                },
            };
            outages.push(Self {
                seconds: from..until,
                pattern,
                reply: replies[below(replies.len() as u64) as usize].clone(),
            });
            from = until + 1 + below(scale);
        }
        outages
    }

    /// Whether it fails a request at this second. `counts` has the requests of each period.
    pub(super) fn fails(&self, at: u64, counts: &mut HashMap<(u64, u64), u64>) -> bool {
        let mut count = |period| {
            *counts
                .entry((self.seconds.start, period))
                .and_modify(|count| *count += 1)
                .or_default()
        };
        self.seconds.contains(&at)
            && match self.pattern {
                Pattern::Down => true,
                Pattern::Flapping { up, period } => at % period >= up,
                Pattern::RateLimit { requests, period } => count(at / period) >= requests,
                Pattern::OneServerOf(servers) => count(0) % servers > 0,
            }
    }
}
