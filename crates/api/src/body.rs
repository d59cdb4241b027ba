//! Reads the body of a request.

use serde::de::DeserializeOwned;
use storybus_core::domain::message::{Body, MAX_BODY};
use storybus_core::domain::refusal::{Refusal, RefusalKind};
use storybus_core::ops::admin::{Members as Settings, Purpose, right_to_change};
use storybus_core::ops::jobs::{DeadLetterSelection as _, replay_faults};
use storybus_core::ops::rights::Principal;
use storybus_json::Document;
use storybus_protocol::admin::{
    ConsumerMembers, HandoverMembers, OperatorMembers, ProducerMembers, RedriveMembers, ReplayMembers,
    TakedownDismissalMembers, TenantMembers,
};
use storybus_protocol::endpoint::{Method, NoMembers};
use storybus_protocol::{Violation, rule};

use crate::extract::{Call, check_encoding};
use crate::members::{Members, cut, refuse_all};

/// The request of an endpoint. A type without checks of its own needs only an empty `impl`.
pub(crate) trait RequestBody: DeserializeOwned + Default + Send {
    /// Reads it, and refuses all its faults together.
    fn read(call: &Call, _caller: &Principal) -> Result<Self, Refusal> {
        let (request, shape) = declared_object(call, |members| members.request())?;
        refuse_all(shape, Vec::new()).map(|()| request)
    }
}

impl RequestBody for HandoverMembers {}
impl RequestBody for TakedownDismissalMembers {}

/// An endpoint without a request ignores the body.
impl RequestBody for () {
    fn read(_: &Call, _: &Principal) -> Result<Self, Refusal> {
        Ok(())
    }
}

impl RequestBody for NoMembers {
    fn read(call: &Call, _: &Principal) -> Result<Self, Refusal> {
        let ((), shape) = optional_object(call, |_| ())?;
        refuse_all(shape, Vec::new()).map(|()| Self {})
    }
}

impl RequestBody for RedriveMembers {
    fn read(call: &Call, _: &Principal) -> Result<Self, Refusal> {
        selection(call, Self::faults)
    }
}

impl RequestBody for ReplayMembers {
    fn read(call: &Call, _: &Principal) -> Result<Self, Refusal> {
        selection(call, replay_faults)
    }
}

impl RequestBody for TenantMembers {
    fn read(call: &Call, caller: &Principal) -> Result<Self, Refusal> {
        settings(call, caller, |_| Ok(()))
    }
}

impl RequestBody for ProducerMembers {
    fn read(call: &Call, caller: &Principal) -> Result<Self, Refusal> {
        settings(call, caller, |_| Ok(()))
    }
}

impl RequestBody for OperatorMembers {
    fn read(call: &Call, caller: &Principal) -> Result<Self, Refusal> {
        settings(call, caller, |_| Ok(()))
    }
}

impl RequestBody for ConsumerMembers {
    fn read(call: &Call, caller: &Principal) -> Result<Self, Refusal> {
        let [workspace] = call.path();
        settings(call, caller, |members| {
            caller.authorize(right_to_change(members), workspace, "")
        })
    }
}

fn selection<T: DeserializeOwned + Default>(
    call: &Call,
    faults: fn(&T) -> Vec<Violation>,
) -> Result<T, Refusal> {
    let (selection, shape) = declared_object(call, |members| members.selection(call.query_pairs()))?;
    refuse_all(shape, faults(&selection)).map(|()| selection)
}

/// Reads a creation or a change. Only a caller that `authorize` accepts learns of this bus's limits.
fn settings<M: Settings + Default>(
    call: &Call,
    caller: &Principal,
    authorize: impl FnOnce(&M) -> Result<(), Refusal>,
) -> Result<M, Refusal> {
    let purpose = match call.endpoint.method {
        Method::POST => Purpose::Create,
        _ => Purpose::Change,
    };
    let (members, shape) = object(call, |members| members.request::<M>())?;
    refuse_all(shape, members.faults(purpose))?;
    authorize(&members)?;
    caller.bus().check_members(&members, purpose).map(|()| members)
}

fn declared_object<T>(
    call: &Call,
    read: impl FnOnce(&mut Members<'_>) -> T,
) -> Result<(T, Vec<Violation>), Refusal> {
    match call.endpoint.is_body_optional {
        true => optional_object(call, read),
        false => object(call, read),
    }
}

/// Reads the body as a JSON object. Returns the value that `read` made, and the faults of the
/// body's shape.
pub(crate) fn object<T>(
    call: &Call,
    read: impl FnOnce(&mut Members<'_>) -> T,
) -> Result<(T, Vec<Violation>), Refusal> {
    check_encoding(&call.headers)?;
    let text = match &call.body {
        Body::Complete(bytes) => bytes,
        Body::TooLarge => return Err(invalid(format!("the body has more than {MAX_BODY} bytes"))),
        Body::Altered => return Err(invalid(format!("the body {}", Body::ALTERED))),
    };
    let document = Document::parse(text).map_err(|e| invalid(format!("the body {}", e.explain(text))))?;
    if let Some(pointer) = document.duplicate_member() {
        return Err(Refusal::request_invalid(cut(&pointer), "is given more than once"));
    }
    let object = document.root().as_object();
    let object = object.ok_or_else(|| Refusal::request_invalid("", "the body must be a JSON object"))?;
    let mut members = Members::of(object, String::new());
    let value = read(&mut members);
    Ok((value, members.finish()))
}

/// The same for an optional body. Without one, the object is empty.
pub(crate) fn optional_object<T>(
    call: &Call,
    read: impl FnOnce(&mut Members<'_>) -> T,
) -> Result<(T, Vec<Violation>), Refusal> {
    if call.body == Body::empty() {
        let document = Document::parse(b"{}").map_err(|_| Refusal::internal())?;
        let object = document.root().as_object().ok_or_else(Refusal::internal)?;
        let mut members = Members::of(object, String::new());
        return Ok((read(&mut members), members.finish()));
    }
    object(call, read)
}

fn invalid(message: String) -> Refusal {
    Refusal::policy(RefusalKind::Invalid, rule::REQUEST_INVALID, message)
}
