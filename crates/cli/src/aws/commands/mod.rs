//! The commands.
//!
//! - `stack`: finds a deployed bus by the outputs of its stack. `requests`: requests to AWS services
//!   that need no SDK. `first_operator`: creates its first operator. `smoke_test`: sends a message
//!   through it. `keys`: rotates the keys that sign tokens. `identity`: logs an operator in.
//! - `preflight`: what an account would refuse, and `parameters` what the template would.
//!   `restore`: restores tables, while `traffic` is stopped and the API's `stages` are closed. `held`:
//!   the clients that wait afterwards.

mod credentials;
mod first_operator;
mod held;
pub(super) mod identity;
mod key_policy;
mod keys;
mod parameters;
mod preflight;
mod requests;
mod restore;
mod smoke_test;
mod stack;
mod stages;
mod traffic;

use anyhow::{Context, anyhow};
use tokio::signal::unix::{SignalKind, signal};

use super::{DeployCheckArgs, DeployPreflightArgs, OrphansArgs, RestoreStackArgs, RotateSigningKeyArgs};
use crate::exit::{self, Failure};
use crate::output;

/// Runs `storybus deploy-check`.
///
/// # Errors
///
/// No such stack, or the bus does not do what it should.
pub fn deploy_check(args: &DeployCheckArgs) -> Result<u8, Failure> {
    let (stack, operator) = runtime()?.block_on(async {
        let stack = stack::find(&args.stack).await?;
        // Without the permission to look, the test itself shows it.
        if traffic::is_stopped(&stack).await.unwrap_or(false) {
            return Err(anyhow!(traffic::STOPPED).into());
        }
        let operator = first_operator::of(&stack, args).await?;
        // After the operator, whom a restore may have lost, and who must repeat the changes of clients.
        if held::is_held(&stack).await.unwrap_or(false) {
            return Err(anyhow!("cannot send a message, because {}", held::ADVICE).into());
        }
        preflight::check_deployed(&stack).await?;
        if traffic::is_closed(&stack) {
            return Err(
                anyhow!("the API refuses every request: set ThrottleRate and ThrottleBurst above 0").into(),
            );
        }
        // The test's own workspace would work while the older ones still lack their topics.
        if stack.parameter("ExistingTables") == Some("true") {
            let swept = traffic::sweep(&stack).await;
            swept.map_err(|failure| with_logs_hint(failure, &stack))?;
        }
        Ok::<_, Failure>((stack, operator))
    })?;
    let tested = smoke_test::run(args.url.as_ref().unwrap_or(&stack.base_url), operator);
    tested.map_err(|failure| with_logs_hint(failure, &stack))?;
    Ok(exit::DONE)
}

/// A function tells its client only that it has failed. What AWS refused is in its log.
fn with_logs_hint(failure: Failure, stack: &stack::Stack) -> Failure {
    if failure.code != exit::FAILED {
        return failure;
    }
    let config = stack.aws.config();
    anyhow!(
        "{failure}\n  to see the functions' errors, run this in your clone or bundle: deploy/logs {} --region {}",
        config.prefix,
        config.region
    )
    .into()
}

/// Runs `storybus rotate-signing-key`.
///
/// # Errors
///
/// No such stack, or no key could be made.
pub fn rotate_signing_key(args: &RotateSigningKeyArgs) -> Result<u8, Failure> {
    runtime()?.block_on(async {
        let stack = stack::find(&args.stack).await?;
        stack.refuse_if_newer()?;
        keys::rotate(&stack, args.drop_old).await
    })?;
    Ok(exit::DONE)
}

/// Runs `storybus deploy-preflight`.
///
/// # Errors
///
/// The deployment would fail, or the account cannot be asked.
pub fn deploy_preflight(args: &DeployPreflightArgs) -> Result<u8, Failure> {
    runtime()?.block_on(preflight::run(args))?;
    Ok(exit::DONE)
}

/// Runs `storybus restore-stack`.
///
/// # Errors
///
/// No such stack or time, or a step failed.
pub fn restore_stack(args: &RestoreStackArgs) -> Result<u8, Failure> {
    runtime()?.block_on(restore::run(args))?;
    Ok(exit::DONE)
}

/// Runs `storybus orphans`.
///
/// # Errors
///
/// No such stack, or a call to AWS failed.
pub fn orphans(args: &OrphansArgs) -> Result<u8, Failure> {
    runtime()?.block_on(async {
        let stack = stack::find(&args.stack).await?;
        let orphans = restore::list_orphans(&stack).await?;
        if !args.remove || orphans.count() == 0 {
            return Ok(());
        }
        stack.refuse_if_newer()?;
        output::confirm("remove them, with the messages in the queues", args.yes)?;
        let removed = stack.aws.remove_orphans(&orphans).await;
        removed.context("cannot remove all orphans; run the command again")?;
        say("removed")
    })?;
    Ok(exit::DONE)
}

fn runtime() -> Result<tokio::runtime::Runtime, Failure> {
    Ok(tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("no runtime")?)
}

/// Ends with SIGINT or SIGTERM, which no longer end the process.
fn signalled() -> Result<impl Future<Output = ()>, Failure> {
    let listen = |kind| signal(kind).context("cannot listen for signals");
    let (mut terminate, mut interrupt) = (listen(SignalKind::terminate())?, listen(SignalKind::interrupt())?);
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}

/// A line for people, on the standard output.
fn say(line: &str) -> Result<(), Failure> {
    use std::io::Write as _;
    writeln!(output::stdout(), "{line}").context("cannot write to the standard output")?;
    Ok(())
}
