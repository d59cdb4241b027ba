//! How each snapshot changes its story's routes and standing takedown.

use std::sync::Arc;

use storybus_protocol::StoryType;
use storybus_protocol::id::MessageId;
use storybus_protocol::time::Millis;

use super::routes::{Archivings, Route, StandingTakedown};
use super::state::StoryState;

/// The most routes of a story.
const MAX_ROUTES: usize = 16;

impl StoryState {
    /// Completes the state that a snapshot has left with the snapshot's envelope. `last` is the state
    /// before it, even one that was reset.
    #[must_use]
    pub fn with_envelope(
        mut self,
        last: Option<&Self>,
        message_id: MessageId,
        (topic, source): (&str, &str),
        now: Millis,
    ) -> Self {
        if let Some(last) = last {
            // Every state since release 0.16 has a route or a takedown.
            let is_older = last.routes.is_empty() && last.takedown.is_none();
            self.lacks_routes = last.lacks_routes || is_older;
            self.routes = Arc::clone(&last.routes);
            if self.end == Some(StoryType::Archived) {
                self.takedown.clone_from(&last.takedown);
            }
        }
        match self.end.and_then(StoryType::takedown) {
            Some(kind) => {
                self.takedown = Some(Box::new(StandingTakedown {
                    kind,
                    message_id,
                    route: Route::new(topic, source, now),
                    archivings: None,
                }));
            }
            None => {
                let is_new = !self
                    .archivings()
                    .is_some_and(|(used, _)| used.iter().any(|it| it.is(topic, source)));
                if let Some(takedown) = &mut self.takedown {
                    let first = Archivings {
                        since: now,
                        routes: 0,
                    };
                    takedown.archivings.get_or_insert(first).routes += usize::from(is_new);
                }
                self.add_route(topic, source, now);
            }
        }
        self
    }

    fn add_route(&mut self, topic: &str, source: &str, now: Millis) {
        if self.routes.last().is_some_and(|last| last.is(topic, source)) {
            return;
        }
        let mut routes = self.routes.to_vec();
        let known = routes.extract_if(.., |route| route.is(topic, source)).next();
        if routes.len() == MAX_ROUTES {
            // The archive keeps the snapshots of the newest route for the longest time.
            routes.pop();
            self.lacks_routes = true;
        }
        routes.push(known.unwrap_or_else(|| Route::new(topic, source, now)));
        self.routes = routes.into();
    }

    /// The routes of the story's snapshots other than takedowns. The one that was used last comes last.
    pub fn routes(&self) -> &[Route] {
        &self.routes
    }

    /// The routes of the archivings that have followed the takedown, and the time of the first.
    pub fn archivings(&self) -> Option<(&[Route], Millis)> {
        let Archivings { since, routes } = self.takedown.as_ref()?.archivings?;
        Some((&self.routes[self.routes.len().saturating_sub(routes)..], since))
    }

    /// Whether the story may have had other routes: it is older than their list, or has had too many.
    pub fn lacks_routes(&self) -> bool {
        self.lacks_routes || (self.routes.is_empty() && self.takedown.is_none())
    }

    /// The takedown that consumers must have. An archiving keeps it, and a live snapshot ends it.
    pub fn takedown(&self) -> Option<&StandingTakedown> {
        self.takedown.as_deref()
    }
}
