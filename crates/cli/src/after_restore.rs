//! An operator's steps after `restore`, `restore-stack` or a `repair` with losses.

use storybus_protocol::restore::{HELD_NOTE, RESEND_MARGIN, RESEND_REACH, STEPS_AFTER_RESTORE};
use storybus_protocol::time::Millis;

use crate::output::times;

/// Names the period that the bus has lost, and the steps. `backed_up_at` is the time up to which it has every message.
pub(crate) fn next_steps(backed_up_at: Option<Millis>, is_held: bool) -> String {
    let backup = backed_up_at.map_or_else(
        || "the backup".to_owned(),
        |at| format!("the backup of {}", at.to_rfc3339()),
    );
    format!(
        "The bus lacks everything that was accepted, acknowledged or changed since {backup}.\n{}\n\
         storybus status shows what is left until you close the restore.",
        steps(backed_up_at, is_held, "")
    )
}

/// The numbered steps, with their commands. `carried` are the flags that reach the same workspace.
pub(crate) fn steps(backed_up_at: Option<Millis>, is_held: bool, carried: &str) -> String {
    let since = backed_up_at.map(|at| at.minus(RESEND_MARGIN));
    let resend = match since.filter(|since| since.plus(RESEND_REACH) > times::now()) {
        Some(since) => format!("storybus outbox resend --delivered-since {}", since.to_rfc3339()),
        None => {
            "storybus outbox resend --delivered-since '167h ago' (no resend reaches back more than 7 days)"
                .to_owned()
        }
    };
    let resume = match is_held {
        true => format!("storybus restores resume{carried}\n   "),
        false => String::new(),
    };
    let commands = [
        None,
        Some(format!("storybus stories erase STORY{carried}")),
        Some(format!(
            "{resume}If a relay's resend is off, its producer stops it, runs this, and starts it again:\n   {resend}"
        )),
        Some(format!("storybus stories reset STORY{carried}")),
        None,
        Some(format!("storybus restores close{carried}")),
    ];
    let mut lines = Vec::from_iter(is_held.then(|| HELD_NOTE.to_owned()));
    for ((number, step), command) in (1..).zip(STEPS_AFTER_RESTORE).zip(commands) {
        lines.push(format!("{number}. {step}"));
        lines.extend(command.map(|command| format!("   {command}")));
    }
    lines.join("\n")
}
