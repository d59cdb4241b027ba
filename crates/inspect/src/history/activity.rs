//! What was accepted and refused lately: the archive's messages and the log of refusals, merged by time.

use std::collections::VecDeque;

use storybus_core::domain::activity::RefusedPublish;
use storybus_core::domain::archived::{Head, Order, Position, TimeRange};
use storybus_core::domain::blank_takedown::is_blank_takedown;
use storybus_core::domain::connection::Workspace;
use storybus_core::domain::filter::TypePattern;
use storybus_core::domain::kill_notice::is_kill_notice;
use storybus_core::domain::refusal::Refusal;
use storybus_core::domain::time::Millis;
use storybus_core::ops::refused_by_store;
use storybus_core::ops::scan::{CHUNK, Scan};
use storybus_core::ports::archive::HeadQuery;

use crate::reader::Reader;

/// Which part of the activity.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ActivityQuery<'a> {
    /// The place that a page before gave as `next`.
    pub before: Option<&'a str>,
    /// Refusals with this rule alone.
    pub rule: Option<&'a str>,
    /// What this producer sent alone.
    pub producer: Option<&'a str>,
    /// Only messages with this message id, correlation id or story id.
    pub id: Option<&'a str>,
    /// Only messages of these types.
    pub message_type: Option<&'a TypePattern>,
    /// Only accepted messages, or only refused ones.
    pub accepted: Option<bool>,
    /// Nothing before this time.
    pub from: Option<Millis>,
    /// Only what happened before this time.
    pub to: Option<Millis>,
    /// At most so many.
    pub limit: usize,
}

/// Something that happened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Activity {
    /// A message was published.
    Published(Box<Head>),
    /// A publish was refused.
    Refused(Box<RefusedPublish>),
}

impl Activity {
    /// When.
    #[must_use]
    pub fn at(&self) -> Millis {
        match self {
            Self::Published(head) => head.published_at,
            Self::Refused(refused) => refused.at,
        }
    }

    fn has_id(&self, wanted: &str) -> bool {
        let is_it = |id: &str| id.eq_ignore_ascii_case(wanted);
        match self {
            Self::Published(head) => {
                head.about.story_id.as_deref() == Some(wanted)
                    || is_it(&head.attributes.correlation_id)
                    || wanted.parse().ok() == Some(head.message_id)
            }
            Self::Refused(refused) => {
                let mut ids = refused.message_id.iter().chain(&refused.correlation_id);
                refused.story_id.as_deref() == Some(wanted) || ids.any(|id| is_it(id))
            }
        }
    }

    fn is_wanted(&self, query: &ActivityQuery<'_>) -> bool {
        let (producer, rules): (_, &[String]) = match self {
            // No producer has sent it, and an erased story is in no list.
            Self::Published(head)
                if is_kill_notice(&head.attributes) || is_blank_takedown(&head.attributes) =>
            {
                return false;
            }
            Self::Published(head) => (&head.attributes.producer_id, &[]),
            Self::Refused(refused) => (&refused.producer, &refused.rules),
        };
        let message_type = match self {
            Self::Published(head) => Some(&head.attributes.message_type),
            Self::Refused(refused) => refused.message_type.as_ref(),
        };
        query.to.is_none_or(|to| self.at() < to)
            && query
                .message_type
                .is_none_or(|wanted| message_type.is_some_and(|t| wanted.matches(t)))
            && query.id.is_none_or(|wanted| self.has_id(wanted))
            && query.producer.is_none_or(|wanted| producer.as_str() == wanted)
            && query
                .rule
                .is_none_or(|wanted| rules.iter().any(|rule| rule == wanted))
    }
}

/// Some of what happened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ActivityPage {
    /// Newest first.
    pub entries: Vec<Activity>,
    /// Give it back as `before` to read on; `None` when there is no more.
    pub next: Option<String>,
}

/// Where a page ends: the time of the last entry, and the last entry of each source, if one was passed. What is newer than
/// that time and came since is not on a later page.
#[derive(Default)]
struct Cursor {
    at: Option<Millis>,
    published: Option<Position>,
    refused: Option<Position>,
}

impl Cursor {
    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('~');
        let at = Millis(parts.next()?.parse().ok()?);
        let mut place = || {
            let text = parts.next()?;
            Some((!text.is_empty()).then(|| Position(text.to_owned())))
        };
        let cursor = Self {
            at: Some(at),
            published: place()?,
            refused: place()?,
        };
        parts.next().is_none().then_some(cursor)
    }

    fn text(&self) -> String {
        let place = |p: &Option<Position>| p.as_ref().map_or(String::new(), |p| p.0.clone());
        format!(
            "{}~{}~{}",
            self.at.unwrap_or_default().0,
            place(&self.published),
            place(&self.refused)
        )
    }
}

/// What was read of one source.
struct Source {
    entries: VecDeque<(Position, Activity)>,
    /// Whether there may be more behind.
    more: bool,
}

impl Source {
    /// A source before its first read. One that the query excludes is never read.
    fn unread(is_wanted: bool) -> Self {
        Self {
            entries: VecDeque::new(),
            more: is_wanted,
        }
    }

    fn of(entries: impl IntoIterator<Item = (Position, Activity)>, wanted: usize) -> Self {
        let entries: VecDeque<_> = entries.into_iter().collect();
        Self {
            more: entries.len() >= wanted,
            entries,
        }
    }

    fn next_at(&self) -> Option<Millis> {
        self.entries.front().map(|(_, entry)| entry.at())
    }

    /// Whether it cannot say what comes next.
    fn is_dry(&self) -> bool {
        self.entries.is_empty() && self.more
    }
}

impl Reader {
    /// What was accepted and refused lately.
    ///
    /// # Errors
    ///
    /// `400 request.invalid` at `/before`.
    pub(crate) async fn activity_list(
        &self,
        tenant: &Workspace,
        query: &ActivityQuery<'_>,
    ) -> Result<ActivityPage, Refusal> {
        let workspace = tenant.id.clone();
        let mut cursor = match query.before {
            None => Cursor::default(),
            Some(text) => self.cursor(text)?,
        };
        let filtered = query.rule.or(query.producer).or(query.id).is_some() || query.message_type.is_some();
        let wanted = if filtered {
            query.limit.max(CHUNK)
        } else {
            query.limit.saturating_add(1)
        };
        let (archive, log) = (&self.ports().archive, &self.ports().activity);
        let failed = |e| refused_by_store("activity_list", &e);
        if let (None, Some(to)) = (&cursor.refused, query.to) {
            cursor.refused = log.seek(to).await.map_err(failed)?;
        }
        // A published message broke no rule.
        let mut published = Source::unread(query.rule.is_none() && query.accepted != Some(false));
        let mut refused = Source::unread(query.accepted != Some(true));
        let (newest, mut entries) = (cursor.at, Vec::new());
        let mut scan = Scan::begin(&*self.ports().clock);
        loop {
            let mut read = 0;
            if published.is_dry() {
                let heads = match (&cursor.published, query.to) {
                    (None, Some(to)) => {
                        let range = TimeRange { from: Millis(0), to };
                        archive
                            .heads(&workspace, HeadQuery::Range(range, Order::NewestFirst), wanted)
                            .await
                    }
                    (before, _) => {
                        archive
                            .heads(&workspace, HeadQuery::Newest(before.clone()), wanted)
                            .await
                    }
                };
                let heads = heads
                    .map_err(failed)?
                    .into_iter()
                    .map(|head| (head.position.clone(), Activity::Published(Box::new(head))));
                published = Source::of(heads, wanted);
                read += published.entries.len();
            }
            if refused.is_dry() {
                let since = query.from.unwrap_or_default();
                let listed = log.list(&workspace, since, cursor.refused.as_ref(), wanted).await;
                let listed = listed
                    .map_err(failed)?
                    .into_iter()
                    .map(|(position, refused)| (position, Activity::Refused(Box::new(refused))));
                refused = Source::of(listed, wanted);
                read += refused.entries.len();
            }
            let more = merge(
                &mut published,
                &mut refused,
                &mut cursor,
                newest,
                query,
                &mut entries,
            );
            if !more || entries.len() >= query.limit || !scan.continues_after(read) {
                return Ok(ActivityPage {
                    entries,
                    next: more.then(|| cursor.text()),
                });
            }
        }
    }

    fn cursor(&self, text: &str) -> Result<Cursor, Refusal> {
        Cursor::parse(text)
            .filter(|cursor| {
                let (archive, log) = (&self.ports().archive, &self.ports().activity);
                cursor.published.as_ref().is_none_or(|p| archive.is_position(p))
                    && cursor.refused.as_ref().is_none_or(|p| log.is_position(p))
            })
            .ok_or_else(|| {
                Refusal::request_invalid(
                    "/before",
                    "not a place in the activity; give back what `next` said, or leave it out",
                )
            })
    }
}

/// Moves the wanted entries up to the time `newest` to `entries`, until the page is full or a source
/// is dry. Returns whether there may be more.
fn merge(
    published: &mut Source,
    refused: &mut Source,
    cursor: &mut Cursor,
    newest: Option<Millis>,
    query: &ActivityQuery<'_>,
    entries: &mut Vec<Activity>,
) -> bool {
    loop {
        if published.is_dry() || refused.is_dry() {
            break true;
        }
        let (from_published, from_refused) = (published.next_at(), refused.next_at());
        if from_published
            .max(from_refused)
            .is_none_or(|at| Some(at) < query.from)
        {
            break false;
        }
        if entries.len() >= query.limit {
            break true;
        }
        let (source, place) = if from_published >= from_refused {
            (&mut *published, &mut cursor.published)
        } else {
            (&mut *refused, &mut cursor.refused)
        };
        if let Some((position, entry)) = source.entries.pop_front() {
            *place = Some(position);
            if newest.is_some_and(|newest| entry.at() > newest) {
                continue;
            }
            cursor.at = Some(entry.at());
            if entry.is_wanted(query) {
                entries.push(entry);
            }
        }
    }
}
