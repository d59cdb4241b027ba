//! The table of pages, with the role that each one needs.

use futures::future::BoxFuture;
use http::StatusCode;
use storybus_core::domain::refusal::{Refusal, RefusalKind};
use storybus_core::ops::session::{Access, RoleMapping};
use storybus_core::ops::{Scope, permit};
use storybus_protocol::rights::OperatorRole::{self, Admin, Operator, Reader, Viewer};
use storybus_protocol::rule;

use crate::link::Link;
use crate::pages::{
    account, activity, audit, client_forms, clients, compare, consumer, dead_letters, jobs, message,
    overview, push_secrets, pushes, replay, search, secrets, stories, story, story_actions, try_message,
    workspaces,
};
use crate::reply::{Answer, Content, Reply, redirect};
use crate::request::Request;
use crate::visit::Visit;
use crate::{assets, cookies, frame, sign_in, submission};

/// Who may open a page.
#[derive(Clone, Copy)]
enum Need {
    /// Every person who is signed in.
    Session,
    /// An operator with this role in the workspace of the address.
    Role(OperatorRole),
    /// The same, or a producer of that workspace. The page shows a producer only what is its own.
    RoleOrProducer(OperatorRole),
    /// The same, or the consumer that the address names.
    RoleOrItself(OperatorRole),
    /// The same, or a consumer of that workspace. The page shows a consumer only its own jobs.
    RoleOrConsumer(OperatorRole),
    /// An operator with this role. The page leaves out other workspaces.
    RoleAnywhere(OperatorRole),
    AdminOfAll,
}

struct Route {
    page: &'static str,
    /// Its entry in the navigation.
    section: &'static str,
    need: Need,
    handler: for<'a> fn(&'a Visit) -> BoxFuture<'a, Answer>,
}

macro_rules! table {
    ($($section:literal { $($page:literal => $handler:path, $need:ident $(($role:ident))?;)* })*) => {
        &[$($(Route {
            page: $page,
            section: $section,
            need: Need::$need $(($role))?,
            handler: |visit| Box::pin($handler(visit)),
        },)*)*]
    };
}

static TABLE: &[Route] = table! {
    "overview" {
        "overview" => overview::show, RoleAnywhere(Viewer);
        "zone" => account::choose_zone, Session;
        "sign-out" => account::sign_out, Session;
    }
    "stories" {
        "stories" => stories::list, Role(Viewer);
        "story" => story::show, Role(Viewer);
        "compare" => compare::show, Role(Reader);
        "snapshot-download" => story_actions::download, Role(Reader);
        "story-reset" => story_actions::reset, Role(Operator);
        "story-handover" => story_actions::hand_over, Role(Operator);
        "story-erase" => story_actions::erase, Role(Admin);
    }
    "activity" {
        "activity" => activity::list, RoleOrProducer(Viewer);
        "rule" => activity::rule, RoleOrProducer(Viewer);
        "message" => message::show, RoleOrProducer(Viewer);
        "message-download" => message::download, RoleOrProducer(Reader);
        "search" => search::find, RoleOrProducer(Viewer);
    }
    "consumers" {
        "consumers" => clients::list, Role(Viewer);
        "consumer" => consumer::show, RoleOrItself(Viewer);
        "pause" => consumer::pause, Role(Operator);
        "resume" => consumer::resume, Role(Operator);
        "purge" => consumer::purge, Role(Operator);
        "dead-letters" => dead_letters::list, RoleOrItself(Viewer);
        "dead-letters-download" => dead_letters::download, RoleOrItself(Reader);
        "dead-letters-delete" => dead_letters::delete, Role(Operator);
        "redrive" => dead_letters::redrive, RoleOrItself(Operator);
        "replay" => replay::show, RoleOrItself(Operator);
        "consumer-form" => client_forms::consumer, Role(Admin);
        "consumer-delete" => clients::delete, Role(Admin);
        "consumer-secret-new" => secrets::create, Role(Admin);
        "consumer-secret-delete" => secrets::delete, Role(Admin);
        "push-attempts" => pushes::attempts, RoleOrItself(Viewer);
        "push-retry" => pushes::retry, RoleOrItself(Operator);
        "push-dead-letter" => pushes::dead_letter, RoleOrItself(Operator);
        "push-test" => pushes::test, RoleOrItself(Operator);
        "push-secrets" => push_secrets::list, Role(Admin);
        "push-secret-new" => push_secrets::create, Role(Admin);
        "push-secret-delete" => push_secrets::delete, Role(Admin);
    }
    "producers" {
        "producers" => clients::list, Role(Viewer);
        "producer" => clients::show, Role(Viewer);
        "producer-form" => client_forms::producer, Role(Admin);
        "producer-delete" => clients::delete, Role(Admin);
        "producer-secret-new" => secrets::create, Role(Admin);
        "producer-secret-delete" => secrets::delete, Role(Admin);
    }
    "jobs" {
        "jobs" => jobs::list, RoleOrConsumer(Viewer);
        "job" => jobs::show, RoleOrConsumer(Viewer);
        "job-cancel" => jobs::cancel, RoleOrConsumer(Operator);
    }
    "try" {
        "try" => try_message::show, RoleOrProducer(Reader);
    }
    "workspaces" {
        "workspaces" => workspaces::list, RoleAnywhere(Viewer);
        "workspace-new" => workspaces::create, AdminOfAll;
        "workspace-form" => workspaces::change, Role(Admin);
        "workspace-delete" => workspaces::delete, AdminOfAll;
    }
    "operators" {
        "operators" => clients::list, AdminOfAll;
        "sign-out-everyone" => account::sign_out_everyone, AdminOfAll;
        "operator" => clients::show, AdminOfAll;
        "operator-form" => client_forms::operator, AdminOfAll;
        "operator-delete" => clients::delete, AdminOfAll;
        "operator-secret-new" => secrets::create, AdminOfAll;
        "operator-secret-delete" => secrets::delete, AdminOfAll;
    }
    "audit" {
        "audit" => audit::list, RoleAnywhere(Admin);
    }
};

impl Need {
    fn check(self, v: &Visit) -> Result<(), Refusal> {
        match (self, &v.session.access) {
            (Self::Session, _) => Ok(()),
            (
                Self::Role(role)
                | Self::RoleOrProducer(role)
                | Self::RoleOrItself(role)
                | Self::RoleOrConsumer(role),
                Access::Operator(grants),
            ) => permit(grants, role, Scope::Workspace(v.tenant())),
            (Self::RoleAnywhere(role), Access::Operator(grants)) => permit(grants, role, Scope::Any),
            (Self::AdminOfAll, Access::Operator(grants)) => permit(grants, Admin, Scope::All),
            (Self::RoleOrProducer(_), Access::Producer(caller))
                if caller.workspace.id.as_str() == v.tenant() =>
            {
                Ok(())
            }
            (Self::RoleOrItself(_), Access::Consumer(caller))
                if caller.workspace.id.as_str() == v.tenant() && caller.connection.id.as_str() == v.id() =>
            {
                Ok(())
            }
            (Self::RoleOrConsumer(_), Access::Consumer(caller))
                if caller.workspace.id.as_str() == v.tenant() =>
            {
                Ok(())
            }
            (_, Access::Producer(_) | Access::Consumer(_)) => {
                let why = match v.consumer() {
                    Some(_) => "a consumer sees only its own queue. For this page, sign in as an operator",
                    None => "a producer sees only its own messages. For this page, sign in as an operator",
                };
                Err(Refusal::policy(
                    RefusalKind::Forbidden,
                    rule::OPERATOR_NOT_REGISTERED,
                    why,
                ))
            }
        }
    }
}

/// Answers a request below `/console/`.
pub(crate) async fn answer(request: Request) -> Reply {
    if let Some(asset) = assets::find(&request) {
        return asset;
    }
    if request.page == "sign-in" {
        return sign_in::page(&request, StatusCode::OK, None);
    }
    // Relative links would not work on a deeper path.
    if let depth @ 1.. = request.page.matches('/').count() {
        return Reply::redirect(format!("{}not-found", "../".repeat(depth)));
    }
    signed_in(request)
        .await
        .unwrap_or_else(|refusal| frame::bare(frame::error(&refusal)))
}

async fn signed_in(request: Request) -> Result<Reply, Refusal> {
    let cookie = request.private_cookie(cookies::SESSION).unwrap_or_default();
    let Some(session) = request
        .bus
        .session_check(cookie, request.sso.as_ref().map(|sso| sso as &dyn RoleMapping))
        .await?
    else {
        return Ok(sign_in::required(&request));
    };
    let v = Visit::begin(request, session).await?;
    let route = TABLE.iter().find(|route| route.page == v.page);
    let page = match run(&v, route).await {
        Ok(Content::Reply(reply)) => return Ok(reply),
        Ok(Content::Page(page)) => page,
        Err(refusal) => frame::error(&refusal),
    };
    Ok(frame::around(&v, route.map_or("", |route| route.section), page))
}

async fn run(v: &Visit, route: Option<&Route>) -> Answer {
    let route = route.ok_or_else(|| {
        Refusal::policy(
            RefusalKind::NotFound,
            rule::ROUTE_NOT_FOUND,
            "the console has no such page",
        )
    })?;
    if route.page == "overview" && v.producer().is_some() {
        return redirect("activity");
    }
    if let Some(caller) = v.consumer().filter(|_| route.page == "overview") {
        return redirect(
            Link::to("consumer")
                .with("w", &caller.workspace.id)
                .id(&caller.connection.id),
        );
    }
    route.need.check(v)?;
    submission::once(v, (route.handler)(v)).await
}
