//! The forms of the header: the time zone, and signing out.

use askama::Template;
use storybus_core::domain::refusal::Refusal;
use storybus_protocol::rights::ManageBus;

use crate::form::Form;
use crate::link::Link;
use crate::reply::{Answer, Content, Page, Reply};
use crate::visit::Visit;
use crate::zone::Zone;
use crate::{cookies, frame, sign_in};

pub(crate) async fn choose_zone(v: &Visit) -> Answer {
    let zone = Zone::named(v.form.text("zone"))
        .ok_or_else(|| Refusal::request_invalid("", "choose a time zone in the header"))?;
    let cookie = format!(
        "{}={}; Path=/; Max-Age=31536000; SameSite=Lax",
        cookies::ZONE,
        zone.name()
    );
    Ok(Content::Reply(Reply::redirect(sign_in::next(v)).cookie(cookie)))
}

#[derive(Template)]
#[template(path = "signed_out.html")]
struct SignedOut {
    provider: String,
}

pub(crate) async fn sign_out(v: &Visit) -> Answer {
    let write = async {
        // A link, not a redirect: the provider's session may serve the person's other programs too.
        let reply = match v.bus.session_end(&v.session).await? {
            Some(provider) => frame::bare(Page::new("You are signed out", &SignedOut { provider })),
            None => Reply::redirect("sign-in"),
        };
        Ok(Content::Reply(sign_in::signed_out(v, reply)))
    };
    Form::new(v, "Sign out", "Sign out", Link::to("overview"))
        .handle(v, write)
        .await
}

pub(crate) async fn sign_out_everyone(v: &Visit) -> Answer {
    let write = async {
        v.principal.whole_bus(ManageBus)?.sessions_end_all().await?;
        Ok(Content::Reply(sign_in::signed_out(v, Reply::redirect("sign-in"))))
    };
    Form::new(v, "Sign out everyone?", "Sign out everyone", v.to("operators"))
        .dangerous()
        .says("Every session of the console ends, yours too. Unused sign-in links stop working.")
        .says("People can sign in again. To keep someone out, first disable the operator, or lock the account at the identity provider. Programs keep their access.")
        .handle(v, write)
        .await
}
