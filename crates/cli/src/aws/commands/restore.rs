//! The order of a restore's steps. Each can be repeated, so the command keeps no state.

use anyhow::{Context, anyhow};
use storybus_aws::Orphans;
use storybus_aws::restore::{Restore, RestoreError, Source, Table};
use storybus_core::domain::time::{Millis, ceil_millis};

use super::stack::{self, Stack};
use super::{say, traffic};
use crate::aws::{RestoreStackArgs, RestoredTables};
use crate::exit::Failure;
use crate::output::confirm;
use crate::output::times::{self, Time};

pub(super) async fn run(args: &RestoreStackArgs) -> Result<(), Failure> {
    let source = source(args)?;
    let stack = stack::find(&args.stack).await?;
    let status = &stack.description.status;
    if status.ends_with("_IN_PROGRESS") {
        return Err(Failure::unusable(format!(
            "the stack is {status}; wait until that has ended"
        )));
    }
    let Some(source) = source else {
        return abort(&stack).await;
    };
    let tables: &[Table] = match args.table {
        RestoredTables::Bus => &[Table::Bus],
        RestoredTables::Archive => &[Table::Archive],
        RestoredTables::Both => &[Table::Bus, Table::Archive],
    };
    // A closed output must not end a restore half-way.
    let report = |line: &str| drop(say(line));
    let all: Vec<_> = tables
        .iter()
        .map(|table| stack.aws.restore(*table, source.clone(), &report))
        .collect();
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
    if args.prepare {
        for restore in &open {
            restore.prepare().await.map_err(Failure::unusable)?;
        }
        return say("the bus is unchanged; run the command without --prepare to restore it");
    }
    if !open.is_empty() {
        let names: Vec<_> = open.iter().map(|restore| restore.name()).collect();
        confirm(
            &format!(
                "stop the bus, and replace {} with the earlier state",
                names.join(" and ")
            ),
            args.yes,
        )?;
    }
    let refused = replace(&stack, &open)
        .await
        .map_err(|error| interrupted(&error))?;
    if let Some(why) = refused {
        if stack.aws.has_tables().await.unwrap_or(false) {
            traffic::start(&stack).await?;
        }
        return Err(Failure::unusable(why));
    }
    finish(&stack, &all)
        .await
        .map_err(|failure| interrupted(&failure.error))?;
    if list_orphans(&stack).await?.count() > 0 {
        say(&format!(
            "remove them with: storybus orphans {} --remove",
            args.stack.stack
        ))?;
    }
    say("restored; the backups stay until you delete them")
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

async fn finish(stack: &Stack, all: &[Restore<'_>]) -> Result<(), Failure> {
    let is_on = |name| stack.parameter(name) != Some("false");
    for restore in all {
        let finished = restore
            .finish(is_on("PointInTimeRecovery"), is_on("DeletionProtection"))
            .await;
        finished.with_context(|| format!("cannot configure {}", restore.name()))?;
    }
    if !stack
        .aws
        .has_tables()
        .await
        .context("cannot look at the tables")?
    {
        return Err(anyhow!("the stack's other table is missing: restore it too").into());
    }
    mend_and_start(stack).await
}

async fn mend_and_start(stack: &Stack) -> Result<(), Failure> {
    let mended = stack.aws.mend_after_restore(times::now()).await;
    mended.context("cannot mend the signing keys")?;
    traffic::start(stack).await
}

async fn abort(stack: &Stack) -> Result<(), Failure> {
    if !stack
        .aws
        .has_tables()
        .await
        .context("cannot look at the tables")?
    {
        return Err(Failure::unusable(
            "a table is missing, so the restore cannot be given up\n  to do: run the restore again with the same time",
        ));
    }
    // The table may have been replaced already.
    mend_and_start(stack).await
}

fn interrupted(error: &anyhow::Error) -> Failure {
    anyhow!(
        "the restore is not finished, and the traffic may be stopped: {error:#}\n  \
         to do: run the same command again, or give up with --abort"
    )
    .into()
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
