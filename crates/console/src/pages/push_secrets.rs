//! Shows, creates and deletes the secrets that sign a consumer's webhooks.

use askama::Template;
use storybus_protocol::push::PushSecret;
use storybus_protocol::rights::{ManageWorkspace, ViewQueue};

use crate::form::Form;
use crate::reply::{Answer, page, redirect};
use crate::visit::Visit;

#[derive(Template)]
#[template(path = "push_secrets.html")]
struct Secrets<'a> {
    v: &'a Visit,
    secrets: Vec<PushSecret>,
}

pub(crate) async fn list(v: &Visit) -> Answer {
    let consumer = v.queue(ViewQueue).await?.consumer();
    let secrets = consumer
        .push()
        .map(|push| push.secrets.clone())
        .unwrap_or_default();
    page(
        format!("Signing secrets of {}", consumer.name),
        &Secrets { v, secrets },
    )
}

pub(crate) async fn create(v: &Visit) -> Answer {
    let name = v.queue(ViewQueue).await?.consumer().name;
    let title = format!("Create a second signing secret for {name}?");
    let write = async {
        v.queue(ManageWorkspace).await?.push_secret_create().await?;
        redirect(v.about("push-secrets").with("done", "saved"))
    };
    Form::new(v, title, "Create the secret", v.about("push-secrets"))
        .says("Each request then has a signature by both secrets, until you delete the old one.")
        .handle(v, write)
        .await
}

pub(crate) async fn delete(v: &Visit) -> Answer {
    let name = v.queue(ViewQueue).await?.consumer().name;
    let title = format!("Delete a signing secret of {name}?");
    let write = async {
        let secret = v.query.text("secret");
        v.queue(ManageWorkspace)
            .await?
            .push_secret_delete(secret.parse())
            .await?;
        redirect(v.about("push-secrets").with("done", "deleted"))
    };
    Form::new(v, title, "Delete the secret", v.about("push-secrets"))
        .dangerous()
        .says("An endpoint that knows only this secret cannot verify any more requests.")
        .handle(v, write)
        .await
}
