//! The address of an outbox, and what is wrong with one.

#[cfg(feature = "postgres")]
pub(super) mod postgres;
#[cfg(feature = "postgres")]
pub mod server;

use std::path::Path;

use storybus_protocol::given_path;

use super::error::OutboxError;
use super::place::Place;

/// A place, and what its owner should know of the address.
#[derive(Debug)]
pub(super) struct Address {
    pub(super) place: Place,
    pub(super) warnings: Vec<String>,
}

fn bad(reason: impl Into<String>) -> OutboxError {
    OutboxError::Address {
        reason: reason.into(),
    }
}

impl Address {
    /// `postgres://…`, `sqlite:PATH`, or a path. No error repeats the address: it may hold a password.
    pub(super) fn parse(address: &str) -> Result<Self, OutboxError> {
        let is_url = ["postgres:", "postgresql:", "sqlite:"]
            .iter()
            .any(|scheme| address.starts_with(scheme));
        if let Some(kind) =
            given_path::content_kind(address).filter(|_| !is_url && !Path::new(address).exists())
        {
            return Err(bad(format!(
                "it is {kind}, and PostgreSQL needs a URL, such as postgres://USER:PASSWORD@HOST:5432/DATABASE?sslmode=verify-full"
            )));
        }
        let scheme = match address.split_once(':') {
            // One letter is a drive, and a name with a slash before the colon is a path.
            Some((scheme, _)) if scheme.len() > 1 && !scheme.contains(['/', '\\', '.']) => scheme,
            _ => "",
        };
        match scheme {
            #[cfg(feature = "postgres")]
            "postgres" | "postgresql" => {
                let settings = postgres::parse(address)?;
                let warnings = settings.warnings.clone();
                let place = Place::Postgres {
                    name: postgres::name(&settings.options),
                    settings: super::rotation::RotatingSettings::new(address, settings).into(),
                };
                Ok(Self { place, warnings })
            }
            #[cfg(not(feature = "postgres"))]
            "postgres" | "postgresql" => Err(bad("this program was built without PostgreSQL")),
            #[cfg(feature = "sqlite")]
            "sqlite" | "" => sqlite(address),
            #[cfg(not(feature = "sqlite"))]
            "sqlite" | "" => Err(bad("this program was built without SQLite")),
            "mysql" | "mariadb" => Err(bad(
                "MySQL holds no outbox, but `storybus relay --from-table` moves rows from there into one",
            )),
            _ => Err(bad("it is neither on SQLite nor on PostgreSQL")),
        }
    }
}

#[cfg(feature = "sqlite")]
fn sqlite(address: &str) -> Result<Address, OutboxError> {
    use std::time::Duration;

    use sqlx::ConnectOptions as _;
    use sqlx::sqlite::{SqliteConnectOptions, SqliteSynchronous};

    /// How long a write waits for another transaction.
    const BUSY: Duration = Duration::from_secs(10);

    let url = address.strip_prefix("sqlite:");
    let path = url.map_or(address, |rest| rest.strip_prefix("//").unwrap_or(rest));
    if path.is_empty() || path.contains(":memory:") {
        return Err(bad("an outbox on SQLite needs a file"));
    }
    // Such a name can be a file's; a setting would be without effect.
    if url.is_some() && path.contains('?') && !Path::new(path).exists() {
        return Err(bad(
            "an outbox on SQLite takes no settings after a ?: leave them out",
        ));
    }
    if given_path::creates_name_with_line_end(Path::new(path)) {
        return Err(bad(
            "it has a line end (CR or LF), as a variable from a Windows file or a Kubernetes secret may. A new file of that name \
             would be a second outbox, which sends the same keys again: remove the line end",
        ));
    }
    // Earlier releases created such files, and they hold messages.
    let mut warnings = Vec::new();
    if let Some(kind) = given_path::content_kind(path) {
        warnings.push(format!(
            "the outbox is an SQLite file whose name is {kind}, so its messages are not in PostgreSQL"
        ));
    } else if path.ends_with(['\r', '\n']) {
        warnings.push(
            "the name of the outbox's file ends with a line end (CR or LF); without it, the address is another outbox".to_owned(),
        );
    }
    let options = SqliteConnectOptions::new()
        .filename(path)
        .create_if_missing(true)
        .synchronous(SqliteSynchronous::Full)
        // On macOS a plain fsync leaves the data in the drive's cache.
        .pragma("fullfsync", "ON")
        .busy_timeout(BUSY)
        .optimize_on_close(false, None)
        .disable_statement_logging();
    Ok(Address {
        place: Place::Sqlite(Box::new(options)),
        warnings,
    })
}
