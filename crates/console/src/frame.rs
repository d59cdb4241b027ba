//! What surrounds every page: the document, the header and the navigation.

use askama::Template;
use storybus_core::domain::refusal::{Refusal, RefusalKind};
use storybus_protocol::admin::RESET_NOTE;

use crate::link::Link;
use crate::reply::{Page, Reply};
use crate::visit::Visit;
use crate::{assets, text};

#[derive(Template)]
#[template(path = "document.html")]
struct Document<'a> {
    page: &'a Page,
    header: Option<String>,
    notice: Option<String>,
    /// The settings in which a save has kept another value.
    kept: Vec<&'static str>,
    /// Whether the form before this page has not acted, because it was sent before.
    is_repeated: bool,
    /// Whether it must say that the bus is held. The overview has its own section for that.
    is_held: bool,
}

#[derive(Template)]
#[template(path = "header.html")]
struct Header<'a> {
    v: &'a Visit,
    /// The page of the navigation that this one belongs to.
    section: &'a str,
}

impl Header<'_> {
    fn links(&self) -> Vec<(Link, &'static str, bool)> {
        let v = self.v;
        if let Some(caller) = v.consumer() {
            let pages = [
                ("consumer", "Queue"),
                ("dead-letters", "Dead letters"),
                ("jobs", "Jobs"),
            ];
            let link = |page| Link::to(page).with("w", self.tenant()).id(&caller.connection.id);
            return Vec::from(pages.map(|(page, label)| (link(page), label, page == v.page)));
        }
        let has_workspace = !v.workspaces.is_empty();
        let views = has_workspace && v.may_view();
        let all = [
            ("overview", "Overview", v.may_view()),
            ("stories", "Stories", views),
            ("activity", "Activity", has_workspace),
            ("consumers", "Consumers", views),
            ("producers", "Producers", views),
            ("jobs", "Jobs", views),
            ("try", "Try a message", has_workspace && v.may_read()),
            ("workspaces", "Workspaces", v.may_view()),
            ("operators", "Operators", v.is_admin_of_all()),
            ("audit", "Audit", v.is_admin_anywhere()),
        ];
        let shown = all.into_iter().filter(|(.., shown)| *shown);
        shown
            .map(|(page, label, _)| {
                (
                    Link::to(page).with("w", self.tenant()),
                    label,
                    page == self.section,
                )
            })
            .collect()
    }

    /// The workspace of the links. It is never one that the person cannot open.
    fn tenant(&self) -> &str {
        let ids = || self.v.workspaces.iter().map(|workspace| workspace.id.as_str());
        ids()
            .find(|id| *id == self.v.tenant())
            .or(ids().next())
            .unwrap_or_default()
    }

    fn role(&self) -> &'static str {
        let client = self.v.consumer().map_or("producer", |_| "consumer");
        self.v.role().map_or(client, |role| role.name())
    }

    /// On AWS every refresh costs money, and SQS's counts lag anyway.
    fn refresh_seconds(&self) -> u32 {
        match (self.v.page.as_str(), self.v.bus.ports().capabilities.sees_waiting) {
            ("job", _) => 2,
            (_, true) => 5,
            (_, false) => 20,
        }
    }
}

#[derive(Template)]
#[template(path = "error.html")]
struct Error<'a> {
    refusal: &'a Refusal,
}

/// The page of a refusal.
pub(crate) fn error(refusal: &Refusal) -> Page {
    let title = match refusal.kind {
        RefusalKind::NotFound => "Not found",
        RefusalKind::Forbidden | RefusalKind::Unauthenticated => "Not allowed",
        RefusalKind::Unavailable | RefusalKind::RateExceeded => "Try again in a moment",
        RefusalKind::Internal => "The bus failed",
        _ => "This did not work",
    };
    Page::new(title, &Error { refusal }).status(storybus_api::status(refusal.kind))
}

/// What the write before a redirect has done. The address chooses among fixed texts, so a link
/// cannot put words into the console's mouth.
fn notice(v: &Visit) -> Option<String> {
    let count = |noun| text::count(v.query.text("count").parse::<u64>().unwrap_or_default(), noun);
    Some(match v.query.text("done") {
        "sending" | "retrying" | "giving-up" | "on-resume" if v.is_held(v.tenant()) => {
            "This happens when an admin resumes the bus.".to_owned()
        }
        "saved" => "Saved.".to_owned(),
        "settling" => "Saved. A wider filter applies now. A narrower one takes a minute, or 15 for a role that reads SQS itself.".to_owned(),
        "closed" => "The restore is closed.".to_owned(),
        "deleted" => "Deleted.".to_owned(),
        "paused" => "Paused.".to_owned(),
        "resumed" => "Resumed.".to_owned(),
        "sending" => "The bus sends the waiting messages now, on AWS within a minute.".to_owned(),
        "reset" => format!("Reset. {RESET_NOTE}"),
        "dismissed" => "The refusals are dismissed. The story has not changed.".to_owned(),
        "takedowns-dismissed" => format!("Dismissed {}.", count("takedown")),
        "purged" => format!("Purged {}.", count("message")),
        "retrying" => "The message is sent again within seconds, on AWS within a minute.".to_owned(),
        "giving-up" => {
            "The message moves to the dead letters within seconds, on AWS within a minute.".to_owned()
        }
        "given-up" => "The message is a dead letter, and its story goes on.".to_owned(),
        "give-up-ordered" => {
            "The message becomes a dead letter when the queue next hands it out, unless it is acknowledged first.".to_owned()
        }
        "on-resume" => "This happens when the consumer is resumed.".to_owned(),
        "discarded" => format!("Deleted {}.", count("dead letter")),
        _ => return None,
    })
}

/// The settings behind the names of some fields. These are fixed texts too.
fn kept_settings(fields: &str) -> Vec<&'static str> {
    let mut settings = Vec::from_iter(fields.split_terminator(',').map(|field| match field {
        "name" => "the name",
        "disabled" => "the access",
        "role" => "the role",
        "tenants" => "the workspaces",
        "role_arn" | "reader_role_arn" => "the AWS role",
        "system_ids" => "the system ids",
        "message_types" | "strict" => "the message types",
        "per_second" | "burst" => "the rate limit",
        "sources" => "the source systems",
        "topic_prefixes" => "the topic prefixes",
        "max_receives" => "the receives before a dead letter",
        "visibility_seconds" => "the visibility timeout",
        "no_self_service" => "its own replays and redrives",
        "registrations" => "the skill registrations",
        "push_url" => "the push endpoint",
        "push_headers" => "the push headers",
        "push_concurrency" => "the pushes at a time",
        "push_trust" => "the trusted certificates",
        "token_url" | "client_id" | "client_secret" | "scope" | "parameters" => "the OAuth 2 credentials",
        "notice_url" | "notice_format" | "notice_secret" => "the notices",
        "snapshot_days" => "the days to keep a last snapshot",
        "enforce_story_owner" => "the rule for owners",
        _ => "another setting",
    }));
    settings.dedup();
    settings
}

/// A page for a person who is signed in.
pub(crate) fn around(v: &Visit, section: &str, page: Page) -> Reply {
    document(&Document {
        page: &page,
        header: Some(Header { v, section }.to_string()),
        notice: notice(v),
        kept: kept_settings(v.query.get("kept").unwrap_or(&page.kept)),
        is_repeated: v.query.get("repeated").is_some(),
        is_held: section != "overview" && v.is_held(v.tenant()),
    })
}

/// A page without navigation.
pub(crate) fn bare(page: Page) -> Reply {
    document(&Document {
        page: &page,
        header: None,
        notice: None,
        kept: Vec::new(),
        is_repeated: false,
        is_held: false,
    })
}

fn document(document: &Document<'_>) -> Reply {
    Reply::new(
        document.page.status,
        "text/html; charset=utf-8",
        text::reveal_controls(&document.to_string()),
    )
}
