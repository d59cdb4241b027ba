//! `storybus consumers`.

use clap::{Args, Subcommand};
use serde_json::Value;

use super::api::Api;
use super::connections::{body, create, deleted, in_words, list, show_found, state, written};
use super::filters;
use super::flags::{self, Noun, Paging, either};
use super::names::Kind;
use super::push;
use crate::exit::Failure;
use crate::output::Yes;
use crate::output::secret::SecretFile;
use crate::output::{self, Cell, Table};

#[derive(Debug, Subcommand)]
pub enum ConsumersVerb {
    /// List the consumers of the workspace
    #[command(after_help = "Example:\n  storybus consumers list")]
    List {
        #[command(flatten)]
        paging: Paging,
    },
    /// Show a consumer
    #[command(after_help = "Example:\n  storybus consumers show rundown")]
    Show {
        /// ID or name
        consumer: String,
    },
    /// Create a consumer with its queue, and print its secret once
    #[command(
        after_help = "Without a filter the consumer receives every message that is published from now on. A message received --max-receives times without an
acknowledgement becomes a dead letter on the next receive.

Example:
  storybus consumers create rundown --type story.context --secret-file rundown.secret"
    )]
    Create {
        /// Name, 1 to 200 characters
        name: String,
        #[command(flatten)]
        settings: Settings,
        #[command(flatten)]
        secret: SecretFile,
    },
    /// Change the given settings of a consumer
    #[command(
        after_help = "A given list replaces the whole list; an empty value ('') removes the filter, so that everything passes.
A paused consumer receives nothing, and its messages are kept. A disabled consumer cannot log in either.

Examples:
  storybus consumers update rundown --pause
  storybus consumers update rundown --push https://cms.example.org/hooks/storybus
  storybus consumers update rundown --type 'story.*,link.*' --max-receives 10"
    )]
    Update {
        /// ID or name
        consumer: String,
        /// New name
        #[arg(long)]
        name: Option<String>,
        #[command(flatten)]
        settings: Settings,
        /// Stop delivering messages, and keep them
        #[arg(long, conflicts_with = "unpause")]
        pause: bool,
        /// Deliver messages again; also ends a pause of its push endpoint
        #[arg(long)]
        unpause: bool,
        /// Block its access
        #[arg(long, conflicts_with = "enable")]
        disable: bool,
        /// Restore its access
        #[arg(long)]
        enable: bool,
    },
    /// Delete a consumer with its queue and its dead letters
    #[command(after_help = "Example:\n  storybus consumers delete rundown --yes")]
    Delete {
        /// ID or name
        consumer: String,
        #[command(flatten)]
        yes: Yes,
    },
}

#[derive(Debug, Args)]
pub struct Settings {
    /// Only these message types: exact types, family.* or *. Repeatable, or a,b
    #[arg(long = "type", value_name = "TYPE", value_delimiter = ',')]
    message_types: Option<Vec<String>>,
    /// Only topics that start with this text, such as som.story. (no wildcards). Repeatable, or a,b
    #[arg(long = "topic-prefix", value_name = "PREFIX", value_delimiter = ',')]
    topic_prefixes: Option<Vec<String>>,
    /// Only messages from these systems (system_id). Repeatable, or a,b
    #[arg(long = "source", value_name = "SYSTEM_ID", value_delimiter = ',')]
    sources: Option<Vec<String>>,
    /// Receives without acknowledgement after which a message becomes a dead letter, 1 to 1,000; initially 5
    #[arg(long, value_name = "N")]
    max_receives: Option<u32>,
    /// Visibility timeout: time until an unacknowledged message is delivered again, in seconds or as 5m, from 1s to 12h; initially 60s
    #[arg(long, value_name = "SPAN", value_parser = output::times::seconds)]
    visibility: Option<u32>,
    /// AWS role that may read the SQS queue directly; in an update an empty value ('') removes it
    #[arg(long, value_name = "ARN")]
    reader_role_arn: Option<String>,
    /// Post its messages to this HTTPS endpoint as signed webhooks; in an update an empty value ('') lets it pull again
    #[arg(long = "push", value_name = "URL")]
    push_url: Option<String>,
}

impl Settings {
    /// The members that were given. A new consumer's lists must be there.
    fn members(&self, new: bool) -> Vec<(&'static str, Option<Value>)> {
        let list = |l: &Option<Vec<String>>| match l {
            Some(l) => Some(Value::from(flags::list(l))),
            None => new.then(|| Value::Array(Vec::new())),
        };
        vec![
            ("message_types", list(&self.message_types)),
            ("topic_prefixes", list(&self.topic_prefixes)),
            ("sources", list(&self.sources)),
            ("max_receives", self.max_receives.map(Value::from)),
            ("visibility_seconds", self.visibility.map(Value::from)),
            (
                "reader_role_arn",
                self.reader_role_arn.as_deref().map(flags::or_null),
            ),
            ("push_url", self.push_url.as_deref().map(flags::or_null)),
        ]
    }
}

impl Settings {
    /// Warns about a filter that was given and does not do what it seems to, and names the next step for an endpoint.
    fn check(&self, api: &mut Api, consumer: &str) {
        match self.push_url.as_deref().map(str::trim) {
            Some("") => output::note(
                "there is no endpoint and no signing secret now; messages that failed often can become dead letters at the next pull",
            ),
            Some(_) => push::point_to_secret(api, consumer),
            None => {}
        }
        for (flag, given) in [
            ("--type", &self.message_types),
            ("--topic-prefix", &self.topic_prefixes),
            ("--source", &self.sources),
        ] {
            if given
                .as_deref()
                .is_some_and(|given| flags::list(given).is_empty())
            {
                output::note(&format!(
                    "{flag} is empty: this filter is removed and lets every message through"
                ));
            }
        }
        let given = |list: &Option<Vec<String>>| list.clone().unwrap_or_default();
        filters::check_types(&given(&self.message_types));
        filters::check_topics(&given(&self.topic_prefixes));
        filters::check_sources(api, &given(&self.sources));
    }
}

/// Runs it.
pub(super) fn run(noun: &Noun<ConsumersVerb>) -> Result<(), Failure> {
    let (mut api, json) = (Api::new(&noun.common)?, noun.common.json);
    let kind = Kind::Consumer;
    match &noun.verb {
        ConsumersVerb::List { paging } => list(&mut api, kind, paging, json, table),
        ConsumersVerb::Show { consumer } => {
            let found = api.named(kind, consumer)?;
            let endpoint = if json {
                Vec::new()
            } else {
                push::fields(&mut api, &found)?
            };
            show_found(&found.document, json, |one| {
                fields(&in_words(&mut api, one))
                    .into_iter()
                    .chain(endpoint)
                    .collect()
            })
        }
        ConsumersVerb::Create {
            name,
            settings,
            secret,
        } => {
            let mut members = settings.members(true);
            members.push(("name", Some(name.as_str().into())));
            let file = secret.secret_file.as_deref();
            create(&mut api, kind, &Value::Object(body(members)), file, json, fields)?;
            settings.check(&mut api, name);
            Ok(())
        }
        ConsumersVerb::Update {
            consumer,
            name,
            settings,
            pause,
            unpause,
            disable,
            enable,
        } => {
            let mut members = settings.members(false);
            members.push(("name", name.as_deref().map(Value::from)));
            members.push(("paused", either(*pause, *unpause).map(Value::from)));
            members.push(("disabled", either(*disable, *enable).map(Value::from)));
            let found = api.named(kind, consumer)?;
            let answer = written(&mut api, &found, body(members))?;
            show_found(&answer, json, fields)?;
            settings.check(&mut api, consumer);
            Ok(())
        }
        ConsumersVerb::Delete { consumer, yes } => {
            let found = api.named(kind, consumer)?;
            if !yes.yes {
                let queue = api.get(&format!("{}/queue", found.path))?.value()?;
                let number = |name: &str| queue.get(name).and_then(Value::as_u64).unwrap_or(0);
                let waiting = number("visible") + number("in_flight");
                output::confirm(
                    &format!(
                        "Delete the consumer {} with {} in its queue and {}",
                        found.label(),
                        output::count(waiting, "message", "messages"),
                        output::count(number("dead_lettered"), "dead letter", "dead letters")
                    ),
                    false,
                )?;
            }
            deleted(&mut api, kind, &found, json)
        }
    }
}

fn table(all: &[Value]) -> Table {
    let mut table = Table::new(&["CONSUMER", "NAME", "STATE", "TYPES", "TOPICS", "SOURCES"]);
    for c in all {
        table.row(vec![
            Cell::of(c, "client_id"),
            Cell::of(c, "name"),
            state(c),
            Cell::list(c, "message_types", "all"),
            Cell::list(c, "topic_prefixes", "all"),
            Cell::list(c, "sources", "all"),
        ]);
    }
    table
}

fn fields(c: &Value) -> Vec<(&'static str, Cell)> {
    let number = |name: &str| c.get(name).and_then(Value::as_u64).unwrap_or(0);
    let mut fields = vec![
        ("consumer", Cell::of(c, "client_id")),
        ("name", Cell::of(c, "name")),
        ("workspace", Cell::of(c, "tenant")),
        ("state", state(c)),
        ("types", Cell::list(c, "message_types", "all")),
        ("topics", Cell::list(c, "topic_prefixes", "all")),
        ("sources", Cell::list(c, "sources", "all")),
        (
            "dead letter",
            Cell::new(format!(
                "after {}",
                output::count(number("max_receives"), "receive", "receives")
            )),
        ),
        (
            "visibility",
            Cell::new(format!("{} s", number("visibility_seconds"))),
        ),
        ("role", Cell::of(c, "reader_role_arn")),
        ("created", Cell::of(c, "created_at")),
    ];
    if c["push_url"].is_string() {
        fields.push(("push to", Cell::of(c, "push_url")));
    }
    if c.get("settled_by").is_some() {
        fields.push(("settled by", Cell::of(c, "settled_by")));
    }
    fields
}
