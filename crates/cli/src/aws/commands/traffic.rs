//! Stops and starts everything that writes to the tables of a stack: the API, the functions that read
//! queues, and the sweep. The stack's parameters and the stages' variables say how to start again.

use std::time::Duration;

use anyhow::Context;
use http::Method;
use serde_json::{Value, json};

use super::requests::{LAMBDA, SCHEDULER};
use super::say;
use super::stack::Stack;
use super::stages::{self, ApiStages, Limits, StageChanges};
use crate::exit::Failure;
use crate::output;

const MAPPINGS: &str = "/2015-03-31/event-source-mappings";
/// A concurrency of 0 would not do: Lambda would go on receiving, and SQS would set the messages aside.
const QUEUE_READERS: [&str; 5] = ["archive", "dead-letters", "replay", "redrive", "push"];
/// The timeout of the function `setup`, and some more.
const SWEEP: Duration = Duration::from_secs(310);
const POLL: Duration = Duration::from_secs(2);
/// How often a mapping that is being changed is looked at again.
const POLLS: u32 = 150;

pub(super) const STOPPED: &str = "a restore has stopped the traffic. Finish it with the same `storybus restore-stack`, or give it up with --abort.";

/// Whether a restore has begun to stop the traffic, and has not started all of it again. The sweep's schedule says so,
/// because it stops first and starts last.
pub(super) async fn is_stopped(stack: &Stack) -> anyhow::Result<bool> {
    Ok(read_schedule(stack).await?["State"] == "DISABLED")
}

/// Whether the stack's own parameters refuse every request.
pub(super) fn is_closed(stack: &Stack) -> bool {
    let is_zero = |name| {
        stack
            .parameter(name)
            .is_some_and(|value| value.parse() == Ok(0.0))
    };
    is_zero("ThrottleRate") && is_zero("ThrottleBurst")
}

/// Lets the operator know before the restore begins.
pub(super) async fn warn_of_unlisted_stages(stack: &Stack) -> anyhow::Result<()> {
    if !stages::may_list(&ApiStages::of(stack)?).await? {
        output::note(
            "warning: you may not list the API's stages (apigateway:GET), so the restore closes only the usual address. \
             If the API has another stage, close it first, or the restore loses what it accepts meanwhile",
        );
    }
    Ok(())
}

/// Afterwards each stage of the API answers `429`, which clients retry, and messages wait in their queues.
pub(super) async fn stop(stack: &Stack) -> anyhow::Result<()> {
    let api = ApiStages::of(stack)?;
    if !is_stopped(stack).await? {
        // Limits that an earlier restore has left in a stage's variables must not pass for this one's.
        stages::give_back_saved_limits(&api).await?;
    }
    schedule(stack, "DISABLED").await?;
    let closed = stages::close(&api, limits_of(stack)?).await?;
    for name in &closed.changed {
        drop(say(&format!("closed the stage {name}")));
    }
    for name in &closed.forbidden {
        output::note(&format!(
            "warning: you may not change the stage {name} (apigateway:PATCH), so it stays open. \
             The restore loses what it accepts meanwhile, so let its producers resend that"
        ));
    }
    mappings(stack, false).await
}

/// Opens the stages that a restore has left closed, for example for a missing permission. Returns whether there was one.
pub(super) async fn open_forgotten_stages(stack: &Stack) -> anyhow::Result<bool> {
    let opened = stages::give_back_saved_limits(&ApiStages::of(stack)?).await?;
    report_opened(stack, &opened);
    Ok(!opened.changed.is_empty())
}

fn report_opened(stack: &Stack, opened: &StageChanges) {
    for name in &opened.changed {
        drop(say(&format!("the stage {name} has its own limits again")));
    }
    let warn = |problem: &str| {
        output::note(&format!(
            "warning: {problem}\n  to do: with that permission, run: storybus restore-stack {} --abort",
            stack.arguments
        ));
    };
    for name in &opened.forbidden {
        warn(&format!(
            "you may not change the stage {name} (apigateway:PATCH), so it stays closed"
        ));
    }
    if opened.is_unlisted {
        warn(
            "you may not list the API's stages (apigateway:GET). If a run with another role has closed one, it stays closed",
        );
    }
}

/// Runs the sweep, which creates the topics and queues that the registry names.
pub(super) async fn sweep(stack: &Stack) -> Result<(), Failure> {
    let swept = stack.account.caller();
    let swept = swept
        .invoke(&stack.function("setup"), json!({"sweep": true}), SWEEP)
        .await;
    let fault = swept.map_or_else(
        |error| Some(format!("{error:#}")),
        |answer| answer["errorMessage"].as_str().map(str::to_owned),
    );
    if let Some(fault) = fault {
        say(&format!(
            "warning: the sweep failed, and runs again within five minutes: {fault}"
        ))?;
    }
    Ok(())
}

pub(super) async fn start(stack: &Stack) -> Result<(), Failure> {
    // First, so that no message is published while a consumer of the registry lacks its queue.
    sweep(stack).await?;
    mappings(stack, true).await?;
    let opened = stages::open(&ApiStages::of(stack)?, limits_of(stack)?).await?;
    report_opened(stack, &opened);
    schedule(stack, "ENABLED").await?;
    say("the traffic runs again")
}

fn limits_of(stack: &Stack) -> anyhow::Result<Limits> {
    let number = |name| {
        stack
            .parameter(name)
            .with_context(|| format!("the stack has no parameter {name}"))
    };
    Ok(Limits {
        rate: number("ThrottleRate")?
            .parse()
            .context("ThrottleRate is no number")?,
        burst: number("ThrottleBurst")?
            .parse()
            .context("ThrottleBurst is no whole number")?,
    })
}

fn schedule_path(stack: &Stack) -> String {
    format!("/schedules/{}", stack.function("sweep"))
}

async fn read_schedule(stack: &Stack) -> anyhow::Result<Value> {
    let (caller, path) = (stack.account.caller(), schedule_path(stack));
    let schedule = caller.rest(SCHEDULER, Method::GET, &path, Value::Null).await;
    schedule.context("cannot read the sweep's schedule")
}

async fn schedule(stack: &Stack, state: &str) -> anyhow::Result<()> {
    let (caller, path) = (stack.account.caller(), schedule_path(stack));
    let schedule = read_schedule(stack).await?;
    // An update replaces the whole schedule. These are the members that the template sets.
    // The token is optional only because the SDKs fill it in.
    let token = format!("storybus-{state}-{}", caller.clock.now().0);
    let mut changed = json!({"State": state, "ClientToken": token});
    for name in ["ScheduleExpression", "FlexibleTimeWindow", "Target"] {
        changed[name] = schedule[name].clone();
    }
    let changed = caller.rest(SCHEDULER, Method::PUT, &path, changed).await;
    changed.map(drop).context("cannot change the sweep's schedule")
}

/// Enables or disables the event source mappings, and waits until Lambda has done so.
async fn mappings(stack: &Stack, is_enabled: bool) -> anyhow::Result<()> {
    let caller = stack.account.caller();
    let (wanted, other) = if is_enabled {
        ("Enabled", "Disabled")
    } else {
        ("Disabled", "Enabled")
    };
    for _ in 0..POLLS {
        let mut is_done = true;
        for function in QUEUE_READERS.map(|name| stack.function(name)) {
            for mapping in mappings_of(stack, &function).await? {
                let mut state = mapping["State"].clone();
                if state == other {
                    let path = format!("{MAPPINGS}/{}", mapping["UUID"].as_str().unwrap_or_default());
                    let changed = caller
                        .rest(LAMBDA, Method::PUT, &path, json!({"Enabled": is_enabled}))
                        .await;
                    state =
                        changed.with_context(|| {
                            format!("cannot change an event source mapping of {function}")
                        })?["State"]
                            .take();
                }
                is_done &= state == wanted || state == "Deleting";
            }
        }
        if is_done {
            return Ok(());
        }
        caller.clock.sleep(POLL).await;
    }
    anyhow::bail!("Lambda's event source mappings are not {wanted} after five minutes")
}

async fn mappings_of(stack: &Stack, function: &str) -> anyhow::Result<Vec<Value>> {
    let (mut all, mut marker) = (Vec::new(), None::<String>);
    loop {
        let query = form_urlencoded::Serializer::new(String::new())
            .append_pair("FunctionName", function)
            .extend_pairs(marker.map(|marker| ("Marker", marker)))
            .finish();
        let path = format!("{MAPPINGS}?{query}");
        let page = stack
            .account
            .caller()
            .rest(LAMBDA, Method::GET, &path, Value::Null)
            .await;
        let page = page.with_context(|| format!("cannot list the event source mappings of {function}"))?;
        all.extend(
            page["EventSourceMappings"]
                .as_array()
                .into_iter()
                .flatten()
                .cloned(),
        );
        marker = page["NextMarker"]
            .as_str()
            .filter(|next| !next.is_empty())
            .map(str::to_owned);
        if marker.is_none() {
            return Ok(all);
        }
    }
}
