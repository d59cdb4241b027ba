//! A workspace for one test, with a producer and a consumer.

use std::time::Duration;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use storybus_client::http::Authorities;
use storybus_client::ports::{Clock as _, SystemClock};
use storybus_client::text::percent_encoded;
use storybus_client::{BusConfig, Consumer, Error, Operator, Producer, Secret};
use storybus_protocol::id::{CorrelationId, MessageId};

use crate::envelope::{TestEnvelope, random_uuid};
use crate::error::{VerifyError, until_answered};

/// How long a new queue may take to deliver its first message.
const FIRST_DELIVERY: Duration = Duration::from_secs(90);
/// How long the archive may lack a message on AWS: a batch that failed once returns within six minutes.
pub(crate) const ARCHIVE_DELAY: Duration = Duration::from_secs(360 + 90);
/// So high that only a rejection makes a dead letter.
const MAX_RECEIVES: u32 = 1000;

/// A workspace under a new name. Call [`remove`](Self::remove) however the test ends.
pub struct ScratchWorkspace {
    operator: Operator,
    name: String,
    pub(crate) patience: Duration,
}

/// The clients of a [`ScratchWorkspace`]. Each call makes one attempt.
pub struct ScratchClients {
    pub(crate) tenant: String,
    pub(crate) system_id: String,
    /// One client twice, sharing no connection, so that they can race.
    pub(crate) producers: [Producer; 2],
    pub(crate) consumer: Consumer,
    /// The story of the messages that only test whether the queue works.
    pub(crate) warm_up_story: CorrelationId,
}

#[derive(Deserialize)]
struct CreatedWorkspace {
    tenant: String,
}

#[derive(Deserialize)]
struct CreatedClient {
    client_id: String,
    client_secret: String,
    #[serde(default)]
    system_ids: Vec<String>,
}

fn unique_suffix() -> String {
    random_uuid()[..4]
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

impl ScratchWorkspace {
    /// Chooses a name for this command's workspace. Each request is repeated for `patience`.
    #[must_use]
    pub fn new(operator: Operator, command: &str, patience: Duration) -> Self {
        Self {
            operator: operator.patience(Duration::ZERO),
            name: format!("storybus {command} {}", unique_suffix()),
            patience,
        }
    }

    /// Whether `verify` or `deploy-check` has chosen this name.
    #[must_use]
    pub fn is_scratch_name(name: &str) -> bool {
        let suffix = (name.strip_prefix("storybus verify ")).or(name.strip_prefix("storybus deploy-check "));
        suffix.is_some_and(|it| it.len() == 8 && it.bytes().all(|byte| byte.is_ascii_hexdigit()))
    }

    /// Its name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Creates the workspace and its clients.
    pub async fn create(&self, url: &str, authorities: &Authorities) -> Result<ScratchClients, VerifyError> {
        let CreatedWorkspace { tenant } = self
            .post("create a workspace", "", || json!({"name": self.name}))
            .await?;
        let restore = self
            .get("look for a restore", &format!("/{tenant}/restore"))
            .await?;
        if restore["open"]["held"] == true {
            let why =
                "the bus is held after a restore, and takes no message until `storybus restores resume`";
            return Err(VerifyError::Stalled(why.to_owned()));
        }
        // A system belongs to one producer, which may be that of an attempt whose answer was lost.
        let members = || json!({"name": "producer", "system_ids": [format!("test-{}", unique_suffix())], "message_types": ["*"]});
        let mut producer: CreatedClient = self
            .post("create a producer", &format!("/{tenant}/producers"), members)
            .await?;
        // No filter, because on AWS one takes up to 15 minutes.
        let members = || json!({"name": "consumer", "max_receives": MAX_RECEIVES});
        let consumer: CreatedClient = self
            .post("create a consumer", &format!("/{tenant}/consumers"), members)
            .await?;
        let config = |client: &CreatedClient| {
            BusConfig::new(url, &client.client_id, Secret::new(&client.client_secret))
        };
        let connect = || Producer::with_authorities(config(&producer), authorities);
        Ok(ScratchClients {
            tenant,
            producers: [connect()?, connect()?].map(|it| it.patience(Duration::ZERO)),
            consumer: Consumer::with_authorities(config(&consumer), authorities)?
                .patience(Duration::ZERO)
                .wait(Duration::from_secs(1)),
            system_id: producer.system_ids.pop().unwrap_or_default(),
            warm_up_story: CorrelationId::from_bytes(random_uuid()),
        })
    }

    /// Publishes until a message arrives, because a new subscription on AWS may miss the first ones.
    /// Returns the envelope that arrived.
    pub async fn warm_up(&self, clients: &ScratchClients) -> Result<String, VerifyError> {
        let consumer = clients.consumer.clone().visibility(Duration::from_secs(10));
        // Each empty receive takes a second, and an outage does not count.
        for sequence_number in 1..=FIRST_DELIVERY.as_secs().cast_signed() {
            let id = MessageId::from_bytes(random_uuid());
            let body =
                TestEnvelope::new(&clients.system_id, id, clients.warm_up_story).snapshot(sequence_number, 1);
            until_answered("publish", self.patience, async || {
                clients.producers[0].publish(&body).await
            })
            .await?;
            let messages =
                until_answered("receive", self.patience, async || consumer.receive().await).await?;
            if let Some(first) = messages.first() {
                until_answered("acknowledge", self.patience, async || {
                    consumer.ack(&messages).await
                })
                .await?;
                return Ok(first.envelope().to_owned());
            }
        }
        Err(VerifyError::Stalled(format!(
            "no accepted message reached the consumer's queue within {} s: look at the bus's log and alarms",
            FIRST_DELIVERY.as_secs()
        )))
    }

    /// Checks that a published envelope is a duplicate now, and waits until it is in the archive.
    pub async fn check_remembered(
        &self,
        clients: &ScratchClients,
        envelope: &str,
    ) -> Result<(), VerifyError> {
        let publish = async || clients.producers[0].publish(envelope).await;
        let answer = until_answered("publish again", self.patience, publish).await?;
        if !answer.duplicate {
            return Err(VerifyError::Stalled(format!(
                "the bus accepted the message {} twice: look at its log",
                answer.message_id
            )));
        }
        let route = format!("/{}/messages/{}", clients.tenant, answer.message_id);
        for _ in 0..ARCHIVE_DELAY.as_secs() {
            if self.get("trace a message", &route).await?["archived"] == true {
                return Ok(());
            }
            SystemClock.sleep(Duration::from_secs(1)).await;
        }
        Err(VerifyError::Stalled(format!(
            "the message did not reach the archive within {} s: look at the log of the function archive",
            ARCHIVE_DELAY.as_secs()
        )))
    }

    /// Removes the workspaces of this name with their clients: more than one, if the answer to the
    /// creation was lost.
    pub async fn remove(&self) -> Result<(), VerifyError> {
        let mut query = "?limit=1000".to_owned();
        loop {
            let page = self.get("list the workspaces", &query).await?;
            let ours = page["tenants"]
                .as_array()
                .into_iter()
                .flatten()
                .filter(|it| it["name"] == self.name);
            for tenant in ours.filter_map(|it| it["tenant"].as_str()) {
                for kind in ["consumers", "producers"] {
                    let route = format!("/{tenant}/{kind}");
                    let clients = self.get("list the clients", &route).await?;
                    for id in clients[kind]
                        .as_array()
                        .into_iter()
                        .flatten()
                        .filter_map(|it| it["client_id"].as_str())
                    {
                        self.delete(&format!("{route}/{id}")).await?;
                    }
                }
                self.delete(&format!("/{tenant}")).await?;
            }
            let Some(next) = page["next"].as_str() else {
                return Ok(());
            };
            query = format!("?limit=1000&after={}", percent_encoded(next));
        }
    }

    pub(crate) async fn get(&self, action: &str, route: &str) -> Result<Value, VerifyError> {
        until_answered(action, self.patience, async || {
            self.operator.get(&format!("admin/tenants{route}")).await
        })
        .await
    }

    /// Also repeats after a lost answer: a second client or job goes with the workspace.
    pub(crate) async fn post<T: DeserializeOwned>(
        &self,
        action: &str,
        route: &str,
        body: impl Fn() -> Value,
    ) -> Result<T, VerifyError> {
        until_answered(action, self.patience, async || {
            self.operator
                .post(&format!("admin/tenants{route}"), &body())
                .await
        })
        .await
    }

    async fn delete(&self, route: &str) -> Result<(), VerifyError> {
        let delete = async || match self.operator.delete(&format!("admin/tenants{route}")).await {
            Err(Error::Rejected(rejection))
                if rejection.status == 404 && !rejection.violations.is_empty() =>
            {
                Ok(())
            }
            deleted => deleted,
        };
        until_answered("delete the workspace", self.patience, delete).await
    }
}
