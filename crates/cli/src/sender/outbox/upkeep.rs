//! `storybus outbox stats`, `purge`, `migrate`, `schema`.

use std::collections::BTreeMap;

use clap::Args;
use serde_json::json;
use storybus_edi::{Overdue, Store, Wait};
use storybus_sender::outbox::{
    Database, MEMORY, Migrated, Outbox, State, schema as new_schema, upgrade_schema,
};
use storybus_sender::ports::SystemClock;

use crate::exit::{self, Failure};
use crate::output::times::Span;
use crate::output::{self, Cell, Table, Tone};
use crate::sender::edi;
use crate::sender::settings::{OutboxArgs, failed};

#[derive(Debug, Args)]
pub(crate) struct SchemaArgs {
    /// Print it for PostgreSQL
    #[arg(long, conflicts_with = "sqlite")]
    postgres: bool,
    /// Print it for SQLite [default: for the kind of database that --outbox is]
    #[arg(long)]
    sqlite: bool,
    /// Print the tables for MySQL or MariaDB instead, from which `storybus relay --from-table` takes messages and saves
    #[arg(long, conflicts_with_all = ["postgres", "sqlite", "edi"])]
    mysql: bool,
    /// Print what the outbox of an earlier release lacks. Running it again changes nothing
    #[arg(long)]
    upgrade: bool,
    /// Print the additional tables for AS2 and AS4 partners instead, for either database
    #[arg(long)]
    edi: bool,
}

pub(super) fn schema(args: &SchemaArgs, outbox: &Outbox) -> Result<(), Failure> {
    if args.mysql {
        return output::text(storybus_relay::relay::table::SCHEMA);
    }
    if args.edi {
        return output::text(storybus_edi::SCHEMA);
    }
    let postgres = args.postgres || (!args.sqlite && outbox.file().is_none());
    let sql = if args.upgrade { upgrade_schema } else { new_schema };
    output::text(&sql(if postgres {
        Database::Postgres
    } else {
        Database::Sqlite
    }))
}

pub(super) async fn migrate(
    args: &OutboxArgs,
    outbox: &Outbox,
    with_edi: bool,
    json: bool,
) -> Result<u8, Failure> {
    let at = outbox.address();
    let mut migrated = args.migrate(outbox).await?;
    let mut missing = outbox
        .missing_parts()
        .await
        .map_err(|error| failed(outbox, &error))?;
    let mut flags = Vec::from_iter((!missing.is_empty()).then_some("--upgrade"));
    let (store, unusable) = (Store::new(outbox.clone()), |error| edi::failed(&at, &error));
    if with_edi || store.probe().await.is_ok() {
        if store.migrate().await.map_err(unusable)? && migrated == Migrated::UpToDate {
            migrated = Migrated::Updated;
        }
        if !store.has_latest_index().await.map_err(unusable)? {
            missing.push("edi_references_recipient".to_owned());
            flags.push("--edi");
        }
    }
    // A migration notices a restore too, and a backup may be older than the EDI tables.
    if migrated == Migrated::Updated {
        edi::reserve_lost_attempts(outbox, &store).await?;
    }
    let (word, text) = match migrated {
        _ if !missing.is_empty() => (
            "incomplete",
            format!(
                "the outbox {at} lacks {}, and this role may not create them\n\
                 Run this command as the owner of sender_log, or give the owner the SQL of `storybus outbox schema {}`.\n",
                missing.join(", "),
                flags.join("` and `storybus outbox schema ")
            ),
        ),
        Migrated::Made => ("made", format!("created the outbox {at}\n")),
        Migrated::Updated => ("updated", format!("updated the outbox {at}\n")),
        Migrated::UpToDate => ("up_to_date", format!("the outbox {at} is up to date\n")),
    };
    if json {
        output::value(&json!({"outbox": at, "migrated": word, "missing": missing}))?;
    } else if missing.is_empty() {
        output::text(&text)?;
    } else {
        return Err(Failure::unusable(text.trim_end()));
    }
    Ok(if missing.is_empty() {
        exit::DONE
    } else {
        exit::UNUSABLE
    })
}

pub(super) async fn purge(older_than: Span, outbox: &Outbox, json: bool) -> Result<u8, Failure> {
    if older_than.duration() < MEMORY {
        return Err(Failure::unusable(format_args!(
            "--older-than is at least {} d: so long a bus knows a message, and a key that comes again has to be recognised here, too",
            MEMORY.as_secs() / 86_400
        )));
    }
    let purged = outbox
        .purge_with_warnings(older_than.duration())
        .await
        .map_err(|error| failed(outbox, &error))?;
    for warning in &purged.warnings {
        output::note(warning);
    }
    if json {
        output::value(&json!({"purged": purged.messages}))?;
    } else {
        output::text(&format!(
            "{} deleted\n",
            output::count(purged.messages, "message", "messages")
        ))?;
    }
    Ok(exit::DONE)
}

pub(super) async fn stats(outbox: &Outbox, carried: &str, json: bool) -> Result<u8, Failure> {
    let stats = outbox.stats().await.map_err(|error| failed(outbox, &error))?;
    let waits = match Store::new(outbox.clone())
        .overdue(storybus_edi::now(&SystemClock))
        .await
    {
        Err(storybus_edi::Error::NoTables) => Vec::new(),
        waits => waits.map_err(|error| edi::failed(&outbox.address(), &error))?,
    };
    // For each target, the count and the key of the first.
    let mut rejected: BTreeMap<String, (u64, String)> = BTreeMap::new();
    for it in edi::rejections(outbox).await? {
        rejected.entry(it.target).or_insert((0, it.key)).0 += 1;
    }
    if json {
        let mut document = json!(stats);
        if !rejected.is_empty() {
            let counts = rejected
                .iter()
                .map(|(target, (count, _))| json!({"target": target, "count": count}));
            document["rejected"] = counts.collect();
        }
        let unmatched = edi::unmatched_rejections(outbox).await?.len();
        if unmatched > 0 {
            document["unmatched_rejections"] = unmatched.into();
        }
        if !waits.is_empty() {
            let wait = |it: &Overdue| json!({"target": it.target, "for": awaited(it), "count": it.waiting, "overdue": it.overdue});
            document["awaiting"] = waits.iter().map(wait).collect();
        }
        output::value(&document)?;
        return Ok(exit::DONE);
    }
    let mut targets: BTreeMap<&str, BTreeMap<State, u64>> = BTreeMap::new();
    for count in &stats.counts {
        targets
            .entry(&count.target)
            .or_default()
            .insert(count.state, count.count);
    }
    let mut table = Table::new(&["TARGET", "PENDING", "PARKED", "REFUSED", "DELIVERED"]);
    for (target, counts) in &targets {
        let of = |state| counts.get(&state).copied().unwrap_or(0);
        let cell = |state, tone| {
            let cell = Cell::new(of(state).to_string());
            if of(state) > 0 { cell.toned(tone) } else { cell }
        };
        table.row(vec![
            Cell::new(target),
            cell(State::Pending, Tone::Plain),
            cell(State::Parked, Tone::Warn),
            cell(State::Refused, Tone::Bad),
            cell(State::Delivered, Tone::Plain),
        ]);
    }
    table.print(if stats.saves.is_empty() {
        "the outbox is empty"
    } else {
        "the outbox has no messages"
    })?;
    for counts in stats.saves.chunk_by(|a, b| a.target == b.target) {
        let words = Vec::from_iter(
            counts
                .iter()
                .map(|it| format!("{} {}", it.count, it.state.as_str())),
        );
        let target = storybus_client::text::clean(&counts[0].target);
        output::text(&format!("saves for {target}: {}\n", words.join(", ")))?;
    }
    if let Some(age) = stats.oldest_pending_ms {
        output::text(&format!("oldest pending  {}\n", output::span(age / 1000)))?;
    }
    for it in &waits {
        let example = it
            .example
            .as_ref()
            .map(|key| format!(", such as {key}"))
            .unwrap_or_default();
        output::text(&format!(
            "{}: {} awaiting {}, {} overdue{example}\n",
            it.target,
            it.waiting,
            awaited(it),
            it.overdue
        ))?;
    }
    for (target, (count, key)) in &rejected {
        output::text(&format!(
            "{target}: {count} rejected by an acknowledgment, such as {key}\n"
        ))?;
    }
    if let Some(line) = super::unmatched::summary(outbox, None, carried).await? {
        output::text(&format!("{line}\n"))?;
    }
    if stats.held_groups > 0 {
        output::text(&format!(
            "{} by a parked message\n",
            output::count(stats.held_groups, "order group is held", "order groups are held")
        ))?;
    }
    Ok(exit::DONE)
}

fn awaited(count: &Overdue) -> &'static str {
    match count.wait {
        Wait::Receipt => "receipt",
        Wait::Acknowledgment => "acknowledgment",
    }
}
