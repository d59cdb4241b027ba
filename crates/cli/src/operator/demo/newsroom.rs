//! The demo's workspace and clients. A run creates what is missing, and gets new secrets for the rest.

use std::time::Duration;

use storybus_client::ClientRef;
use storybus_client::http::Authorities;
use storybus_client::{BusConfig, Consumer, Producer, Secret};
use storybus_protocol::admin::{ConsumerMembers, ProducerMembers, TenantMembers};
use storybus_protocol::demo::{DEMO_CONSUMERS, DEMO_WORKSPACE};

use crate::exit::Failure;
use crate::operator::api::Api;
use crate::output;

const PRODUCER: &str = "newsroom systems";
const SYSTEMS: [&str; 4] = ["planning", "media", "playout", "standards"];
/// What to do after a lost answer.
const RUN_AGAIN: &str = "storybus demo";

pub(super) struct DemoConsumer {
    pub(super) name: &'static str,
    pub(super) id: String,
    pub(super) client: Consumer,
}

pub(super) struct DemoNewsroom {
    pub(super) workspace: String,
    pub(super) producer: Producer,
    pub(super) consumers: Vec<DemoConsumer>,
}

pub(super) fn system_id(system: &str) -> String {
    format!("coast-{system}")
}

pub(super) fn find_workspace(api: &Api) -> Result<Option<String>, Failure> {
    let all = api.call(api.operator.workspaces().all())?.entries;
    let own = all.iter().filter(|workspace| workspace.name == DEMO_WORKSPACE);
    Ok(own
        .min_by_key(|workspace| workspace.created_at)
        .map(|workspace| workspace.tenant.to_string()))
}

/// Keeps the newest secret, which another run may still use.
fn rotate_secret(api: &Api, client: ClientRef<'_>) -> Result<String, Failure> {
    if let [oldest, _, ..] = &api.call(api.operator.secrets(client).all())?.entries[..] {
        api.call(api.operator.delete_secret(client, oldest.secret_id.as_str()))?;
    }
    Ok(api
        .call_once(api.operator.create_secret(client), RUN_AGAIN)?
        .client_secret
        .0
        .clone())
}

fn producer_login(api: &Api, workspace: &str) -> Result<(String, String), Failure> {
    if let Some(found) = api.call(api.operator.producers(workspace).find(PRODUCER))?.only() {
        let id = found.client_id.as_str();
        return Ok((
            id.to_owned(),
            rotate_secret(api, ClientRef::Producer(workspace, id))?,
        ));
    }
    let members = ProducerMembers {
        name: Some(PRODUCER.to_owned()),
        system_ids: Some(SYSTEMS.map(system_id).to_vec()),
        message_types: Some(vec!["*".to_owned()]),
        ..ProducerMembers::default()
    };
    let created = api.call_once(api.operator.create_producer(workspace, &members), RUN_AGAIN)?;
    Ok((
        created.client.client_id.to_string(),
        created.client_secret.0.clone(),
    ))
}

fn consumer_login(api: &Api, workspace: &str, name: &str) -> Result<(String, String), Failure> {
    if let Some(found) = api.call(api.operator.consumers(workspace).find(name))?.only() {
        let id = found.client_id.as_str();
        return Ok((
            id.to_owned(),
            rotate_secret(api, ClientRef::Consumer(workspace, id))?,
        ));
    }
    // No filter, because on AWS one takes up to 15 minutes.
    let members = ConsumerMembers {
        name: Some(name.to_owned()),
        ..ConsumerMembers::default()
    };
    let created = api.call_once(api.operator.create_consumer(workspace, &members), RUN_AGAIN)?;
    Ok((
        created.client.client_id.to_string(),
        created.client_secret.0.clone(),
    ))
}

impl DemoNewsroom {
    pub(super) fn open(api: &Api, authorities: &Authorities) -> Result<Self, Failure> {
        let members = TenantMembers {
            name: Some(DEMO_WORKSPACE.to_owned()),
            ..TenantMembers::default()
        };
        let workspace = match find_workspace(api)? {
            Some(id) => id,
            None => api
                .call_once(api.operator.create_workspace(&members), RUN_AGAIN)?
                .tenant
                .to_string(),
        };
        let config = |id: &str, secret: &str| BusConfig::new(&api.url, id, Secret::new(secret));
        let mut consumers = Vec::new();
        for name in DEMO_CONSUMERS {
            let (id, secret) = consumer_login(api, &workspace, name)?;
            let client =
                Consumer::with_authorities(config(&id, &secret), authorities).map_err(Failure::unusable)?;
            let client = client
                .wait(Duration::ZERO)
                .on_retry(|retry| output::again(retry.reason, retry.pause));
            consumers.push(DemoConsumer { name, id, client });
        }
        let (id, secret) = producer_login(api, &workspace)?;
        let producer =
            Producer::with_authorities(config(&id, &secret), authorities).map_err(Failure::unusable)?;
        Ok(Self {
            workspace,
            producer: producer.on_retry(|retry| output::again(retry.reason, retry.pause)),
            consumers,
        })
    }
}

/// Returns whether there was a workspace.
pub(super) fn remove(api: &Api) -> Result<bool, Failure> {
    let Some(workspace) = find_workspace(api)? else {
        return Ok(false);
    };
    for consumer in api.call(api.operator.consumers(&workspace).all())?.entries {
        api.call(
            api.operator
                .delete_consumer(&workspace, consumer.client_id.as_str()),
        )?;
    }
    for producer in api.call(api.operator.producers(&workspace).all())?.entries {
        api.call(
            api.operator
                .delete_producer(&workspace, producer.client_id.as_str()),
        )?;
    }
    api.call(api.operator.delete_workspace(&workspace)).map(|()| true)
}
