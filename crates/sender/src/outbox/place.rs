//! Connections of our own to where an outbox lies.

use std::fmt;
use std::time::Duration;

use sqlx::Connection as _;
#[cfg(feature = "postgres")]
use sqlx::postgres::PgConnection;
#[cfg(feature = "sqlite")]
use sqlx::sqlite::{SqliteConnectOptions, SqliteConnection};
use tokio::time::timeout;

use super::conn::Conn;
use super::error::{OutboxError, Trouble};
#[cfg(feature = "postgres")]
use super::{rotation::RotatingSettings, tls_failure};

/// How long a connection may take to answer, before another is made.
const ANSWER: Duration = Duration::from_secs(5);
/// How long a connection may take to end.
const GOODBYE: Duration = Duration::from_secs(1);

/// Where an outbox lies.
#[derive(Clone)]
pub(crate) enum Place {
    #[cfg(feature = "sqlite")]
    Sqlite(Box<SqliteConnectOptions>),
    #[cfg(feature = "postgres")]
    Postgres {
        settings: std::sync::Arc<RotatingSettings>,
        /// The address for people, without the password.
        name: String,
    },
}

/// With the user and without the password: this is what a log gets.
impl fmt::Debug for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            #[cfg(feature = "sqlite")]
            Self::Sqlite(options) => write!(
                f,
                "sqlite:{}",
                storybus_protocol::given_path::shown(options.get_filename())
            ),
            #[cfg(feature = "postgres")]
            Self::Postgres { name, .. } => f.write_str(name),
        }
    }
}

impl Place {
    pub(crate) async fn connect(&self) -> Result<OwnedConnection, OutboxError> {
        Ok(match self {
            #[cfg(feature = "sqlite")]
            Self::Sqlite(options) => OwnedConnection::Sqlite(
                SqliteConnection::connect_with(options)
                    .await
                    .map_err(|error| OutboxError::Unreachable(Trouble::from(error)))?,
            ),
            #[cfg(feature = "postgres")]
            Self::Postgres { settings, .. } => {
                let settings = settings.current()?;
                let connect = settings.connect;
                let connected = timeout(connect, PgConnection::connect_with(&settings.options)).await;
                let unreachable = |error| {
                    let error = without_pem(error);
                    let explained = tls_failure::explain(&error, &settings.tls_files);
                    OutboxError::Unreachable(explained.map_or_else(|| Trouble::from(error), Trouble::of_tls))
                };
                let silent = |_| {
                    let text = format!("no connection within {} s", connect.as_secs());
                    OutboxError::Unreachable(Trouble::new(text))
                };
                OwnedConnection::Postgres(connected.map_err(silent)?.map_err(unreachable)?)
            }
        })
    }
}

/// sqlx quotes all of a damaged `sslrootcert` that it has got as text, and that may have a key, too.
#[cfg(feature = "postgres")]
fn without_pem(error: sqlx::Error) -> sqlx::Error {
    match &error {
        sqlx::Error::Tls(why) if why.to_string().contains("-----BEGIN") => {
            sqlx::Error::Tls("the PEM of sslrootcert is damaged or incomplete".into())
        }
        _ => error,
    }
}

/// A connection of our own. Whoever fails on it, or is dropped half-way, drops it: that rolls back.
#[derive(Debug)]
pub(crate) enum OwnedConnection {
    #[cfg(feature = "sqlite")]
    Sqlite(SqliteConnection),
    #[cfg(feature = "postgres")]
    Postgres(PgConnection),
}

impl OwnedConnection {
    pub(crate) fn conn(&mut self) -> Conn<'_> {
        match self {
            #[cfg(feature = "sqlite")]
            Self::Sqlite(conn) => Conn::from(conn).own(),
            #[cfg(feature = "postgres")]
            Self::Postgres(conn) => Conn::from(conn).own(),
        }
    }

    /// Whether it still is a connection: the database may have been restarted since it was used, and a firewall forgets connections on which nothing is
    /// said. One to a server that takes no writes is given up, too: the address may lead to a new primary by now.
    pub(crate) async fn is_alive(&mut self) -> bool {
        match self {
            #[cfg(feature = "sqlite")]
            Self::Sqlite(_) => true,
            #[cfg(feature = "postgres")]
            Self::Postgres(conn) => {
                let writable =
                    sqlx::raw_sql("SELECT 1 WHERE current_setting('transaction_read_only') = 'off'");
                matches!(timeout(ANSWER, writable.fetch_all(conn)).await, Ok(Ok(rows)) if !rows.is_empty())
            }
        }
    }

    /// Ends it in good order.
    pub(crate) async fn close(self) {
        // Nothing depends on how a connection ends.
        let _ = match self {
            #[cfg(feature = "sqlite")]
            Self::Sqlite(conn) => conn.close().await,
            #[cfg(feature = "postgres")]
            Self::Postgres(conn) => timeout(GOODBYE, conn.close()).await.unwrap_or(Ok(())),
        };
    }
}
