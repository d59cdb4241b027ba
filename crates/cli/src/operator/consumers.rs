//! `storybus consumers`.

use std::path::Path;

use clap::{Args, Subcommand};
use storybus_client::List;
use storybus_client::{Document, Named as _};
use storybus_definitions::shown_text;
use storybus_protocol::admin::{Consumer, ConsumerMembers, ReplayMembers, Tenant};
use storybus_protocol::client_setup::FirstCommand;
use storybus_protocol::skills::Registration;

use super::api::Api;
use super::flags::{self, Noun, Paging, either};
use super::names::{Names, Resource as _};
use super::notices::{self, NoticeFlags};
use super::resources::{self, entries, resettable, state};
use super::setup_file::LoginFile;
use super::{filters, push};
use crate::exit::Failure;
use crate::output::{self, Cell, Fields, Yes};
use crate::setting_flags::ResettableText;
use crate::text_file;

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
acknowledgment becomes a dead letter on the next receive.

Example:
  storybus consumers create rundown --type story.context --from-latest --secret-file rundown.secret"
    )]
    Create {
        /// Name, 1 to 200 characters
        name: String,
        #[command(flatten)]
        settings: Settings,
        #[command(flatten)]
        secret: LoginFile,
        /// Also start a replay of the last snapshot of each story
        #[arg(long)]
        from_latest: bool,
    },
    /// Change the given settings of a consumer
    #[command(
        after_help = "A given list replaces the whole list; an empty value ('') removes the filter, so that everything passes.
A paused consumer receives nothing, and its messages are kept. A disabled consumer cannot log in either.
On AWS, a pause does not hold a role that reads the queue directly. Disabling does, if the role is registered.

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
    message_types: Option<Vec<ResettableText>>,
    /// Only topics that start with this text, such as som.story. (no wildcards). Repeatable, or a,b
    #[arg(long = "topic-prefix", value_name = "PREFIX", value_delimiter = ',')]
    topic_prefixes: Option<Vec<ResettableText>>,
    /// Only messages from these systems (system_id). Repeatable, or a,b
    #[arg(long = "source", value_name = "SYSTEM_ID", value_delimiter = ',')]
    sources: Option<Vec<ResettableText>>,
    /// Receives without acknowledgment after which a message becomes a dead letter, 1 to 1,000; initially 5
    #[arg(long, value_name = "N")]
    max_receives: Option<u32>,
    /// Visibility timeout: time until an unacknowledged message is delivered again, in seconds or as 5m, from 1s to 12h; initially 60s. The libraries' loops use their own option `visibility` instead
    #[arg(long = "visibility", value_name = "SPAN", value_parser = output::times::seconds)]
    visibility_seconds: Option<u32>,
    /// AWS role that may read the SQS queue directly; in an update an empty value ('') removes it
    #[arg(long, value_name = "ARN")]
    reader_role_arn: Option<ResettableText>,
    /// Post its messages to this HTTPS endpoint as signed webhooks; in an update an empty value ('') lets it pull again
    #[arg(long = "push", value_name = "URL")]
    push_url: Option<ResettableText>,
    /// Let it start replays and redrives of its own queue, and steer its pushes, as initially
    #[arg(long, conflicts_with = "no_self_service")]
    self_service: bool,
    /// Let only operators start its replays and redrives, and steer its pushes
    #[arg(long)]
    no_self_service: bool,
    /// JSON file with the list of its skill registrations; in an update an empty value ('') removes them
    #[arg(long, value_name = "FILE")]
    registrations: Option<ResettableText>,
    /// Send these headers with each push: a file with `Name: value` on each line, or - for the standard input; an empty value ('') removes them
    #[arg(long = "push-headers-file", value_name = "FILE")]
    push_headers: Option<ResettableText>,
    /// Most requests at a time to the push endpoint, 1 to 50; initially 16, on AWS 50; 0 restores that
    #[arg(long, value_name = "N")]
    push_concurrency: Option<u32>,
    /// Trust only this for the push endpoint: a PEM file with its own certificate or its authority; an empty value ('') removes it
    #[arg(long = "push-trust-file", value_name = "FILE")]
    push_trust: Option<ResettableText>,
    /// Send an OAuth 2 token with each push: a JSON file with token_url, client_id, client_secret and optionally scope and parameters, or - for the standard input; an empty value ('') removes it
    #[arg(long = "push-oauth2-file", value_name = "FILE")]
    push_oauth2: Option<ResettableText>,
    #[command(flatten)]
    notices: NoticeFlags,
}

impl Settings {
    fn members(
        &self,
        name: Option<String>,
        paused: Option<bool>,
        disabled: Option<bool>,
    ) -> Result<ConsumerMembers, Failure> {
        let headers = push::read_setting("--push-headers-file", self.push_headers.as_deref())?;
        let lines = |text: String| {
            text.lines()
                .map(str::trim)
                .filter(|line| !line.is_empty())
                .map(str::to_owned)
                .collect()
        };
        Ok(ConsumerMembers {
            push_headers: headers.map(|text| text.map(lines).unwrap_or_default()),
            push_concurrency: self
                .push_concurrency
                .map(|most| (most > 0).then_some(most.into())),
            push_trust: push::read_trust(self.push_trust.as_deref())?,
            push_oauth2: push::read_oauth2(self.push_oauth2.as_deref())?,
            notice_url: self.notices.url()?,
            notice_format: self.notices.format(),
            notice_secret: self.notices.secret()?,
            name,
            message_types: self.message_types.as_deref().map(entries),
            topic_prefixes: self.topic_prefixes.as_deref().map(entries),
            sources: self.sources.as_deref().map(entries),
            max_receives: self.max_receives.map(|receives| Some(receives.into())),
            visibility_seconds: self.visibility_seconds.map(|seconds| Some(seconds.into())),
            reader_role_arn: resettable(self.reader_role_arn.as_deref()),
            push_url: resettable(self.push_url.as_deref()),
            self_service: either(self.self_service, self.no_self_service).map(Some),
            registrations: self.registrations.as_deref().map(registrations).transpose()?,
            paused,
            disabled,
        })
    }

    /// Warns about a filter that was given and does not do what it seems to, and names the next step for an endpoint.
    fn check(&self, api: &Api, consumer: &str) {
        match self.push_url.as_deref().map(str::trim) {
            Some("") => output::note(
                "there is no endpoint and no signing secret now; messages that failed often can become dead letters at the next pull",
            ),
            Some(_) => push::point_to_secret(consumer, &api.carried),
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
        let given = |list: &Option<Vec<ResettableText>>| entries(list.as_deref().unwrap_or_default());
        filters::check_types(&given(&self.message_types));
        filters::check_topics(&given(&self.topic_prefixes));
        filters::check_sources(api, &given(&self.sources));
    }
}

/// The list as the bus has written it. It often ends in a script's log, which must not get the keys in push URLs.
fn without_push_keys(list: &List<Consumer>) -> String {
    let (whole, mut hidden) = (list.json(), String::new());
    let member = |url: &str| format!(r#""push_url":{}"#, serde_json::Value::from(url));
    let mut rest = whole.as_str();
    for url in list.entries.iter().filter_map(|it| it.push_url.as_deref()) {
        if let Some((before, after)) = rest.split_once(&member(url)) {
            hidden.extend([before, &member(&shown_text("push_url", url))]);
            rest = after;
        }
    }
    hidden + rest
}

pub(super) fn run(noun: &Noun<ConsumersVerb>) -> Result<(), Failure> {
    let (api, json) = (Api::new(&noun.common)?, noun.common.json);
    let (operator, ids_only) = (&api.operator, Names::default());
    match &noun.verb {
        ConsumersVerb::List { paging } if json => {
            output::answer(&without_push_keys(&api.list(Consumer::pager(&api)?, paging)?))
        }
        ConsumersVerb::List { paging } => resources::list(&api, paging, json, &HEAD, row),
        ConsumersVerb::Show { consumer } => {
            let found = api.named::<Consumer>(consumer)?;
            if json {
                return output::answer(found.json());
            }
            let mut fields = fields(&found, &api.names::<Tenant>());
            push::add_fields(&api, &found, &mut fields)?;
            output::fields(&fields)
        }
        ConsumersVerb::Create {
            name,
            settings,
            secret,
            from_latest,
        } => {
            let members = settings.members(Some(name.clone()), None, None)?;
            let request = operator.create_consumer(api.workspace_id()?, &members);
            let setup = secret.setup(&api, &noun.common.bus, FirstCommand::for_consumer())?;
            let created = resources::create(&api, request, secret.path(), setup, json, |new| {
                fields(new, &ids_only)
            })?;
            settings.check(&api, name);
            if settings.push_concurrency.is_some() {
                push::note_concurrency_limit(&api, created.tenant.as_str(), created.id());
            }
            if *from_latest {
                replay_latest(&api, &created)?;
            }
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
            let members =
                settings.members(name.clone(), either(*pause, *unpause), either(*disable, *enable))?;
            let found = api.named::<Consumer>(consumer)?;
            resources::require_change(&members)?;
            let changed = api.call(operator.update_consumer(found.tenant.as_str(), found.id(), &members))?;
            resources::show(&changed, json, |changed| fields(changed, &ids_only))?;
            if changed.name != found.name {
                resources::note_similar_name(&api, &*changed);
            }
            settings.check(&api, consumer);
            if *pause && !changed.disabled && changed.reader_role_arn.is_some() && changed.push_url.is_none()
            {
                output::note(
                    "on AWS, a pause does not hold the role that reads this queue directly: stop that reader, or give --disable",
                );
            }
            if settings.push_concurrency.is_some() {
                push::note_concurrency_limit(&api, changed.tenant.as_str(), changed.id());
            }
            Ok(())
        }
        ConsumersVerb::Delete { consumer, yes } => {
            let found = api.named::<Consumer>(consumer)?;
            let (workspace, id) = (found.tenant.as_str(), found.id());
            if !yes.yes {
                let queue = api.call(operator.queue(workspace, id))?;
                output::confirm(
                    &format!(
                        "Delete the consumer {} with {} in its queue and {}{}",
                        found.label(),
                        output::count(queue.visible + queue.in_flight, "message", "messages"),
                        queue.dead_letter_bound(),
                        output::count(queue.dead_lettered, "dead letter", "dead letters")
                    ),
                    false,
                )?;
            }
            api.call(operator.delete_consumer(workspace, id))?;
            resources::deleted(Consumer::NOUN, &found.label(), id, json)
        }
    }
}

/// Takes the list, or the answer of `…/skills` that has it.
fn registrations(file: &str) -> Result<Vec<Registration>, Failure> {
    if file.is_empty() {
        return Ok(Vec::new());
    }
    let text = text_file::read(Path::new(file), 1 << 20)
        .map_err(|error| Failure::unusable(error.of(file)))?
        .text;
    let list = match text.trim_start().starts_with('{') {
        true => serde_json::from_str::<Skills>(&text).map(|skills| skills.registrations),
        false => serde_json::from_str(&text),
    };
    list.map_err(|error| Failure::unusable(format!("{file} is not a list of registrations: {error}")))
}

#[derive(serde::Deserialize)]
struct Skills {
    registrations: Vec<Registration>,
}

/// Prints only notes: the standard output has the new consumer.
fn replay_latest(api: &Api, consumer: &Consumer) -> Result<(), Failure> {
    let (id, carried) = (consumer.id(), &api.carried);
    let latest = ReplayMembers {
        latest: Some(true),
        ..ReplayMembers::default()
    };
    let started = api.call_once(
        api.operator.replay(consumer.tenant.as_str(), id, &latest),
        &format!("storybus jobs list{carried}"),
    );
    let job = started.inspect_err(|_| {
        output::note(&format!(
            "the consumer exists, but its replay may not have started: storybus replay {id} --latest --wait{carried}"
        ))
    })?;
    output::note(&format!(
        "the last snapshots are on their way: storybus jobs wait {}{carried}",
        job.job_id
    ));
    Ok(())
}

const HEAD: [&str; 6] = ["CONSUMER", "NAME", "STATE", "TYPES", "TOPICS", "SOURCES"];

fn row(consumer: &Document<Consumer>) -> Vec<Cell> {
    vec![
        Cell::value(&consumer.client_id),
        Cell::value(&consumer.name),
        state(consumer.disabled, consumer.paused),
        Cell::list(&consumer.message_types, "all"),
        Cell::list(&consumer.topic_prefixes, "all"),
        Cell::list(&consumer.sources, "all"),
    ]
}

fn fields(consumer: &Consumer, workspaces: &Names) -> Fields {
    let Consumer {
        client_id,
        tenant: workspace,
        name,
        message_types,
        topic_prefixes,
        sources,
        max_receives,
        visibility_seconds,
        reader_role_arn,
        push_url,
        self_service,
        registrations,
        push_headers,
        push_header_digests: _,
        push_concurrency,
        push_trust,
        push_oauth2,
        push_oauth2_digest: _,
        notices,
        paused,
        disabled,
        created_at,
        settled_by,
        // `Settings::check` prints warnings that name the flags.
        warnings: _,
    } = consumer;
    let receives = output::count((*max_receives).into(), "receive", "receives");
    let mut fields = vec![
        ("consumer", Cell::value(client_id)),
        ("name", Cell::value(name)),
        ("workspace", workspaces.field(workspace.as_str())),
        ("state", state(*disabled, *paused)),
        ("types", Cell::list(message_types, "all")),
        ("topics", Cell::list(topic_prefixes, "all")),
        ("sources", Cell::list(sources, "all")),
        ("dead letter", Cell::new(format!("after {receives}"))),
        ("visibility", Cell::new(format!("{visibility_seconds} s"))),
        ("role", Cell::value(reader_role_arn)),
        (
            "own jobs",
            Cell::new(if *self_service { "allowed" } else { "turned off" }),
        ),
        ("created", Cell::time(*created_at)),
    ];
    fields.extend(registrations.iter().map(|it| {
        (
            "skill",
            Cell::new(format!("{} ({})", it.skill_id, it.instance_label)),
        )
    }));
    fields.extend(push_url.as_ref().map(|url| ("push to", Cell::value(url))));
    fields.extend((!push_headers.is_empty()).then(|| ("headers", Cell::list(push_headers, ""))));
    fields.extend(push_concurrency.map(|most| {
        (
            push::AT_A_TIME,
            Cell::new(output::count(most.into(), "request", "requests")),
        )
    }));
    fields.extend(
        push_trust
            .as_deref()
            .map(|pem| ("trusts", Cell::new(shown_text("push_trust", pem)))),
    );
    fields.extend(push_oauth2.as_ref().map(|it| {
        let source = format!("{} as {}", shown_text("push_url", &it.token_url), it.client_id);
        ("tokens from", Cell::value(&source))
    }));
    fields.extend(notices::field(notices));
    fields.extend(settled_by.map(|at| ("settled by", Cell::time(at))));
    fields
}
