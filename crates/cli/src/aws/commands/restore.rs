//! The order of a restore's steps. Each can be repeated, so the command keeps no state.

use anyhow::{Context, anyhow};
use storybus_aws::Orphans;
use storybus_aws::restore::{Restore, RestoreError, Source, Table};
use storybus_core::domain::time::{Millis, ceil_millis};

use super::stack::{self, Stack};
use super::{held, say, signalled, traffic};
use crate::after_restore;
use crate::aws::{RestoreStackArgs, RestoredTables};
use crate::exit::{self, Failure};
use crate::output::times::{self, Time};
use crate::output::{self, confirm};

const TO_DO: &str = "to do: run the same command again, or give up with --abort";
const DEAD_LETTERS_WARNING: &str = "warning: the restore drops the dead letters that came after the backup, and their messages are in no queue. \
    First save each consumer's list: storybus dead-letters list CONSUMER --all";
const DEAD_LETTERS_ADVICE: &str = "The dead letters that came after the backup are gone. After step 3, replay those of your saved lists: \
    storybus replay CONSUMER --message ID,ID\n\
    Without a list, replay the time in which the consumer failed.";

pub(super) async fn run(args: &RestoreStackArgs) -> Result<(), Failure> {
    let source = source(args)?;
    let stack = stack::find(&args.stack).await?;
    stack.refuse_if_newer()?;
    let status = &stack.description.status;
    if status.ends_with("_IN_PROGRESS") {
        return Err(Failure::unusable(format!(
            "the stack is {status}; wait until that has ended"
        )));
    }
    let Some(source) = source else {
        abort(&stack, args).await?;
        return held::print_if_held(&stack).await;
    };
    let tables: &[Table] = match args.table {
        RestoredTables::Bus => &[Table::Bus],
        RestoredTables::Archive => &[Table::Archive],
        RestoredTables::Both => &[Table::Bus, Table::Archive],
    };
    if tables.contains(&Table::Bus) && !args.resume && !args.prepare {
        held::refuse_if_stack_cannot_hold(&stack)?;
    }
    // A closed output must not end a restore half-way.
    let report = |line: &str| drop(say(line));
    let all: Vec<_> = tables
        .iter()
        .map(|table| stack.aws.restore(*table, source.clone(), &report))
        .collect();
    if traffic::is_stopped(&stack).await? {
        mark_replaced_tables(&stack, &all).await?;
    }
    let mut open = Vec::new();
    for restore in &all {
        if restore.is_replaced().await.map_err(Failure::unusable)? {
            report(&format!(
                "{} was already replaced by this restore",
                restore.name()
            ));
        } else {
            restore.check_source().await.map_err(Failure::unusable)?;
            open.push(restore);
        }
    }
    if tables.contains(&Table::Bus) && !open.is_empty() {
        output::note(DEAD_LETTERS_WARNING);
    }
    if args.prepare {
        for restore in &open {
            restore.prepare().await.map_err(Failure::unusable)?;
        }
        return say("the bus is unchanged; run the command without --prepare to restore it");
    }
    if !open.is_empty() {
        let names: Vec<_> = open.iter().map(|restore| restore.name()).collect();
        let question = format!(
            "stop the bus in {}, and replace {} with {source}",
            stack.account.region,
            names.join(" and ")
        );
        traffic::warn_of_unlisted_stages(&stack).await?;
        confirm(&question, args.yes)?;
    } else if !traffic::is_stopped(&stack).await? {
        with_hold_named(&stack, clean_up(&stack, &all).await).await?;
        let backups: Vec<_> = all.iter().map(Restore::copy).collect();
        say(&format!(
            "this restore had ended, so the tables stay as they are. To go back to its state once more, \
             give --backup the ARN of {}",
            backups.join(" or ")
        ))?;
        return held::print_if_held(&stack).await;
    }
    let signal = signalled()?;
    let restore = async {
        replace_and_start(&stack, &open, args).await?;
        clean_up(&stack, &all).await
    };
    tokio::select! {
        restored = restore => with_hold_named(&stack, restored).await?,
        () = signal => {
            let error = anyhow!("the restore was interrupted, and the traffic may be stopped\n  {TO_DO}");
            return Err(Failure::new(exit::GAVE_UP, error));
        }
    }
    say("restored; the backups stay until you delete them")?;
    if !tables.contains(&Table::Bus) {
        return held::print_if_held(&stack).await;
    }
    let backed_up_at = stack.aws.restored_to().await.unwrap_or_default();
    say(&after_restore::next_steps(backed_up_at, !args.resume))?;
    say(DEAD_LETTERS_ADVICE)?;
    match args.resume {
        true => Ok(()),
        false => held::warn_of_direct_readers(&stack).await,
    }
}

/// After a failure, the traffic may have started again while the bus is held.
async fn with_hold_named(stack: &Stack, result: Result<(), Failure>) -> Result<(), Failure> {
    if result.is_err() && matches!(traffic::is_stopped(stack).await, Ok(false)) {
        drop(held::print_if_held(stack).await);
    }
    result
}

async fn replace_and_start(
    stack: &Stack,
    open: &[&Restore<'_>],
    args: &RestoreStackArgs,
) -> Result<(), Failure> {
    let refused = replace(stack, open).await.map_err(|error| unfinished(&error))?;
    let started = start(stack, args).await;
    let started = started.map_err(|failure| unfinished(&failure.error));
    match (refused, started) {
        (Some(why), Ok(())) => Err(Failure::unusable(why)),
        (Some(why), Err(failure)) => Err(anyhow!("{why}\n{failure}").into()),
        (None, started) => started,
    }
}

async fn clean_up(stack: &Stack, all: &[Restore<'_>]) -> Result<(), Failure> {
    for restore in all {
        let deleted = restore.delete_copy().await;
        deleted.with_context(|| {
            format!(
                "the restore has ended, but its copy {} is left; delete it",
                restore.copy()
            )
        })?;
    }
    if list_orphans(stack).await?.count() > 0 {
        say(&format!(
            "remove them with: storybus orphans {} --remove",
            stack.arguments
        ))?;
    }
    Ok(())
}

/// `None` for `--abort`.
fn source(args: &RestoreStackArgs) -> Result<Option<Source>, Failure> {
    if let Some(arn) = &args.backup {
        if args.table == RestoredTables::Both {
            return Err(Failure::unusable(
                "a backup is of one table: give --table bus or --table archive",
            ));
        }
        return Ok(Some(Source::Backup(arn.clone())));
    }
    let Some(text) = &args.to else {
        return Ok(None);
    };
    // `90m ago` would be another time when the command is run again.
    let time = text
        .parse()
        .ok()
        .filter(|time| matches!(time, Time::Offset(_) | Time::Utc(_)));
    let at = time.and_then(|time| ceil_millis(&time.rfc3339(times::now())));
    let at =
        at.ok_or_else(|| Failure::unusable("--to needs a date and a time, such as 2026-09-11T10:30:00Z"))?;
    Ok(Some(Source::Time(Millis(at - at.rem_euclid(1000)))))
}

/// Replaces the tables, unless a copy fails its check. Then it returns the reason.
async fn replace(stack: &Stack, open: &[&Restore<'_>]) -> anyhow::Result<Option<String>> {
    if open.is_empty() {
        return Ok(None);
    }
    traffic::stop(stack).await?;
    drop(say("the traffic is stopped"));
    for restore in open {
        match restore.prepare().await {
            Err(RestoreError::Unusable(why)) => return Ok(Some(why)),
            prepared => prepared?,
        }
    }
    // A sweep that was still running may have enabled a mapping again.
    traffic::stop(stack).await?;
    for restore in open {
        restore.replace().await?;
    }
    Ok(None)
}

/// The only way back to a running bus. Whatever an earlier run has done to either table, both get their settings.
async fn start(stack: &Stack, args: &RestoreStackArgs) -> Result<(), Failure> {
    if !has_tables(stack).await? {
        return Err(anyhow!("a table of the stack is missing: restore it too").into());
    }
    let is_on = |name| stack.parameter(name) != Some("false");
    let configured = (stack.aws).configure_tables(is_on("PointInTimeRecovery"), is_on("DeletionProtection"));
    configured.await.context("cannot configure the tables")?;
    let holds = !args.resume && stack.can_hold();
    let mended = stack.aws.mend_after_restore(times::now(), holds).await;
    if mended.context("cannot mend the signing keys and the workspaces")? {
        held::outlast_caches(stack).await;
    }
    traffic::start(stack).await
}

async fn mark_replaced_tables(stack: &Stack, known: &[Restore<'_>]) -> anyhow::Result<()> {
    let copies = Vec::from_iter(known.iter().map(Restore::copy));
    let marked = stack
        .aws
        .mark_replaced_tables(&copies, &|line| drop(say(line)))
        .await;
    marked.context("cannot find out whether the interrupted restore has replaced a table")
}

async fn has_tables(stack: &Stack) -> anyhow::Result<bool> {
    stack.aws.has_tables().await.context("cannot look at the tables")
}

async fn abort(stack: &Stack, args: &RestoreStackArgs) -> Result<(), Failure> {
    if !has_tables(stack).await? {
        return Err(Failure::unusable(
            "a table is missing or not ready, so the restore cannot be given up\n  to do: run the restore again with the same time",
        ));
    }
    if !traffic::is_stopped(stack).await? {
        if traffic::open_forgotten_stages(stack).await? {
            return say("no restore is in progress; nothing else was changed");
        }
        return say(match held::is_held(stack).await.unwrap_or(false) {
            true => "the restore has ended, so it cannot be given up; nothing was changed",
            false => "no restore is in progress; nothing was changed",
        });
    }
    mark_replaced_tables(stack, &[]).await?;
    for table in [Table::Bus, Table::Archive] {
        let copy = stack.aws.replacing_copy(table).await;
        if let Some(copy) = copy.context("cannot look at the tables")? {
            say(&format!(
                "warning: the table was already replaced with {copy}, and stays so. To take that back, \
                 give --backup the ARN of {}",
                backup_before(&copy)
            ))?;
        }
    }
    start(stack, args).await
}

/// The name of the backup that has the table from before this copy. The stack's name may contain `-restored` too.
fn backup_before(copy: &str) -> String {
    let (table, label) = copy.rsplit_once("-restored-").unwrap_or((copy, ""));
    format!("{table}-before-{label}")
}

fn unfinished(error: &anyhow::Error) -> Failure {
    anyhow!("the restore is not finished, and the traffic may be stopped: {error:#}\n  {TO_DO}").into()
}

/// Prints the orphans, and returns them.
pub(super) async fn list_orphans(stack: &Stack) -> Result<Orphans, Failure> {
    let (config, orphans) = (stack.aws.config(), stack.aws.orphans().await);
    let orphans = orphans.context("cannot look for orphaned queues")?;
    for workspace in &orphans.workspaces {
        say(&format!("orphaned topic: {}", config.topic_name(workspace)))?;
    }
    for consumer in orphans.consumers.keys() {
        say(&format!("orphaned queue: {}", config.queue_name(consumer)))?;
    }
    if orphans.count() == 0 {
        say("no orphaned queues or topics")?;
    }
    Ok(orphans)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_backup_keeps_the_name_of_its_stack() {
        assert_eq!(
            backup_before("news-restored-bus-restored-2026"),
            "news-restored-bus-before-2026"
        );
    }
}
