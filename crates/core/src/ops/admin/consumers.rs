//! Consumers.

use std::sync::atomic::{AtomicBool, Ordering};

use storybus_protocol::rights::{Action, ControlQueue, ManageBus, ManageWorkspace};
use storybus_protocol::{Violation, admin};

use super::connections::{Issued, Write};
use super::notice_settings::{self, NoticeMembers};
use super::oauth2_settings::TOKEN_URL;
use super::{
    ConsumerMembers, Fixed, Limits, Members, Purpose, Warning, details, limits, push_settings, refuse_faults,
    warnings,
};
use crate::bus::Bus;
use crate::domain::connection::{Connection, Consumer, Pause, Role};
use crate::domain::filter::Filter;
use crate::domain::networks::Networks;
use crate::domain::push_header::PushHeader;
use crate::domain::refusal::Refusal;
use crate::domain::time::Millis;
use crate::ops::rights::{Principal, QueueHandle, WorkspaceHandle};
use crate::ports::queues::MAX_VISIBILITY;

/// The largest `max_receives`.
pub const MAX_MAX_RECEIVES: u32 = 1000;

/// A consumer that was written, and when its filter holds for everything that is accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settling<T> {
    /// What was written.
    pub written: T,
    /// When the filter has settled at the latest; `None` when it holds already, or was not changed.
    pub settled_by: Option<Millis>,
}

impl Members for ConsumerMembers {
    fn defaults() -> Self {
        let default = Consumer::default();
        Self {
            name: None,
            message_types: Some(Vec::new()),
            topic_prefixes: Some(Vec::new()),
            sources: Some(Vec::new()),
            max_receives: Some(Some(default.max_receives.into())),
            visibility_seconds: Some(Some(default.visibility_seconds.into())),
            reader_role_arn: Some(None),
            push_url: Some(None),
            self_service: Some(Some(default.self_service)),
            registrations: Some(Vec::new()),
            push_headers: Some(Vec::new()),
            push_concurrency: Some(None),
            push_trust: Some(None),
            push_oauth2: Some(None),
            notice_url: Some(None),
            notice_format: Some(notice_settings::default_format()),
            notice_secret: Some(None),
            // A restart must not undo what an operator did during an incident.
            paused: None,
            disabled: None,
        }
    }

    fn faults(&self, purpose: Purpose) -> Vec<Violation> {
        let (mut faults, is_new) = (Vec::new(), purpose == Purpose::Create);
        limits::name(&mut faults, self.name.as_deref(), is_new);
        if let Some(types) = &self.message_types {
            limits::patterns(&mut faults, "/message_types", types, limits::MAX_FILTER_LIST);
        }
        if let Some(prefixes) = &self.topic_prefixes {
            limits::texts(&mut faults, "/topic_prefixes", prefixes, limits::MAX_FILTER_LIST);
        }
        if let Some(sources) = &self.sources {
            limits::texts(&mut faults, "/sources", sources, limits::MAX_FILTER_LIST);
        }
        if let Some(Some(receives)) = self.max_receives {
            limits::number(
                &mut faults,
                "/max_receives",
                receives,
                1..=i64::from(MAX_MAX_RECEIVES),
            );
        }
        if let Some(Some(seconds)) = self.visibility_seconds {
            let longest = i64::try_from(MAX_VISIBILITY.as_secs()).unwrap_or(i64::MAX);
            limits::number(&mut faults, "/visibility_seconds", seconds, 1..=longest);
        }
        if let Some(Some(arn)) = &self.reader_role_arn {
            limits::role_arn(&mut faults, "/reader_role_arn", arn);
        }
        if let Some(Some(url)) = &self.push_url {
            faults.extend(limits::endpoint("/push_url", url, &Networks::all()));
        }
        if let Some(registrations) = &self.registrations {
            super::registrations::check(&mut faults, registrations);
        }
        push_settings::check(&mut faults, self, is_new);
        NoticeMembers::from(self).check(&mut faults, is_new);
        limits::only_in_change(&mut faults, "/paused", self.paused, is_new);
        limits::only_in_change(&mut faults, "/disabled", self.disabled, is_new);
        if is_new {
            let mut consumer = Consumer::default();
            apply(self, &mut consumer);
            combinations_once(&mut faults, &consumer.filter);
        }
        faults
    }

    fn faults_on(&self, limits: &Limits) -> Vec<Violation> {
        let mut faults = Vec::from_iter(limits::reader_role_in(
            "/reader_role_arn",
            self.reader_role_arn.as_ref(),
            limits,
        ));
        if let Some(Some(url)) = &self.push_url {
            faults.extend(limits::endpoint_on("/push_url", url, limits));
        }
        if let Some(Some(credentials)) = &self.push_oauth2 {
            faults.extend(limits::endpoint_on(TOKEN_URL, &credentials.token_url, limits));
        }
        faults.extend(NoticeMembers::from(self).fault_on(limits));
        faults
    }

    fn warnings(&self) -> Vec<Warning> {
        let types = warnings::of_types(self.message_types.as_ref());
        types
            .chain(warnings::of_topics(self.topic_prefixes.as_ref()))
            .chain(warnings::of_systems("/sources", self.sources.as_ref()))
            .collect()
    }
}

fn apply(members: &ConsumerMembers, consumer: &mut Consumer) {
    let ConsumerMembers {
        name: _,
        message_types,
        topic_prefixes,
        sources,
        max_receives,
        visibility_seconds,
        reader_role_arn,
        // An endpoint needs a signing secret: see `Bus::set_push`.
        push_url: _,
        self_service,
        registrations,
        push_headers: _,
        push_concurrency: _,
        push_trust: _,
        push_oauth2: _,
        notice_url: _,
        notice_format: _,
        notice_secret: _,
        paused,
        disabled: _,
    } = members;
    let default = Consumer::default();
    if let Some(types) = message_types {
        consumer.filter.message_types = limits::parsed(types);
    }
    if let Some(prefixes) = topic_prefixes {
        consumer.filter.topic_prefixes.clone_from(prefixes);
    }
    if let Some(sources) = sources {
        consumer.filter.sources.clone_from(sources);
    }
    if let Some(receives) = *max_receives {
        consumer.max_receives = in_range(receives, default.max_receives);
    }
    if let Some(seconds) = *visibility_seconds {
        consumer.visibility_seconds = in_range(seconds, default.visibility_seconds);
    }
    if let Some(arn) = reader_role_arn {
        if arn.is_some() && *arn == consumer.reader_role_arn {
            consumer.reader_renewals = consumer.reader_renewals.wrapping_add(1);
        }
        consumer.reader_role_arn.clone_from(arn);
    }
    if let Some(allowed) = *self_service {
        consumer.self_service = allowed.unwrap_or(default.self_service);
    }
    if let Some(registrations) = registrations {
        consumer.registrations.clone_from(registrations);
    }
    if let Some(paused) = *paused {
        consumer.paused = paused;
    }
}

impl TryFrom<Connection> for admin::Consumer {
    type Error = Refusal;

    fn try_from(client: Connection) -> Result<Self, Refusal> {
        let (Role::Consumer(consumer), Some(workspace)) = (client.role, client.workspace) else {
            return Err(Refusal::internal());
        };
        let Consumer {
            push_ended_at: _,
            filter,
            max_receives,
            visibility_seconds,
            reader_role_arn,
            reader_renewals: _,
            paused,
            pause: _,
            former_filters: _,
            push,
            self_service,
            registrations,
            notices,
        } = consumer;
        let oauth2 = push.as_ref().and_then(|push| push.oauth2.as_ref());
        let headers = push.iter().flat_map(|push| &push.headers);
        Ok(Self {
            push_headers: headers.clone().map(|header| header.name.clone()).collect(),
            // The values are empty for a caller who may not see them.
            push_header_digests: headers
                .filter(|header| !header.value.0.is_empty())
                .map(|header| PushHeader::digest(client.id.as_str(), &header.value.0))
                .collect(),
            push_concurrency: push.as_ref().and_then(|push| push.concurrency),
            push_trust: push.as_ref().and_then(|push| push.trust.clone()),
            push_oauth2: oauth2.map(Into::into),
            push_oauth2_digest: (oauth2.map(|it| it.client_secret.0.as_str()))
                .filter(|secret| !secret.is_empty())
                .map(|secret| PushHeader::digest(client.id.as_str(), secret)),
            notices: notice_settings::shown(notices.as_deref(), client.id.as_str()),
            client_id: client.id,
            tenant: workspace,
            name: client.name,
            message_types: filter.message_types.into_iter().map(String::from).collect(),
            topic_prefixes: filter.topic_prefixes,
            sources: filter.sources,
            max_receives,
            visibility_seconds,
            reader_role_arn,
            push_url: push.map(|push| push.url),
            self_service,
            registrations,
            paused,
            disabled: client.disabled,
            created_at: client.created_at,
            settled_by: None,
            warnings: Vec::new(),
        })
    }
}

/// The filter as a whole, unless one of its lists is too long by itself, which says it all.
fn combinations_once(faults: &mut Vec<Violation>, filter: &Filter) {
    let lists = ["/message_types", "/topic_prefixes", "/sources"];
    if !faults
        .iter()
        .any(|f| f.path.as_deref().is_some_and(|p| lists.contains(&p)))
    {
        limits::combinations(faults, filter);
    }
}

/// A number whose range was checked, or its default.
fn in_range(number: Option<i64>, default: u32) -> u32 {
    number.and_then(|n| u32::try_from(n).ok()).unwrap_or(default)
}

/// The right that a change of a consumer needs. Pausing and resuming need a weaker one than the others.
#[must_use]
pub fn right_to_change(members: &ConsumerMembers) -> Action {
    let only_pauses = ConsumerMembers {
        paused: members.paused,
        ..ConsumerMembers::default()
    };
    if *members == only_pauses {
        Action::ControlQueue
    } else {
        Action::ManageWorkspace
    }
}

impl Bus {
    /// When a filter that was written just now has settled, if that takes time.
    fn filter_settled_by(&self) -> Option<Millis> {
        let span = self.ports.capabilities.filter_settles_in;
        (!span.is_zero()).then(|| self.ports.clock.now().plus(span))
    }
}

impl WorkspaceHandle<ManageWorkspace> {
    /// Makes a consumer with its queue and its first secret. Every message that is accepted from when this came back goes
    /// to it if its filter matches.
    ///
    /// # Errors
    ///
    /// `400 request.invalid`, `409 consumer.limit`.
    pub async fn consumer_create(&self, members: &ConsumerMembers) -> Result<Settling<Issued>, Refusal> {
        self.add_consumer(members, Fixed::default()).await
    }
}

impl WorkspaceHandle<ManageBus> {
    /// Makes a consumer with an id or a secret that the caller chooses.
    pub async fn consumer_create_fixed(
        &self,
        members: &ConsumerMembers,
        fixed: Fixed<'_>,
    ) -> Result<Settling<Issued>, Refusal> {
        self.add_consumer(members, fixed).await
    }
}

impl<R> WorkspaceHandle<R> {
    async fn add_consumer(
        &self,
        members: &ConsumerMembers,
        fixed: Fixed<'_>,
    ) -> Result<Settling<Issued>, Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        bus.check_members(members, Purpose::Create)?;
        let mut consumer = Consumer::default();
        apply(members, &mut consumer);
        bus.set_push(&mut consumer, members, 1)?;
        NoticeMembers::from(members).apply(&mut consumer.notices, 1)?;
        let name = members.name.clone().unwrap_or_default();
        let issued = bus
            .connection_create(
                actor,
                Some(self.id()),
                &name,
                &Role::Consumer(consumer),
                details(members),
                fixed,
            )
            .await?;
        Ok(Settling {
            written: issued,
            settled_by: bus.filter_settled_by(),
        })
    }
}

impl QueueHandle<ControlQueue> {
    /// Changes a consumer; what is not given stays, a list that is given replaces the former. A change that changes
    /// nothing writes nothing. A filter holds for what is accepted from then on. It needs [`right_to_change`].
    ///
    /// # Errors
    ///
    /// `400 request.invalid`.
    pub async fn consumer_update(&self, members: &ConsumerMembers) -> Result<Settling<Connection>, Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        self.caller
            .authorize(right_to_change(members), self.key.workspace.as_str(), "")?;
        bus.check_members(members, Purpose::Change)?;
        let write = Write {
            action: "consumer.update".to_owned(),
            part: None,
            details: details(members),
        };
        let mut pause = None;
        if members.paused == Some(true) {
            let by = match &actor.person {
                Some(person) => person.clone(),
                None => bus.name_of(&actor.id).await,
            };
            pause = Some(Box::new(Pause {
                by: if by.is_empty() { actor.id.clone() } else { by },
                at: bus.ports.clock.now(),
            }));
        }
        let has_backlog = members.push_url == Some(None) && bus.may_have_backlog(&self.key).await;
        let filter_changed = AtomicBool::new(false);
        let connection = bus
            .connection_change(actor, &self.consumer, &write, |connection| {
                if let Some(name) = &members.name {
                    connection.name.clone_from(name);
                }
                if let Some(disabled) = members.disabled {
                    connection.disabled = disabled;
                }
                if let Role::Consumer(consumer) = &mut connection.role {
                    let mut changed = consumer.clone();
                    apply(members, &mut changed);
                    if changed.paused != consumer.paused {
                        changed.pause.clone_from(&pause);
                    }
                    bus.set_push(&mut changed, members, connection.version + 1)?;
                    NoticeMembers::from(members).apply(&mut changed.notices, connection.version + 1)?;
                    // The bus cannot count for a role that reads the queue itself.
                    if changed.push.is_some() || changed.reader_role_arn.is_some() {
                        changed.push_ended_at = None;
                    } else if consumer.push.is_some() && has_backlog {
                        changed.push_ended_at = Some(bus.ports.clock.now());
                    }
                    let filter = std::mem::replace(&mut changed.filter, consumer.filter.clone());
                    filter_changed.store(filter != changed.filter, Ordering::Relaxed);
                    changed.set_filter(filter, bus.ports.clock.now());
                    *consumer = changed;
                    let mut faults = Vec::new();
                    combinations_once(&mut faults, &consumer.filter);
                    refuse_faults(faults)?;
                }
                Ok(())
            })
            .await?;
        bus.keep_last_failure(&self.consumer, &connection).await;
        Ok(Settling {
            written: self.caller.redacted(connection),
            settled_by: bus
                .filter_settled_by()
                .filter(|_| filter_changed.load(Ordering::Relaxed)),
        })
    }
}

impl QueueHandle<ManageWorkspace> {
    /// Deletes a consumer, its queue and what waits in it.
    pub async fn consumer_delete(&self) -> Result<(), Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        bus.connection_delete(actor, &self.consumer).await?;
        let consumer = &self.consumer.id;
        if let Err(error) = bus.clear_push_attempts(consumer).await {
            tracing::warn!(%consumer, %error, "cannot remove a deleted consumer's push attempts; they expire in 3 days");
        }
        Ok(())
    }
}
