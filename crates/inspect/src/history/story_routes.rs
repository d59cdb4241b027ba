//! The topics and sources that a story's snapshots have had.
//!
//! A story's page traces only its latest snapshots. A consumer whose filter matched only earlier ones still
//! shows the story, and gets no kill.

use std::time::Duration;

use futures::future::try_join_all;
use serde::{Deserialize, Serialize};
use storybus_core::domain::archived::{Head, Position};
use storybus_core::domain::connection::{Connection, Role};
use storybus_core::domain::job::{Job, JobState, Work};
use storybus_core::domain::record::{StoryKey, story_digest};
use storybus_core::domain::time::Millis;
use storybus_core::ports::StoreError;

use super::hold::short_digest;
use crate::reader::Reader;

const MAX_ROUTES: usize = 20;

/// The snapshots with one topic and one source. A topic may be content, so it stays in the archive.
#[derive(Clone, Serialize, Deserialize)]
struct IndexedRoute {
    digest: u64,
    first_at: Millis,
    /// The place of the last one.
    position: Position,
    /// When a snapshot of another route followed that one.
    left_at: Option<Millis>,
}

/// What a story's index keeps of its routes.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct IndexedRoutes {
    routes: Vec<IndexedRoute>,
    has_overflowed: bool,
}

impl IndexedRoutes {
    pub(super) fn has_several(&self) -> bool {
        self.routes.len() > 1
    }

    pub(super) fn add(&mut self, snapshot: &Head) {
        let route = serde_json::json!([snapshot.attributes.topic, snapshot.attributes.system_id]);
        let digest = short_digest(story_digest(&route.to_string()));
        let position = snapshot.position.clone();
        for route in &mut self.routes {
            route.left_at.get_or_insert(snapshot.published_at);
        }
        if let Some(known) = self.routes.iter_mut().find(|known| known.digest == digest) {
            known.position = position;
            known.left_at = None;
        } else if self.routes.len() < MAX_ROUTES {
            self.routes.push(IndexedRoute {
                digest,
                first_at: snapshot.published_at,
                position,
                left_at: None,
            });
        } else {
            self.has_overflowed = true;
        }
    }
}

/// The routes whose last snapshot the archive still has.
#[derive(Default)]
pub(super) struct StoryRoutes {
    /// Each with its last snapshot.
    routes: Vec<(IndexedRoute, Head)>,
    has_overflowed: bool,
}

impl StoryRoutes {
    /// Whether a consumer's filter has matched an earlier route, and has left out the last snapshot.
    pub(super) fn has_left(&self, client: &Connection, settles_in: Duration) -> bool {
        let last = self.routes.iter().find(|(route, _)| route.left_at.is_none());
        let took_earlier = || self.reached(client, &[]) != Some(false) || client.has_former_filter();
        last.is_some_and(|(_, last)| client.took(last, settles_in) == Some(false)) && took_earlier()
    }

    /// Whether a consumer's filter has matched a route while the story had it, or during a later replay.
    /// `None` if the story has had too many routes to tell.
    pub(super) fn reached(&self, client: &Connection, jobs: &[Job]) -> Option<bool> {
        let Role::Consumer(consumer) = &client.role else {
            return Some(false);
        };
        let is_reached = self.routes.iter().any(|(route, last)| {
            let first_at = route.first_at;
            let matched = |from, to| consumer.may_have_taken(&last.attributes, from, to);
            let has_replayed = |job: &Job| {
                let is_in_time = match &job.work {
                    Work::Replay { from, to, chosen, .. } => {
                        let is_chosen = chosen
                            .as_ref()
                            .is_none_or(|it| it.message_ids.contains(&last.message_id));
                        *from <= last.published_at && first_at < *to && is_chosen
                    }
                    Work::Latest(_) => {
                        !job.is_for_takedowns()
                            && first_at <= job.created_at
                            && route.left_at.is_none_or(|at| job.created_at <= at)
                    }
                    _ => false,
                };
                let is_own = job.consumer.as_ref() == Some(&client.id) && job.state == JobState::Done;
                is_own
                    && is_in_time
                    && job
                        .work
                        .selection(Default::default())
                        .matches(&last.attributes, &last.about)
                    && matched(job.created_at, job.created_at)
            };
            let since = client.created_at.max(first_at);
            (since <= last.published_at && matched(since, last.published_at)) || jobs.iter().any(has_replayed)
        });
        (is_reached || !self.has_overflowed).then_some(is_reached)
    }
}

impl Reader {
    pub(super) async fn story_routes(
        &self,
        key: &StoryKey,
        indexed: &IndexedRoutes,
    ) -> Result<StoryRoutes, StoreError> {
        let archive = &self.ports().archive;
        let reads = indexed
            .routes
            .iter()
            .map(|route| archive.get(&key.workspace, &route.position));
        let found = indexed.routes.iter().zip(try_join_all(reads).await?);
        Ok(StoryRoutes {
            routes: found
                .filter_map(|(route, last)| Some((route.clone(), last?.head)))
                .collect(),
            has_overflowed: indexed.has_overflowed,
        })
    }
}
