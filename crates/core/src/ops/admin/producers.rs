//! Producers.

use storybus_protocol::admin;
use storybus_protocol::rights::{ManageBus, ManageWorkspace};
use storybus_protocol::{Violation, rule};

use super::connections::{Issued, Write};
use super::notice_settings::{self, NoticeMembers};
use super::{Fixed, Limits, Members, ProducerMembers, Purpose, Warning, details, limits, warnings};
use crate::domain::connection::{Connection, Producer, Rate, Role};
use crate::domain::refusal::{Refusal, RefusalKind};
use crate::ops::rights::{Principal, ProducerHandle, WorkspaceHandle};

impl Members for ProducerMembers {
    fn defaults() -> Self {
        Self {
            name: None,
            system_ids: None,
            message_types: None,
            role_arn: Some(None),
            rate: Some(None),
            notice_url: Some(None),
            notice_format: Some(notice_settings::default_format()),
            notice_secret: Some(None),
            disabled: None,
        }
    }

    fn faults(&self, purpose: Purpose) -> Vec<Violation> {
        let (mut faults, is_new) = (Vec::new(), purpose == Purpose::Create);
        let absent = |path: &str| is_new.then(|| limits::missing(path));
        limits::name(&mut faults, self.name.as_deref(), is_new);
        match &self.system_ids {
            Some(ids) => limits::texts(&mut faults, "/system_ids", ids, limits::MAX_SYSTEM_IDS),
            None => faults.extend(absent("/system_ids")),
        }
        match &self.message_types {
            Some(types) => limits::patterns(&mut faults, "/message_types", types, limits::MAX_GRANTS),
            None => faults.extend(absent("/message_types")),
        }
        if let Some(Some(arn)) = &self.role_arn {
            limits::role_arn(&mut faults, "/role_arn", arn);
        }
        if let Some(Some(rate)) = &self.rate {
            limits::number(
                &mut faults,
                "/rate/per_second",
                rate.per_second,
                1..=limits::MAX_RATE,
            );
            limits::number(&mut faults, "/rate/burst", rate.burst, 1..=limits::MAX_RATE);
        }
        NoticeMembers::from(self).check(&mut faults, is_new);
        limits::only_in_change(&mut faults, "/disabled", self.disabled, is_new);
        faults
    }

    fn faults_on(&self, limits: &Limits) -> Vec<Violation> {
        let role = limits::role_in("/role_arn", self.role_arn.as_ref(), limits);
        Vec::from_iter(role.into_iter().chain(NoticeMembers::from(self).fault_on(limits)))
    }

    fn warnings(&self) -> Vec<Warning> {
        warnings::of_types(self.message_types.as_ref())
            .chain(warnings::of_systems("/system_ids", self.system_ids.as_ref()))
            .collect()
    }
}

fn apply(members: &ProducerMembers, producer: &mut Producer) {
    let ProducerMembers {
        name: _,
        system_ids,
        message_types,
        role_arn,
        rate,
        notice_url: _,
        notice_format: _,
        notice_secret: _,
        disabled: _,
    } = members;
    if let Some(ids) = system_ids {
        producer.system_ids.clone_from(ids);
    }
    if let Some(types) = message_types {
        producer.message_types = limits::parsed(types);
    }
    if let Some(arn) = role_arn {
        producer.role_arn.clone_from(arn);
    }
    if let Some(rate) = rate {
        producer.rate = rate.map(|r| Rate {
            per_second: clamped(r.per_second),
            burst: clamped(r.burst),
        });
    }
}

impl TryFrom<Connection> for admin::Producer {
    type Error = Refusal;

    fn try_from(client: Connection) -> Result<Self, Refusal> {
        let (Role::Producer(producer), Some(workspace)) = (client.role, client.workspace) else {
            return Err(Refusal::internal());
        };
        let Producer {
            system_ids,
            message_types,
            role_arn,
            rate,
            notices,
        } = producer;
        Ok(Self {
            notices: notice_settings::shown(notices.as_deref(), client.id.as_str()),
            client_id: client.id,
            tenant: workspace,
            name: client.name,
            system_ids,
            message_types: message_types.into_iter().map(String::from).collect(),
            role_arn,
            rate,
            disabled: client.disabled,
            created_at: client.created_at,
            warnings: Vec::new(),
        })
    }
}

/// A number whose range was checked.
fn clamped(number: i64) -> u32 {
    u32::try_from(number.max(1)).unwrap_or(u32::MAX)
}

/// `409 system_id.taken`, at its place in the list.
pub(super) fn system_id_taken(connection: &Connection, taken: &str) -> Refusal {
    let place = match &connection.role {
        Role::Producer(producer) => producer.system_ids.iter().position(|id| id == taken),
        Role::Consumer(_) | Role::Operator(_) => None,
    };
    let path = place.map_or_else(|| "/system_ids".to_owned(), |n| format!("/system_ids/{n}"));
    Refusal::policy(
        RefusalKind::Conflict,
        rule::SYSTEM_ID_TAKEN,
        "this system_id belongs to another producer; one system has one producer on the whole bus",
    )
    .at(path)
}

/// `409 request.invalid`: the AWS role is another producer's.
pub(super) fn role_taken() -> Refusal {
    Refusal::policy(
        RefusalKind::Conflict,
        rule::REQUEST_INVALID,
        "this AWS role belongs to another producer of this workspace; a role has one producer in a workspace",
    )
    .at("/role_arn")
}

impl WorkspaceHandle<ManageWorkspace> {
    /// Makes a producer with its first secret.
    ///
    /// # Errors
    ///
    /// `400 request.invalid`, `409 system_id.taken`, `409 request.invalid` when the role is taken.
    pub async fn producer_create(&self, members: &ProducerMembers) -> Result<Issued, Refusal> {
        self.add_producer(members, Fixed::default()).await
    }
}

impl WorkspaceHandle<ManageBus> {
    /// Makes a producer with an id or a secret that the caller chooses.
    pub async fn producer_create_fixed(
        &self,
        members: &ProducerMembers,
        fixed: Fixed<'_>,
    ) -> Result<Issued, Refusal> {
        self.add_producer(members, fixed).await
    }
}

impl<R> WorkspaceHandle<R> {
    async fn add_producer(&self, members: &ProducerMembers, fixed: Fixed<'_>) -> Result<Issued, Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        bus.check_members(members, Purpose::Create)?;
        let mut producer = Producer::default();
        apply(members, &mut producer);
        NoticeMembers::from(members).apply(&mut producer.notices, 1)?;
        let name = members.name.clone().unwrap_or_default();
        bus.connection_create(
            actor,
            Some(self.id()),
            &name,
            &Role::Producer(producer),
            details(members),
            fixed,
        )
        .await
    }
}

impl ProducerHandle<ManageWorkspace> {
    /// Changes a producer; what is not given stays, a list that is given replaces the former. A change that changes
    /// nothing writes nothing.
    ///
    /// # Errors
    ///
    /// `400 request.invalid`, `409 system_id.taken`, `409 request.invalid`
    /// when the role is taken.
    pub async fn producer_update(&self, members: &ProducerMembers) -> Result<Connection, Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        bus.check_members(members, Purpose::Change)?;
        let write = Write {
            action: "producer.update".to_owned(),
            part: None,
            details: details(members),
        };
        bus.connection_change(actor, &self.producer, &write, |connection| {
            if let Some(name) = &members.name {
                connection.name.clone_from(name);
            }
            if let Some(disabled) = members.disabled {
                connection.disabled = disabled;
            }
            if let Role::Producer(producer) = &mut connection.role {
                apply(members, producer);
                NoticeMembers::from(members).apply(&mut producer.notices, connection.version + 1)?;
            }
            Ok(())
        })
        .await
    }

    /// Deletes a producer and frees its `system_id`s. What it published stays.
    pub async fn producer_delete(&self) -> Result<(), Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        bus.connection_delete(actor, &self.producer).await
    }
}
