//! Why rows cannot be taken from the table, and what to do.

use sqlx::mysql::MySqlDatabaseError;
use storybus_sender::outbox::OutboxError;

/// A fault of the table, of its server, or of the outbox.
#[derive(Debug, thiserror::Error)]
pub enum TableError {
    /// A setup that only a person can correct. It ends a relay that has not used the table yet.
    #[error("{0}")]
    Setup(String),
    /// Going on could send a message twice, or one that was rolled back. It ends the relay.
    #[error("{0}")]
    Unsafe(String),
    /// It may pass.
    #[error("{0}")]
    Unavailable(String),
    /// The server has refused a statement for another reason, such as its size. The connection works.
    #[error("{0}")]
    Refused(String),
    /// No answer has come, perhaps because the statement took too long.
    #[error("{0}")]
    Unanswered(String),
}

impl TableError {
    pub(super) fn read_only() -> Self {
        Self::Unavailable(
            "the server is read-only: it is a replica, or a failover is under way. Point the address at the primary"
                .to_owned(),
        )
    }
}

const CREATE_TABLES: &str = "create the tables with the SQL of `storybus outbox schema --mysql`";
const NEEDS_TLS: &str = "an account with caching_sha2_password, which is MySQL's default, needs TLS. Turn that on in the server, and leave ssl-mode=disabled out";
const UNVERIFIED: &str = "If you trust the network, ssl-mode=required encrypts without verifying the server";

/// sqlx passes the errors of TLS on inside others, so they are recognised by their text.
fn advice_for_connection(text: &str) -> String {
    let has = |part| text.contains(part);
    if has("UnknownIssuer") || has("BadSignature") {
        format!(
            "add ssl-ca=FILE to the address, with the certificate of the server's authority. {UNVERIFIED}"
        )
    } else if has("not valid for name") {
        "use a name from the certificate's subjectAltName in the address. The certificate that a server has made \
         for itself has none, and needs ssl-mode=verify_ca"
            .to_owned()
    } else if has("invalid peer certificate") {
        format!("give the server a valid certificate of X.509 version 3, with a subjectAltName. {UNVERIFIED}")
    } else if has("does not support TLS") {
        "a server on another machine needs TLS: give it a certificate, or add ssl-mode=disabled to the address if \
         you trust the network"
            .to_owned()
    } else {
        "check that the server runs at that address".to_owned()
    }
}

impl From<sqlx::Error> for TableError {
    fn from(error: sqlx::Error) -> Self {
        let said = error.as_database_error();
        let Some(said) = said.and_then(|it| it.try_downcast_ref::<MySqlDatabaseError>()) else {
            let text = error.to_string();
            if text.contains("RSA auth") {
                return Self::Setup(format!("the password cannot be sent: {NEEDS_TLS}"));
            }
            // sqlx quotes a damaged PEM file, which may have a private key.
            let text = text.split("-----BEGIN").next().unwrap_or_default();
            return Self::Unanswered(format!("{text}; {}", advice_for_connection(text)));
        };
        let with = |advice: &str| format!("{}; {advice}", said.message());
        match said.number() {
            // A table, a column or an index is missing.
            1146 | 1054 | 1176 => Self::Setup(with(CREATE_TABLES)),
            1049 => Self::Setup(with("correct the database in the address")),
            1044 | 1142 | 1143 => Self::Setup(with(
                "check the database's name, and GRANT SELECT, INSERT, UPDATE, DELETE on storybus_outgoing and \
                 storybus_outgoing_owner",
            )),
            1064 => Self::Setup(
                "the server does not know SKIP LOCKED: use MySQL 8.0.16, MariaDB 10.6 or later".to_owned(),
            ),
            1665 => Self::Setup("the server has binlog_format=STATEMENT: set it to ROW or MIXED".to_owned()),
            1045 | 1698 => Self::Setup(with(&format!(
                "check the user, the password (--table-password-file), and that the account has the host in this \
                 message. Also, {NEEDS_TLS}"
            ))),
            1205 => Self::Unavailable(with(
                "another session has locked a row, or the whole table, as mysqldump does without --single-transaction",
            )),
            1290 | 1792 | 1836 => Self::read_only(),
            // The limits of the binary log, and of Group Replication.
            1197 | 3100 => Self::Refused(with(
                "the relay tries fewer rows. If this lasts, allow transactions of three times the largest payload",
            )),
            _ => Self::Refused(said.message().to_owned()),
        }
    }
}

impl From<OutboxError> for TableError {
    fn from(error: OutboxError) -> Self {
        match error {
            OutboxError::Absent => Self::Setup(
                "the outbox lacks a table: run `storybus outbox migrate`, on PostgreSQL as its owner"
                    .to_owned(),
            ),
            OutboxError::Forbidden(_) => Self::Setup(format!(
                "{error}; on PostgreSQL, GRANT INSERT ON sender_log, GRANT USAGE ON SEQUENCE sender_log_id, and \
                 GRANT SELECT, INSERT, UPDATE ON sender_identity"
            )),
            error => Self::Unavailable(error.to_string()),
        }
    }
}
