//! Accepted and refused messages, and the page of a rule.

use askama::Template;
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};
use storybus_core::domain::connection::{Connection, Role};
use storybus_core::domain::refusal::{Refusal, RefusalKind};
use storybus_core::ops::admin::MAX_PAGE;
use storybus_inspect::history::{Activity, ActivityQuery};
use storybus_protocol::admin::{RuleCount, RuleCounts};
use storybus_protocol::rights::{ViewActivity, ViewWorkspace};
use storybus_protocol::rule as rules;

use super::names::Names;
use super::refusal::Reasons;
use crate::pasted;
use crate::reply::{Answer, page, redirect};
use crate::text;
use crate::visit::{PAGE, Visit};

#[derive(Template)]
#[template(path = "activity_table.html")]
struct Table<'a> {
    v: &'a Visit,
    entries: Vec<Activity>,
    names: Names,
    counts: RuleCounts,
    next: Option<String>,
}

impl<'a> Table<'a> {
    async fn of(v: &'a Visit, query: ActivityQuery<'_>) -> Result<Self, Refusal> {
        let found = v.views(ViewActivity).await?.activity_list(&query).await?;
        let ids = found
            .entries
            .iter()
            .map(|entry| match entry {
                Activity::Published(head) => head.attributes.producer_id.as_str(),
                Activity::Refused(refused) => refused.producer.as_str(),
            })
            .collect();
        let counts = if found
            .entries
            .iter()
            .any(|entry| matches!(entry, Activity::Refused(_)))
        {
            v.views(ViewActivity)
                .await?
                .refusal_counts(query.producer)
                .await?
        } else {
            RuleCounts {
                rules: Vec::new(),
                complete: true,
            }
        };
        Ok(Self {
            v,
            names: Names::of(v, ids).await,
            counts,
            entries: found.entries,
            next: found.next,
        })
    }

    /// Such as "31 times since 02:14 CET".
    fn frequency(&self, rule: &str) -> Option<String> {
        let RuleCount { count, first_at, .. } = self.counts.rules.iter().find(|count| count.rule == rule)?;
        let earlier = if self.counts.complete {
            ""
        } else {
            "; earlier ones are not counted"
        };
        Some(format!(
            "{} since {}{earlier}",
            text::count(count, "time"),
            self.v.zone.short(*first_at, self.v.now)
        ))
    }
}

#[derive(Template)]
#[template(path = "activity.html")]
struct List<'a> {
    v: &'a Visit,
    table: Table<'a>,
    producers: Vec<Connection>,
    range: [String; 2],
    is_filtered: bool,
}

pub(crate) async fn list(v: &Visit) -> Answer {
    let [from, to] = v.range()?;
    let message_type = v.query.get("type").map(|text| text.trim().parse()).transpose();
    let message_type = message_type.map_err(|_| {
        Refusal::request_invalid(
            "/type",
            "must be a message type, such as story.context or telling.*",
        )
    })?;
    let rule = v.query.get("rule").map(pasted::bare);
    let filter = ActivityQuery {
        rule: rule.as_deref(),
        producer: v.query.get("producer"),
        id: v.query.get("id").map(str::trim),
        message_type: message_type.as_ref(),
        accepted: v.query.get("result").map(|result| result == "accepted"),
        from,
        to,
        ..ActivityQuery::default()
    };
    let table = Table::of(
        v,
        ActivityQuery {
            before: v.cursor(),
            limit: PAGE,
            ..filter
        },
    )
    .await?;
    if let Some(id) = filter
        .id
        .filter(|_| table.entries.is_empty() && v.cursor().is_none())
        // Older entries may have the id as it was typed, such as one that ends with a bracket.
        && (table.next.is_none() || !id.starts_with(char::is_alphanumeric))
        && let Some(unquoted) = pasted::readings(id).get(1)
    {
        return redirect(v.here().id(unquoted));
    }
    let producers = if v.may_view() {
        v.workspace(ViewWorkspace)
            .await?
            .producer_list(None, MAX_PAGE)
            .await?
            .entries
    } else {
        Vec::new()
    };
    let range = [from, to].map(|at| at.map(|at| v.zone.input(at)).unwrap_or_default());
    page(
        "Activity",
        &List {
            v,
            table,
            producers,
            range,
            is_filtered: filter != ActivityQuery::default(),
        },
    )
}

#[derive(Template)]
#[template(path = "rule.html")]
struct Rule<'a> {
    v: &'a Visit,
    html: String,
    table: Table<'a>,
}

pub(crate) async fn rule(v: &Visit) -> Answer {
    let markdown = rules::page(v.id()).ok_or_else(|| {
        Refusal::policy(
            RefusalKind::NotFound,
            rules::ROUTE_NOT_FOUND,
            "there is no such rule",
        )
    })?;
    let table = Table::of(
        v,
        ActivityQuery {
            rule: Some(v.id()),
            limit: 3,
            ..ActivityQuery::default()
        },
    )
    .await?;
    page(
        format!("Rule {}", v.id()),
        &Rule {
            v,
            html: html(v, markdown),
            table,
        },
    )
}

/// A rule's page without its title. Links to other rules stay; links to the manual become text.
fn html(v: &Visit, markdown: &str) -> String {
    let body = markdown.split_once('\n').map_or("", |(_, body)| body);
    let mut in_link = false;
    let events = Parser::new_ext(body, Options::ENABLE_TABLES).filter_map(|mut event| {
        match &mut event {
            Event::Start(Tag::Link { dest_url, .. }) => {
                let rule = dest_url
                    .strip_suffix(".md")
                    .filter(|rule| rules::page(rule).is_some());
                in_link = rule.is_some();
                *dest_url = v.to("rule").id(rule?).to_string().into();
            }
            Event::End(TagEnd::Link) if !in_link => return None,
            Event::Html(text) | Event::InlineHtml(text) => return Some(Event::Text(text.clone())),
            _ => {}
        }
        Some(event)
    });
    let mut html = String::new();
    pulldown_cmark::html::push_html(&mut html, events);
    html
}
