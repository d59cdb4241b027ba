//! The flags of `storybus relay` for a table in MySQL or MariaDB.

use std::path::PathBuf;

use anyhow::anyhow;
use clap::Args;
use clap::builder::StringValueParser;
use storybus_relay::relay::table::{TableAddress, TableError, TableOptions};

use super::settings::holds_password;
use crate::exit::{self, Failure};
use crate::settings::{Given, Sourced};

/// Which table.
#[derive(Debug, Args)]
pub(super) struct TableArgs {
    /// Send the rows of the table storybus_outgoing at mysql://USER@HOST/DATABASE, with verified TLS to another machine
    #[arg(
        long,
        value_name = "ADDRESS",
        env = "STORYBUS_FROM_TABLE",
        hide_env_values = true,
        value_parser = Sourced(StringValueParser::new())
    )]
    from_table: Option<Given<String>>,
    /// Read the password of --from-table from this file, for each connection [default: the address, or MYSQL_PWD]
    #[arg(long, value_name = "FILE", requires = "from_table")]
    table_password_file: Option<PathBuf>,
}

impl TableArgs {
    pub(super) fn options(&self, until_empty: bool) -> Result<Option<TableOptions>, Failure> {
        let Some(given) = &self.from_table else {
            return Ok(None);
        };
        if given.is_flag() && holds_password(&given.value) {
            tracing::warn!(
                "other users of this machine can see the password on the command line: use --table-password-file, \
                 MYSQL_PWD or STORYBUS_FROM_TABLE"
            );
        }
        let address = TableAddress::parse(&given.value, self.table_password_file.as_deref())
            .map_err(|why| Failure::unusable(format_args!("--from-table: {why}")))?;
        if let Some(warning) = address.warning() {
            tracing::warn!("{warning}");
        }
        Ok(Some(TableOptions { address, until_empty }))
    }
}

/// Why a relay has ended over its table.
pub(super) fn failed(address: &str, error: &TableError) -> Failure {
    let code = match error {
        TableError::Setup(_) | TableError::Unsafe(_) => exit::UNUSABLE,
        TableError::Unavailable(_) | TableError::Refused(_) | TableError::Unanswered(_) => exit::FAILED,
    };
    Failure::new(code, anyhow!("{address}: {error}"))
}
