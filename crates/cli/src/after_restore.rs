//! An operator's steps after `restore`, `restore-stack` or a `repair` with losses.

use std::path::Path;

use storybus_protocol::restore::{RESEND_MARGIN, RESEND_REACH, STEPS_AFTER_RESTORE};
use storybus_protocol::time::Millis;

use crate::output::{quoted, times};

/// No producer knows this address.
const HIDDEN_ADDRESS: &str = "127.0.0.1:8788";

/// How the operator keeps the producers out in step 1, and lets them in for step 2.
pub(crate) struct ProducerAccess {
    keep_out: String,
    let_in: String,
}

impl ProducerAccess {
    pub(crate) fn on_one_machine(data: &Path) -> Self {
        let data = data.to_string_lossy();
        let serve = format!("storybus serve --data {}", quoted(&data));
        Self {
            keep_out: format!(
                "Start the bus where no producer finds it, and give your commands --url http://{HIDDEN_ADDRESS} with your --credentials-file\n   \
                 {serve} --addr {HIDDEN_ADDRESS} --no-push\n   \
                 Add your usual --definitions, if any. Leave out the flags and variables for TLS, or use https:// in --url. A container needs --network none."
            ),
            let_in:
                "Stop that bus. Start the service or the container as usual, so that it has all its settings."
                    .to_owned(),
        }
    }

    #[cfg(feature = "aws")]
    pub(crate) fn held_on_aws(stack: &str) -> Self {
        Self {
            keep_out: "The producers are held: each publish fails, and is retried.".to_owned(),
            let_in: format!("storybus restore-stack {stack} --admit-producers"),
        }
    }

    /// For a bus whose deployment is not known, or whose producers may be in already.
    pub(crate) fn unknown() -> Self {
        Self {
            keep_out: "On one machine, start the bus with another --addr and --no-push. On AWS, restore with --hold-producers."
                .to_owned(),
            let_in: "On one machine, start the bus as usual. On AWS: storybus restore-stack STACK --admit-producers"
                .to_owned(),
        }
    }
}

/// Names the period that the bus has lost, and the steps. `backed_up_at` is the time up to which it has every message.
pub(crate) fn next_steps(backed_up_at: Option<Millis>, access: &ProducerAccess) -> String {
    let backup = backed_up_at.map_or_else(
        || "the backup".to_owned(),
        |at| format!("the backup of {}", at.to_rfc3339()),
    );
    format!(
        "The bus lacks everything that was accepted, acknowledged or changed since {backup}.\n{}\n\
         storybus status shows what is left until you close the restore.",
        steps(backed_up_at, access, "")
    )
}

/// The numbered steps, with their commands. `carried` are the flags that reach the same workspace.
pub(crate) fn steps(backed_up_at: Option<Millis>, access: &ProducerAccess, carried: &str) -> String {
    let since = backed_up_at.map(|at| at.minus(RESEND_MARGIN));
    let resend = match since.filter(|since| since.plus(RESEND_REACH) > times::now()) {
        Some(since) => format!("storybus outbox resend --delivered-since {}", since.to_rfc3339()),
        None => {
            "storybus outbox resend --delivered-since '167h ago' (no resend reaches back more than 7 days)"
                .to_owned()
        }
    };
    let commands = [
        Some(access.keep_out.clone()),
        Some(format!(
            "{}\n   If a relay's resend is off, or its release is 0.6 or earlier, its producer stops it, runs this, and starts it again:\n   {resend}",
            access.let_in
        )),
        Some(format!("storybus stories erase STORY{carried}")),
        Some(format!("storybus stories reset STORY{carried}")),
        None,
        Some(format!("storybus restores close{carried}")),
    ];
    let mut lines = Vec::new();
    for ((number, step), command) in (1..).zip(STEPS_AFTER_RESTORE).zip(commands) {
        lines.push(format!("{number}. {step}"));
        lines.extend(command.map(|command| format!("   {command}")));
    }
    lines.join("\n")
}
