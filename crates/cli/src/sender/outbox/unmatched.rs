//! `storybus outbox list --unmatched` and `release --unmatched`: rejections that match no message.

use serde_json::{Value, json};
use storybus_edi::{Store, UnmatchedRejection};
use storybus_sender::message::Target;
use storybus_sender::outbox::Outbox;

use crate::exit::{self, Failure};
use crate::output::{self, Cell, Table, quoted};
use crate::sender::edi;

/// Which of them to list.
pub(super) struct UnmatchedFilter<'a> {
    pub(super) target: Option<&'a str>,
    pub(super) is_newest_first: bool,
    pub(super) limit: usize,
}

/// One without a partner may be from any.
async fn of_target(outbox: &Outbox, target: Option<&str>) -> Result<Vec<UnmatchedRejection>, Failure> {
    let mut all = edi::unmatched_rejections(outbox).await?;
    all.retain(|it| it.target.is_empty() || target.is_none_or(|target| target == it.target));
    Ok(all)
}

/// A line for other commands, if there are any.
pub(super) async fn summary(
    outbox: &Outbox,
    target: Option<&str>,
    carried: &str,
) -> Result<Option<String>, Failure> {
    let count = of_target(outbox, target).await?.len() as u64;
    let rejections = output::count(count, "rejection matches", "rejections match");
    Ok((count > 0).then(|| format!("{rejections} no message: storybus outbox list --unmatched{carried}")))
}

pub(super) async fn list(
    filter: UnmatchedFilter<'_>,
    outbox: &Outbox,
    carried: &str,
    json: bool,
) -> Result<u8, Failure> {
    let mut all = of_target(outbox, filter.target).await?;
    if filter.is_newest_first {
        all.reverse();
    }
    let more = all.len() > filter.limit;
    all.truncate(filter.limit);
    if json {
        let document = |it: &UnmatchedRejection| {
            let target = Some(&it.target).filter(|name| !name.is_empty());
            json!({"received_at": it.received_at.to_rfc3339(), "target": target, "kind": it.kind, "detail": it.detail})
        };
        output::value(&json!({"unmatched": all.iter().map(document).collect::<Value>(), "more": more}))?;
        return Ok(exit::DONE);
    }
    let mut table = Table::new(&["RECEIVED", "TARGET", "KIND", "DETAIL"]);
    for it in &all {
        table.row(vec![
            Cell::new(it.received_at.to_rfc3339()),
            Cell::new(if it.target.is_empty() { "-" } else { &it.target }),
            Cell::new(&it.kind),
            Cell::new(&it.detail),
        ]);
    }
    table.print("no rejection is unmatched")?;
    if more {
        output::note("there are more: --limit");
    }
    if let Some(first) = all.first() {
        let name = if first.target.is_empty() {
            "NAME"
        } else {
            &first.target
        };
        let flags = format!("--target {}{carried}", quoted(name));
        output::next(&[
            (
                format!("storybus outbox release KEY {flags}"),
                "if the partner says that it means this message",
            ),
            (
                format!("storybus outbox release --unmatched {flags}"),
                "then, to end the alert",
            ),
        ])?;
    }
    Ok(exit::DONE)
}

pub(super) async fn release(target: &Target, yes: bool, outbox: &Outbox, json: bool) -> Result<u8, Failure> {
    output::confirm(
        &format!(
            "end the alert about the unmatched rejections of {target}, and those without a partner: they are not listed again"
        ),
        yes,
    )?;
    let released = Store::new(outbox.clone()).release_unmatched(target).await;
    let released = released.map_err(|error| edi::failed(&outbox.address(), &error))?;
    if json {
        output::value(&json!({"released": released}))?;
    } else {
        let rejections = output::count(released, "unmatched rejection", "unmatched rejections");
        output::text(&format!("{rejections} released\n"))?;
    }
    Ok(exit::DONE)
}
