//! Creates and deletes the secrets of a client.

use askama::Template;
use storybus_core::domain::connection::{Connection, Role};
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::{NewSecret, Warning};
use storybus_core::ops::rights::SecretsHandle;
use storybus_protocol::client_setup::{self, FirstCommand};

use super::clients;
use crate::form::Form;
use crate::reply::{Answer, page, redirect};
use crate::visit::Visit;

/// The only page that shows a secret.
#[derive(Template)]
#[template(path = "secret.html")]
pub(super) struct Shown<'a> {
    pub(super) v: &'a Visit,
    pub(super) client: &'a Connection,
    pub(super) secret: Option<NewSecret>,
    pub(super) warnings: Vec<Warning>,
}

impl Shown<'_> {
    /// The shell commands for the client's vendor.
    fn commands(&self) -> Option<String> {
        let command = match &self.client.role {
            Role::Producer(role) => FirstCommand::for_producer(
                &role.system_ids,
                &role.message_types,
                storybus_core::examples::types().map(|(name, _)| name),
            ),
            Role::Consumer(_) => FirstCommand::for_consumer(),
            Role::Operator(_) => FirstCommand::for_operator(),
        };
        let (url, secret) = (self.v.api_url()?, &self.secret.as_ref()?.secret);
        let mut variables = client_setup::variables(&url, self.client.id.as_str(), secret);
        variables.extend((self.client.workspace.as_ref()).map(|id| (client_setup::WORKSPACE, id.as_str())));
        Some(command.with_variables(&variables))
    }
}

async fn secrets(v: &Visit) -> Result<SecretsHandle, Refusal> {
    v.principal.secrets(clients::kind(v).0, v.tenant(), v.id()).await
}

pub(crate) async fn create(v: &Visit) -> Answer {
    let client = &clients::get(v).await?;
    let form = Form::new(
        v,
        format!("Create a secret for {}?", client.name),
        "Create the secret",
        clients::link(v, "").id(v.id()),
    );
    let write = async {
        let secret = Some(secrets(v).await?.secret_create().await?);
        page(
            format!("New secret of {}", client.name),
            &Shown {
                v,
                client,
                secret,
                warnings: Vec::new(),
            },
        )
    };
    form.says("The next page shows it once. A secret that exists keeps working until you delete it.")
        .handle(v, write)
        .await
}

pub(crate) async fn delete(v: &Visit) -> Answer {
    let (client, back) = (clients::get(v).await?, clients::link(v, "").id(v.id()));
    let mut form = Form::new(
        v,
        format!("Delete a secret of {}?", client.name),
        "Delete the secret",
        back.clone(),
    )
    .dangerous();
    if let Some(secret) = client
        .secrets
        .iter()
        .find(|secret| secret.id.as_str() == v.query.text("secret"))
    {
        form = form.says(format!(
            "The secret {} was created on {}.",
            secret.id,
            v.zone.full(&secret.created_at)
        ));
    }
    form = form.says(
        "Its access tokens and console sessions end at once, so programs that still use it stop working.",
    );
    if client.secrets.len() == 1 {
        form = form.says("It is the only secret of this client.");
    }
    let write = async {
        secrets(v)
            .await?
            .secret_delete(v.query.text("secret").parse())
            .await?;
        redirect(back.with("done", "deleted"))
    };
    form.handle(v, write).await
}
