//! Which outbox, which bus, and how often an attempt is repeated: the same flags in every verb of the sender.

use std::fs::OpenOptions;
use std::io::ErrorKind;
use std::os::unix::fs::OpenOptionsExt;
use std::sync::Arc;
use std::time::Duration;

use anyhow::anyhow;
use clap::Args;
use clap::builder::StringValueParser;
use clap::parser::ValueSource;
use storybus_client::Producer;
use storybus_outbox_admin::{AdminError, ReleaseRefusal};
pub(super) use storybus_relay::relay::BUS;
use storybus_sender::message::Target;
use storybus_sender::outbox::{EnqueueError, Migrated, OperatorError, Outbox, OutboxError};
use storybus_sender::ports::SystemClock;
use storybus_sender::relay::Limits;
use storybus_sender::transport::BusTransport;

use crate::exit::{self, Failure};
use crate::output;
use crate::output::json::plain;
use crate::output::quoted;
use crate::settings::{BusArgs, Given, Sourced, Who, variable};

/// The variable of the outbox's address.
pub(super) const OUTBOX: &str = "STORYBUS_OUTBOX";
/// How long connecting to the bus may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The outbox when nobody names one.
const FILE: &str = "storybus-outbox.db";

/// Which outbox.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Outbox")]
pub(crate) struct OutboxArgs {
    /// Use this outbox: an SQLite file (PATH or sqlite:PATH), or postgres://USER@HOST/DATABASE, with verified TLS to another machine. Put a password into
    /// PGPASSWORD, ~/.pgpass or STORYBUS_OUTBOX: other users of the machine can see the command line
    #[arg(
        long,
        global = true,
        value_name = "ADDRESS",
        env = OUTBOX,
        hide_env_values = true,
        default_value = FILE,
        value_parser = Sourced(StringValueParser::new())
    )]
    pub(super) outbox: Given<String>,
}

/// What a verb does with an outbox that is not there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Missing {
    /// Makes a file of SQLite with the table in it. On PostgreSQL somebody else does: a sender's role need not be allowed to.
    Made,
    /// Says so.
    Told,
}

impl OutboxArgs {
    /// The flag for a command that is to go on from this one, unless that command finds the outbox by itself.
    pub(super) fn carried(&self) -> String {
        let address = &self.outbox.value;
        let found = !self.outbox.is_flag() || (address == FILE && variable(OUTBOX).is_none());
        if found || holds_password(address) {
            return String::new();
        }
        format!(" --outbox {}", quoted(address))
    }

    /// Only the outbox knows what a partner has got, and the default is another file in each directory.
    pub(super) fn refuse_new_default(&self, outbox: &Outbox) -> Result<(), Failure> {
        match outbox.file() {
            Some(file) if self.outbox.source == ValueSource::DefaultValue && !file.exists() => {
                Err(Failure::unusable(format_args!(
                    "name the outbox with --outbox or {OUTBOX}, such as /srv/storybus/outbox.db, and use the same one \
                     each time: only the outbox remembers what a partner has got. If you have sent without naming one, it is \
                     {FILE} in the directory where you did"
                )))
            }
            _ => Ok(()),
        }
    }

    /// The outbox, which has to be there.
    pub(super) async fn open(&self) -> Result<Outbox, Failure> {
        let outbox = self.place(output::note)?;
        self.prepare(&outbox, Missing::Told).await?;
        Ok(outbox)
    }

    /// Looks whether the outbox is there, and on SQLite brings its table up to date where it may be made. Whether it was made now.
    pub(super) async fn prepare(&self, outbox: &Outbox, missing: Missing) -> Result<bool, Failure> {
        let Some(file) = outbox.file() else {
            return Ok(false);
        };
        match missing {
            Missing::Told if !file.exists() => Err(Failure::unusable(format_args!(
                "there is no outbox at {}: give the right one with --outbox or {OUTBOX}; `storybus outbox migrate` makes a new one",
                file.display()
            ))),
            Missing::Told => Ok(false),
            Missing::Made => Ok(self.migrate(outbox).await? == Migrated::Made),
        }
    }

    /// Where the outbox is, whether or not there is one. `tell` hears what is wrong with the address without keeping it from working.
    pub(super) fn place(&self, tell: impl Fn(&str)) -> Result<Outbox, Failure> {
        if self.outbox.is_flag() && holds_password(&self.outbox.value) {
            tell(
                "other users of this machine can see the password on the command line: put it into PGPASSWORD, ~/.pgpass or STORYBUS_OUTBOX",
            );
        }
        let outbox = Outbox::open(&self.outbox.value).map_err(|error| Failure::new(exit::UNUSABLE, error))?;
        outbox.warnings().iter().for_each(|warning| tell(&plain(warning)));
        Ok(outbox)
    }

    /// Makes the table, or brings it up to date; on SQLite the file too.
    pub(super) async fn migrate(&self, outbox: &Outbox) -> Result<Migrated, Failure> {
        if let Some(file) = outbox.file() {
            // What is to be published is nobody else's yet. SQLite gives the files beside it the same mode.
            let new = OpenOptions::new()
                .write(true)
                .create_new(true)
                .mode(0o600)
                .open(file);
            if let Err(error) = new
                && error.kind() != ErrorKind::AlreadyExists
            {
                return Err(Failure::unusable(format_args!(
                    "the outbox {} cannot be made: {error}; choose another place with --outbox",
                    file.display()
                )));
            }
        }
        outbox.migrate().await.map_err(|error| failed(outbox, &error))
    }
}

/// Whether an address has a password in it.
pub(super) fn holds_password(address: &str) -> bool {
    let Some((_, rest)) = address.split_once("://") else {
        return address.to_ascii_lowercase().contains("password=");
    };
    let authority = rest.split(['/', '?']).next().unwrap_or_default();
    let user = authority.rsplit_once('@').map(|(user, _)| user);
    user.is_some_and(|user| {
        user.split_once(':')
            .is_some_and(|(_, password)| !password.is_empty())
    }) || rest.contains("password=")
}

/// What is wrong with an outbox, and what to do.
pub(super) fn failed(outbox: &Outbox, error: &OutboxError) -> Failure {
    let at = outbox.address();
    let (code, advice) = match error {
        OutboxError::Absent => (
            exit::UNUSABLE,
            ". `storybus outbox migrate` makes it; where no program may do so, `storybus outbox schema` prints the SQL",
        ),
        OutboxError::Unreachable(trouble) if outbox.file().is_some() && !trouble.is_conflict() => (
            exit::UNUSABLE,
            ". Look whether that is a file of SQLite that this user may read and write, in a directory where files may be made, and whether its disk has room",
        ),
        OutboxError::Unreachable(trouble) if trouble.is_tls() => (exit::FAILED, ""),
        OutboxError::Unreachable(_) => (
            exit::FAILED,
            ". Look whether it runs there, and whether user and password are right; what was enqueued is kept",
        ),
        OutboxError::Forbidden(_) if outbox.file().is_some() => (
            exit::UNUSABLE,
            ". This user has to be allowed to write the file, and to make files beside it",
        ),
        OutboxError::Forbidden(_) => (
            exit::UNUSABLE,
            ". To make the table a role needs CREATE on the schema: run `storybus outbox migrate` as its owner, or give them the SQL of `storybus outbox schema --postgres`. \
             A relay's role needs: GRANT SELECT, UPDATE, DELETE ON sender_log, and the rights on its other tables in docs/sender.md; one that enqueues: GRANT SELECT, INSERT ON sender_log and USAGE ON SEQUENCE sender_log_id",
        ),
        OutboxError::Database(_) => (
            exit::FAILED,
            ". Look after the database, then do the same again: nothing is sent twice for it",
        ),
        OutboxError::Stuck { .. } => (exit::FAILED, ""),
        OutboxError::Address { .. }
        | OutboxError::Incomplete { .. }
        | OutboxError::Newer { .. }
        | OutboxError::Encoding { .. } => (exit::UNUSABLE, ""),
    };
    Failure::new(code, anyhow!("{at}: {error}{advice}"))
}

/// Why a message cannot be enqueued.
pub(super) fn not_enqueued(outbox: &Outbox, name: &str, error: &EnqueueError) -> Failure {
    match error {
        EnqueueError::Outbox(error) => failed(outbox, error),
        EnqueueError::Invalid(_) | EnqueueError::KeyReused { .. } => {
            Failure::unusable(format_args!("{name}: {error}"))
        }
        EnqueueError::Conflict(_) => Failure::new(
            exit::FAILED,
            anyhow!("{name}: {error}. Do the same again: what is there already is not enqueued twice"),
        ),
    }
}

/// Why an operator's wish was not carried out.
pub(super) fn not_done(outbox: &Outbox, error: &OperatorError) -> Failure {
    match error {
        OperatorError::Outbox(error) => failed(outbox, error),
        OperatorError::NotFound { .. } => Failure::new(
            exit::REFUSED,
            anyhow!("{error}; storybus outbox list shows which there are"),
        ),
        OperatorError::MayRepeat { .. }
        | OperatorError::MayBeProcessed { .. }
        | OperatorError::Final { .. }
        | OperatorError::UnderWay { .. } => Failure::new(exit::REFUSED, anyhow!("{error}")),
    }
}

/// Why an action of [`OutboxAdmin`](storybus_outbox_admin::OutboxAdmin) was not carried out.
pub(super) fn action_failed(outbox: &Outbox, error: &AdminError) -> Failure {
    let refused = |advice: &str| Failure::new(exit::REFUSED, anyhow!("{error}{advice}"));
    match error {
        AdminError::Refused(error) => not_done(outbox, error),
        AdminError::NotReleased(ReleaseRefusal::Unclear(_)) => {
            refused("\nName what the partner has not booked with --document NUMBER, or give --all.")
        }
        AdminError::NotReleased(ReleaseRefusal::NothingMore(_)) => {
            refused(": name another document with --document")
        }
        AdminError::NotReleased(_) => refused(""),
        AdminError::Outbox(error) => failed(outbox, error),
        AdminError::Edi(error) => Failure::new(
            if error.is_of_database() {
                exit::FAILED
            } else {
                exit::UNUSABLE
            },
            anyhow!("{}: {error}", outbox.address()),
        ),
    }
}

/// How often an attempt is repeated, and how long it may take.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Attempts")]
pub(crate) struct CallArgs {
    /// Limit the attempts of a round
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1000))]
    max_attempts: u32,
    /// Pause for up to this long after the first attempt, and twice as long after each further one
    #[arg(long, value_name = "MS", default_value_t = 500, value_parser = clap::value_parser!(u64).range(0..=86_400_000))]
    base_delay_ms: u64,
    /// Limit the pause between two attempts. A REST partner may ask for more by Retry-After
    #[arg(long, value_name = "MS", default_value_t = 30_000, value_parser = clap::value_parser!(u64).range(0..=86_400_000))]
    max_delay_ms: u64,
    /// Limit the time of one attempt, unless the partner has its own timeout [default: 10000 for the bus, 30000 for a REST partner]
    #[arg(long, value_name = "MS", value_parser = clap::value_parser!(u64).range(1..=3_600_000))]
    timeout_ms: Option<u64>,
}

/// The time limit of an attempt at a REST partner. One that is cut short may leave its message in doubt.
pub(crate) const REST_TIMEOUT: Duration = Duration::from_secs(30);

/// What the file of partners is read for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Each entry must say whether its partner recognises a retry. `rest_timeout` is for one without a `timeout`.
    Send { rest_timeout: Duration },
    /// For the messages and receipts of partners. Nothing is retried.
    Receive,
}

impl CallArgs {
    pub(super) fn limits(&self) -> Limits {
        Limits {
            max_attempts: self.max_attempts,
            base_delay: Duration::from_millis(self.base_delay_ms),
            max_delay: Duration::from_millis(self.max_delay_ms),
            timeout: self
                .timeout_ms
                .map_or(Limits::default().timeout, Duration::from_millis),
        }
    }

    pub(super) fn purpose(&self) -> Purpose {
        Purpose::Send {
            rest_timeout: self.timeout_ms.map_or(REST_TIMEOUT, Duration::from_millis),
        }
    }
}

/// A name as a target.
pub(super) fn target(name: &str) -> Result<Target, Failure> {
    Target::new(name).map_err(|error| Failure::new(exit::UNUSABLE, error))
}

/// The transport to the bus.
pub(super) fn bus(args: &BusArgs) -> Result<BusTransport, Failure> {
    let (mut config, authorities) = args.config(Who::Producer)?;
    // The outbox keeps the message, so a slow attempt is better made again.
    config.connect_timeout = CONNECT_TIMEOUT;
    let url = config.url.clone();
    let producer = Producer::with_authorities(config, &authorities)
        .map_err(|error| Failure::new(exit::UNUSABLE, error))?;
    Ok(BusTransport::from(producer).with_probe(url, authorities, Arc::new(SystemClock)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_in_an_address_is_noticed() {
        for with in [
            "postgres://u:hunter2@h/db",
            "postgresql://u:hunter2@h:5432/db?sslmode=require",
            "postgres://h/db?user=u&password=hunter2",
            "host=h password=hunter2",
        ] {
            assert!(holds_password(with), "{with}");
        }
        for without in [
            "postgres://u@h/db",
            "postgres://u:@h/db",
            "postgres://h:5432/db",
            "outbox.db",
            "sqlite:a:b@c",
            "postgres:///db?host=/run/postgresql",
        ] {
            assert!(!holds_password(without), "{without}");
        }
    }
}
