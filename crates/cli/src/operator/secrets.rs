//! `storybus secrets`: of a producer, a consumer or an operator.

use clap::Subcommand;
use serde_json::json;

use super::api::Api;
use super::connections::gone;
use super::flags::Noun;
use super::push;
use crate::exit::Failure;
use crate::output::Yes;
use crate::output::secret::{self, SecretFile};
use crate::output::{self, Cell, Table};
use storybus_client::text::percent_encoded;

#[derive(Debug, Subcommand)]
pub enum SecretsVerb {
    /// List the IDs of a connection's valid secrets
    #[command(after_help = "Example:\n  storybus secrets list c4fq0w9")]
    List {
        /// ID or name of a producer, consumer or operator
        connection: String,
        /// The secrets that sign a push consumer's webhooks, which can be shown again
        #[arg(long)]
        push: bool,
    },
    /// Create a second secret, and print it once
    #[command(
        after_help = "To rotate a secret without an outage, create a second one, configure the client with it, then delete the first.

Example:
  storybus secrets create c4fq0w9 --secret-file rundown.secret
  storybus secrets list c4fq0w9
  storybus secrets delete c4fq0w9 s8d1k2x"
    )]
    Create {
        /// ID or name of a producer, consumer or operator
        connection: String,
        /// The secrets that sign a push consumer's webhooks, which can be shown again
        #[arg(long)]
        push: bool,
        #[command(flatten)]
        secret: SecretFile,
    },
    /// Delete a secret; access tokens issued for it stay valid for up to an hour
    #[command(
        after_help = "To block a client immediately, disable it: storybus consumers update ID --disable.\n\nExample:\n  storybus secrets delete c4fq0w9 s8d1k2x --yes"
    )]
    Delete {
        /// ID or name of a producer, consumer or operator
        connection: String,
        /// The secrets that sign a push consumer's webhooks, which can be shown again
        #[arg(long)]
        push: bool,
        /// Secret ID
        secret_id: String,
        #[command(flatten)]
        yes: Yes,
    },
}

/// Runs it.
pub(super) fn run(noun: &Noun<SecretsVerb>) -> Result<(), Failure> {
    let (mut api, json) = (Api::new(&noun.common)?, noun.common.json);
    match &noun.verb {
        SecretsVerb::List {
            connection,
            push: true,
        } => push::list_secrets(&mut api, connection, json),
        SecretsVerb::Create {
            connection,
            push: true,
            secret,
        } => push::create_secret(&mut api, connection, secret.secret_file.as_deref(), json),
        SecretsVerb::Delete {
            connection,
            push: true,
            secret_id,
            yes,
        } => push::delete_secret(&mut api, connection, secret_id, yes.yes, json),
        SecretsVerb::List { connection, .. } => {
            let found = api.connection(connection)?;
            let all = api.get(&format!("{}/secrets", found.path))?;
            if json {
                return output::document(&all);
            }
            let mut table = Table::new(&["SECRET", "CREATED"]);
            for secret in all.value()?["secrets"].as_array().into_iter().flatten() {
                table.row(vec![
                    Cell::of(secret, "secret_id"),
                    Cell::of(secret, "created_at"),
                ]);
            }
            table.print(&format!(
                "{} has no valid secret: it cannot log in; storybus secrets create {}",
                found.label(),
                found.id
            ))
        }
        SecretsVerb::Create {
            connection, secret, ..
        } => {
            let file = secret.secret_file.as_deref();
            secret::check(file)?;
            let found = api.connection(connection)?;
            let look = format!(
                "storybus secrets list {0}. If there is a new one, its secret is lost: storybus secrets delete {0} SECRET_ID",
                found.id
            );
            let made = api.post(&format!("{}/secrets", found.path), &json!({}), &look)?;
            secret::handed_over(&made, file, json, |s| {
                vec![
                    ("client id", Cell::new(&found.id)),
                    ("name", Cell::new(&found.name)),
                    ("created", Cell::of(s, "created_at")),
                ]
            })
        }
        SecretsVerb::Delete {
            connection,
            secret_id,
            yes,
            ..
        } => {
            let found = api.connection(connection)?;
            let live = api.get(&format!("{}/secrets", found.path))?.value()?;
            let last = live["secrets"]
                .as_array()
                .is_some_and(|all| matches!(all.as_slice(), [only] if only["secret_id"] == **secret_id));
            let (which, end) = if last {
                ("last secret", ", which then cannot log in any more")
            } else {
                ("secret", "")
            };
            output::confirm(
                &format!("Delete the {which} {secret_id} of {}{end}", found.label()),
                yes.yes,
            )?;
            api.delete(&format!("{}/secrets/{}", found.path, percent_encoded(secret_id)))?;
            if last {
                output::note(&format!(
                    "it was the last: {0} cannot log in any more; storybus secrets create {0}{1}",
                    found.id, api.carried
                ));
            }
            gone(
                "secret",
                &format!("{} of {}", crate::output::json::plain(secret_id), found.label()),
                secret_id,
                json,
            )
        }
    }
}
