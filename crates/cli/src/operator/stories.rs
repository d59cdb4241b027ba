//! `storybus stories`.

use clap::Subcommand;
use storybus_protocol::admin::{Producer, Story, StoryTrouble, TimelineStory};
use storybus_protocol::rights::OperatorRole;
use storybus_protocol::rule;

use super::api::{Api, note_more};
use super::flags::{Noun, Paging};
use super::{story_actions, story_status};
use crate::exit::Failure;
use crate::output::refusals::refused;
use crate::output::{self, Cell, Fields, Table, Tone, Yes};

const HIDDEN_FROM_VIEWER: &str =
    "a viewer sees no headlines, holds, open gates or decisions: they need the role reader";

#[derive(Debug, Subcommand)]
pub enum StoriesVerb {
    /// List the stories of the workspace, newest first
    #[command(
        after_help = "Examples:\n  storybus stories list --limit 20\n  storybus stories list --search \"ferry strike\"\n  storybus stories list --mark interrupted --all"
    )]
    List {
        /// Only stories with this mark; refused includes kill_refused; hold, suppressed, withheld and open_gate need the role reader
        #[arg(long, value_parser = StoryTrouble::FILTERS.map(StoryTrouble::name))]
        mark: Option<String>,
        /// Only stories with all these words in their ID, headline, slug or phase; a viewer cannot search headlines and slugs
        #[arg(long, value_name = "WORDS")]
        search: Option<String>,
        #[command(flatten)]
        paging: Paging,
    },
    /// Show what holds for a story, who has it, and its latest messages
    #[command(
        after_help = "It prints the headline, a refusal of the newest snapshot, what is open, the decisions, and the snapshot that each consumer has.
--json has these in `status`.\n\nExample:\n  storybus stories show 2026-0911-harbour"
    )]
    Show {
        /// Story ID (payload.story_id)
        story_id: String,
        #[command(flatten)]
        paging: Paging,
    },
    /// Print the last snapshot of a story, byte for byte; a consumer may run it too
    #[command(after_help = "Example:\n  storybus stories snapshot 2026-0911-harbour")]
    Snapshot {
        /// Story ID (payload.story_id)
        story_id: String,
    },
    /// Make the bus take the story's next snapshot as a first one
    #[command(
        after_help = "Use it after a mistyped sequence_number or updated_at. It also frees the ID of an erased story.\n\nExample:\n  storybus stories reset 2026-0911-harbour"
    )]
    Reset {
        /// Story ID (payload.story_id)
        story_id: String,
        #[command(flatten)]
        yes: Yes,
    },
    /// End the warnings and alerts for a story's refusals so far
    #[command(
        after_help = "Use it if a refused kill was a mistake. The bus accepts and refuses the same snapshots as before.\n\nExample:\n  storybus stories dismiss-refusals 2026-0911-harbour"
    )]
    DismissRefusals {
        /// Story ID (payload.story_id)
        story_id: String,
        #[command(flatten)]
        yes: Yes,
    },
    /// End the alert about the takedowns that a consumer lacks
    #[command(
        after_help = "Use it after the stories were taken down at the consumer by hand. Nothing leaves its queue.\n\nExample:\n  storybus stories dismiss-takedowns website --story 2026-0911-harbour"
    )]
    DismissTakedowns {
        /// Consumer name or ID
        consumer: String,
        /// Only this story's takedown; can be repeated. Default: all that the bus reports
        #[arg(long = "story", value_name = "STORY_ID")]
        story_ids: Vec<String>,
        #[command(flatten)]
        yes: Yes,
    },
    /// Make a producer the owner of a story
    #[command(after_help = "Example:\n  storybus stories hand-over 2026-0911-harbour newsroom")]
    HandOver {
        /// Story ID (payload.story_id)
        story_id: String,
        /// Producer ID or name
        producer: String,
    },
    /// Erase a story and its messages for good
    #[command(after_help = "Example:\n  storybus stories erase 2026-0911-harbour --wait")]
    Erase {
        /// Story ID (payload.story_id)
        story_id: String,
        /// Wait until the job has finished
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        yes: Yes,
    },
    /// List the erasures of the last 30 days, newest first
    #[command(after_help = "Example:\n  storybus stories erasures")]
    Erasures {
        #[command(flatten)]
        paging: Paging,
    },
}

pub(super) fn run(noun: &Noun<StoriesVerb>) -> Result<(), Failure> {
    let (api, json) = (Api::new(&noun.common)?, noun.common.json);
    match &noun.verb {
        StoriesVerb::List { mark, search, paging } => {
            list(&api, mark.as_deref(), search.as_deref(), paging, json)
        }
        StoriesVerb::Show { story_id, paging } => show(&api, story_id, paging, json),
        StoriesVerb::Snapshot { story_id } => story_actions::snapshot(&api, story_id),
        StoriesVerb::Reset { story_id, yes } => story_actions::reset(&api, story_id, yes.yes, json),
        StoriesVerb::DismissRefusals { story_id, yes } => {
            story_actions::dismiss_refusals(&api, story_id, yes.yes, json)
        }
        StoriesVerb::DismissTakedowns {
            consumer,
            story_ids,
            yes,
        } => story_actions::dismiss_takedowns(&api, consumer, story_ids, yes.yes, json),
        StoriesVerb::HandOver { story_id, producer } => {
            story_actions::hand_over(&api, story_id, producer, json)
        }
        StoriesVerb::Erase { story_id, wait, yes } => {
            story_actions::erase(&api, story_id, *wait, yes.yes, json)
        }
        StoriesVerb::Erasures { paging } => story_actions::erasures(&api, paging, json),
    }
}

fn list(
    api: &Api,
    mark: Option<&str>,
    search: Option<&str>,
    paging: &Paging,
    json: bool,
) -> Result<(), Failure> {
    let mut pager = api.operator.stories(api.workspace_id()?);
    if mark.or(search).is_some() && is_viewer(api)? {
        // The bus would answer with an empty list, which reads as an all-clear.
        if let Some(hidden) = mark
            .and_then(StoryTrouble::filter_named)
            .filter(|it| it.needs_reader())
        {
            let why = format!(
                "the mark {} needs the role reader, and this operator is a viewer\n  to do: use the credentials of an operator with that role",
                hidden.name()
            );
            return Err(refused(rule::OPERATOR_NOT_REGISTERED, why));
        }
        output::note(HIDDEN_FROM_VIEWER);
    }
    if let Some(mark) = mark {
        pager = pager.mark(mark);
    }
    if let Some(search) = search {
        pager = pager.search(search);
    }
    let all = api.list(pager, paging)?;
    if json {
        return output::answer(&all.json());
    }
    let mut head = vec![
        "STORY",
        "TYPE",
        "SEQUENCE",
        "UPDATED",
        "BEGUN",
        "CORRELATION",
        "HEAD",
    ];
    head.extend(mark.map(|_| "MARKS"));
    head.push("HEADLINE");
    let mut table = Table::new(&head);
    for story in &all.entries {
        let mut row = vec![
            Cell::value(&story.story_id),
            type_cell(story),
            Cell::value(&story.sequence_number),
            Cell::value(&story.updated_at),
            Cell::time(story.begun_at),
            Cell::value(&story.correlation_id),
            Cell::value(&story.head),
        ];
        row.extend(mark.map(|_| Cell::list(&story.marks, "")));
        row.push(Cell::value(&story.headline));
        table.row(row);
    }
    table.print(match (mark, search) {
        (_, Some(_)) => "no story matches",
        (Some(_), None) if all.next.is_some() => "no story with this mark was found so far",
        (Some(_), None) => "no story has this mark",
        (None, None) => "no stories yet",
    })?;
    note_more(all.next.as_deref());
    let Some(mark) = mark else {
        return Ok(());
    };
    let (marked, unchecked): (Vec<_>, Vec<_>) = (all.entries.iter())
        .partition(|story| story.refused_snapshot.is_some() || story.marks.iter().any(|it| it == mark));
    if !unchecked.is_empty() {
        output::note(&format!(
            "{} not checked in time, and may not have this mark. Run the command again, or narrow it with --search",
            output::count(unchecked.len() as u64, "listed story was", "listed stories were")
        ));
    }
    if let Some(id) = marked.first().and_then(|story| story.story_id.as_deref()) {
        output::note(&format!(
            "for the details of the first: {}",
            show_command(id, &api.carried)
        ));
    }
    Ok(())
}

fn is_viewer(api: &Api) -> Result<bool, Failure> {
    let me = api.call(api.operator.me())?;
    // The parsed role is also `Viewer` for one that only a newer bus knows.
    let role = me.text_at("/role");
    Ok(role.as_deref() == Some(OperatorRole::Viewer.name()))
}

pub(super) fn show_command(story_id: &str, carried: &str) -> String {
    let id = output::quoted(&output::json::plain(story_id));
    match story_id.starts_with('-') {
        true => format!("storybus stories show{carried} -- {id}"),
        false => format!("storybus stories show {id}{carried}"),
    }
}

fn show(api: &Api, story_id: &str, paging: &Paging, json: bool) -> Result<(), Failure> {
    // The bus lists the oldest message first, and the newest ones are wanted.
    let mut all = api.list(
        api.operator.story_timeline(api.workspace_id()?, story_id),
        &Paging::ALL,
    )?;
    let total = all.entries.len();
    let hidden = total.saturating_sub(paging.most().unwrap_or(total));
    all.entries.drain(..hidden);
    let status = api.call(api.operator.story_status(api.workspace_id()?, story_id))?;
    if is_viewer(api)? {
        output::note(HIDDEN_FROM_VIEWER);
    }
    let note_hidden = || {
        if hidden > 0 {
            let shown = total - hidden;
            output::note(&format!("the newest {shown} of {total}; all of them with --all"));
        }
    };
    if json {
        note_hidden();
        let timeline = all.json();
        let members = timeline.strip_suffix('}').unwrap_or(&timeline);
        return output::answer(&format!(r#"{members},"status":{}}}"#, status.json()));
    }
    let producers = api.names::<Producer>();
    let mut fields = fields(story_id, &all.story().map_err(anyhow::Error::new)?);
    fields.splice(1..1, story_status::fields(&status, &producers));
    output::fields(&fields)?;
    output::text("\n")?;
    story_status::print_tables(&status, &producers)?;
    let mut table = Table::new(&["PUBLISHED", "TYPE", "SEQUENCE", "MESSAGE", "PRODUCER", "SYSTEM"]);
    for message in &all.entries {
        table.row(vec![
            Cell::time(message.published_at),
            Cell::value(&message.message_type),
            Cell::value(&message.sequence_number),
            Cell::value(&message.message_id),
            producers.cell(message.producer_id.as_str()),
            Cell::value(&message.system_id),
        ]);
    }
    table.print("nothing of it is in the archive any more")?;
    note_hidden();
    let refused = status.refused_snapshot.as_ref();
    if let Some(ending) = refused.and_then(|refused| refused.ending_in_words()) {
        output::note(&format!(
            "its producer must send the {ending} again. Only if it was a mistake, run: storybus stories dismiss-refusals {}{}",
            output::quoted(&output::json::plain(story_id)),
            api.carried
        ));
    }
    Ok(())
}

fn type_cell(story: &Story) -> Cell {
    let is_interrupted = story
        .marks
        .iter()
        .any(|mark| mark == StoryTrouble::Interrupted.name());
    match &story.story_type {
        Some(story_type) if is_interrupted => {
            Cell::new(format!("{story_type} (interrupted)")).toned(Tone::Bad)
        }
        story_type => Cell::value(story_type),
    }
}

fn fields(story_id: &str, story: &TimelineStory) -> Fields {
    let story = match story {
        TimelineStory::Known(story) => Some(story),
        TimelineStory::Named { .. } => None,
    };
    vec![
        ("story", Cell::new(story_id)),
        (
            "type",
            story.map_or_else(|| Cell::value(&None::<&str>), type_cell),
        ),
        (
            "sequence",
            Cell::value(&story.map(|story| &story.sequence_number)),
        ),
        ("updated", Cell::value(&story.map(|story| &story.updated_at))),
        ("begun", Cell::time(story.and_then(|story| story.begun_at))),
        (
            "correlation",
            Cell::value(&story.map(|story| &story.correlation_id)),
        ),
        ("head", Cell::value(&story.map(|story| story.head))),
        ("owner", Cell::value(&story.map(|story| &story.owner))),
    ]
}
