//! `storybus secrets`: of a producer, a consumer or an operator.

use std::path::Path;

use clap::Subcommand;

use super::api::Api;
use super::flags::{Noun, Paging};
use super::push;
use super::resources::deleted;
use crate::exit::Failure;
use crate::output::json::plain;
use crate::output::secret::{self, NewSecret, SecretFile};
use crate::output::{self, Cell, Table, Yes};

#[derive(Debug, Subcommand)]
pub enum SecretsVerb {
    /// List the IDs of a client's valid secrets
    #[command(after_help = "Example:\n  storybus secrets list c4fq0w9")]
    List {
        /// ID or name of a producer, consumer or operator
        #[arg(value_name = "CLIENT")]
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
        #[arg(value_name = "CLIENT")]
        connection: String,
        /// The secrets that sign a push consumer's webhooks, which can be shown again
        #[arg(long)]
        push: bool,
        #[command(flatten)]
        secret: SecretFile,
    },
    /// Delete a secret, and end the access tokens that were issued for it
    #[command(
        after_help = "A program that still has this secret stops working at once, on AWS within a minute.\n\nExample:\n  storybus secrets delete c4fq0w9 s8d1k2x --yes"
    )]
    Delete {
        /// ID or name of a producer, consumer or operator
        #[arg(value_name = "CLIENT")]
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

pub(super) fn run(noun: &Noun<SecretsVerb>) -> Result<(), Failure> {
    let (api, json) = (Api::new(&noun.common)?, noun.common.json);
    match &noun.verb {
        SecretsVerb::List {
            connection: client,
            push,
        } => {
            let list = if *push { push::list_secrets } else { list };
            list(&api, client, json)
        }
        SecretsVerb::Create {
            connection: client,
            push,
            secret,
        } => {
            let create = if *push { push::create_secret } else { create };
            create(&api, client, secret.secret_file.as_deref(), json)
        }
        SecretsVerb::Delete {
            connection: client,
            push,
            secret_id,
            yes,
        } => {
            let delete = if *push { push::delete_secret } else { delete };
            delete(&api, client, secret_id, yes.yes, json)
        }
    }
}

fn list(api: &Api, client: &str, json: bool) -> Result<(), Failure> {
    let client = api.client(client)?;
    let all = api.list(api.operator.secrets(client.reference()), &Paging::ALL)?;
    if json {
        return output::answer(&all.json());
    }
    let mut table = Table::new(&["SECRET", "CREATED"]);
    for secret in all {
        table.row(vec![
            Cell::value(&secret.secret_id),
            Cell::time(secret.created_at),
        ]);
    }
    table.print(&format!(
        "{} has no valid secret: it cannot log in; storybus secrets create {}",
        client.label(),
        client.id()
    ))
}

fn create(api: &Api, client: &str, file: Option<&Path>, json: bool) -> Result<(), Failure> {
    secret::check(file)?;
    let client = api.client(client)?;
    let check = format!(
        "storybus secrets list {0}. If there is a new one, its secret is lost: storybus secrets delete {0} SECRET_ID",
        client.id()
    );
    let created = api.call_once(api.operator.create_secret(client.reference()), &check)?;
    let new = NewSecret {
        id: &created.secret_id,
        secret: &created.client_secret,
        answer: created.json(),
        file_text: None,
    };
    let fields = vec![
        ("client id", Cell::new(client.id())),
        ("name", Cell::new(client.name())),
        ("created", Cell::time(created.created_at)),
    ];
    new.hand_over(file, json, fields)
}

fn delete(api: &Api, client: &str, secret_id: &str, yes: bool, json: bool) -> Result<(), Failure> {
    let client = api.client(client)?;
    let valid = api.list(api.operator.secrets(client.reference()), &Paging::ALL)?;
    let is_last = matches!(valid.entries.as_slice(), [only] if only.secret_id.as_str() == secret_id);
    let (noun, consequence) = if is_last {
        ("last secret", ", which then cannot log in any more")
    } else {
        ("secret", "")
    };
    let which = format!("{} of {}", plain(secret_id), client.label());
    output::confirm(&format!("Delete the {noun} {which}{consequence}"), yes)?;
    api.call(api.operator.delete_secret(client.reference(), secret_id))?;
    if is_last {
        output::note(&format!(
            "it was the last: {0} cannot log in any more; storybus secrets create {0}{1}",
            client.id(),
            api.carried
        ));
    }
    deleted("secret", &which, secret_id, json)
}
