//! The table of pages, with the right that each one needs.

use futures::future::BoxFuture;
use http::StatusCode;
use storybus_core::domain::refusal::{Refusal, RefusalKind};
use storybus_core::ops::admin::changed_meanwhile;
use storybus_core::ops::session::RoleMapping;
use storybus_protocol::rights::Action;
use storybus_protocol::rule;

use crate::link::Link;
use crate::pages::{
    account, activity, audit, client_forms, clients, compare, consumer, dead_letters, jobs, message,
    message_actions, overview, push_secrets, pushes, replay, restore, search, secrets, stories, story,
    story_actions, try_message, workspaces,
};
use crate::reply::{Answer, Content, Reply, redirect};
use crate::request::Request;
use crate::visit::Visit;
use crate::{assets, cookies, frame, sign_in, submission};

/// How often a form is tried while others save the same thing.
const FORM_ATTEMPTS: usize = 8;

struct Route {
    page: &'static str,
    /// Its entry in the navigation.
    section: &'static str,
    /// Without one, every person who is signed in may open the page.
    action: Option<Action>,
    handler: for<'a> fn(&'a Visit) -> BoxFuture<'a, Answer>,
}

macro_rules! table {
    (@action) => { None };
    (@action $action:ident) => { Some(Action::$action) };
    ($($section:literal { $($page:literal => $handler:path $(, $action:ident)?;)* })*) => {
        &[$($(Route {
            page: $page,
            section: $section,
            action: table!(@action $($action)?),
            handler: |visit| Box::pin($handler(visit)),
        },)*)*]
    };
}

static TABLE: &[Route] = table! {
    "overview" {
        "overview" => overview::show, ViewAccount;
        "restore-resume" => restore::resume, ManageBus;
        "restore-close" => restore::close, ManageWorkspace;
        "zone" => account::choose_zone;
        "sign-out" => account::sign_out;
    }
    "stories" {
        "stories" => stories::list, ViewWorkspace;
        "story" => story::show, ViewWorkspace;
        "compare" => compare::show, ReadStory;
        "snapshot-download" => story_actions::download, ReadStory;
        "story-reset" => story_actions::reset, RepairStory;
        "story-dismiss-refusals" => story_actions::dismiss_refusals, RepairStory;
        "story-handover" => story_actions::hand_over, RepairStory;
        "story-erase" => story_actions::erase, EraseStory;
    }
    "activity" {
        "activity" => activity::list, ViewActivity;
        "rule" => activity::rule, ViewActivity;
        "message" => message::show, TraceMessage;
        "message-download" => message::download, ReadMessage;
        "search" => search::find, TraceMessage;
    }
    "consumers" {
        "consumers" => clients::list, ViewWorkspace;
        "consumer" => consumer::show, ViewQueue;
        "pause" => consumer::pause, ControlQueue;
        "resume" => consumer::resume, ControlQueue;
        "enable" => consumer::enable, ManageWorkspace;
        "purge" => consumer::purge, ControlQueue;
        "dismiss-takedowns" => consumer::dismiss_takedowns, ControlQueue;
        "dead-letters" => dead_letters::list, ViewQueue;
        "dead-letters-download" => dead_letters::download, ReadQueue;
        "dead-letters-delete" => dead_letters::delete, ControlQueue;
        "redrive" => dead_letters::redrive, Redeliver;
        "replay" => replay::show, Redeliver;
        "resend" => message_actions::resend, Redeliver;
        "dead-letter" => message_actions::dead_letter, Redeliver;
        "consumer-form" => client_forms::consumer, ManageWorkspace;
        "consumer-delete" => clients::delete, ManageWorkspace;
        "consumer-secret-new" => secrets::create, ManageWorkspace;
        "consumer-secret-delete" => secrets::delete, ManageWorkspace;
        "push-attempts" => pushes::attempts, ViewQueue;
        "push-retry" => pushes::retry, Redeliver;
        "push-retry-all" => consumer::send_waiting, ControlQueue;
        "push-dead-letter" => pushes::dead_letter, Redeliver;
        "push-test" => pushes::test, Redeliver;
        "push-secrets" => push_secrets::list, ManageWorkspace;
        "push-secret-new" => push_secrets::create, ManageWorkspace;
        "push-secret-delete" => push_secrets::delete, ManageWorkspace;
    }
    "producers" {
        "producers" => clients::list, ViewWorkspace;
        "producer" => clients::show, ViewWorkspace;
        "producer-form" => client_forms::producer, ManageWorkspace;
        "producer-delete" => clients::delete, ManageWorkspace;
        "producer-secret-new" => secrets::create, ManageWorkspace;
        "producer-secret-delete" => secrets::delete, ManageWorkspace;
    }
    "jobs" {
        "jobs" => jobs::list, ViewJobs;
        "job" => jobs::show, ViewJobs;
        "job-cancel" => jobs::cancel, CancelJob;
    }
    "try" {
        "try" => try_message::show, TryMessage;
    }
    "workspaces" {
        "workspaces" => workspaces::list, ViewAccount;
        "workspace-new" => workspaces::create, ManageBus;
        "workspace-form" => workspaces::change, ManageWorkspace;
        "workspace-delete" => workspaces::delete, ManageBus;
    }
    "operators" {
        "operators" => clients::list, ManageBus;
        "sign-out-everyone" => account::sign_out_everyone, ManageBus;
        "operator" => clients::show, ManageBus;
        "operator-form" => client_forms::operator, ManageBus;
        "operator-delete" => clients::delete, ManageBus;
        "operator-secret-new" => secrets::create, ManageBus;
        "operator-secret-delete" => secrets::delete, ManageBus;
    }
    "audit" {
        "audit" => audit::list, AuditBus;
    }
};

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
    if let Some(action) = route.action {
        v.principal.authorize(action, v.tenant(), v.id())?;
    }
    submission::once(v, handle(v, route)).await
}

/// A form that another save has overtaken is handled again, and then compares its fields with that save.
async fn handle(v: &Visit, route: &Route) -> Answer {
    for _ in 1..FORM_ATTEMPTS {
        match (route.handler)(v).await {
            Err(refusal) if refusal == changed_meanwhile() => {}
            answer => return answer,
        }
    }
    (route.handler)(v).await
}
