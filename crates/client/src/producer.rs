//! Publishes messages.

use std::sync::Arc;

use serde::Deserialize;
use storybus_protocol::id::MessageId;

use crate::connection::{Call, Connection, Failed, RequestTraces, settings};
use crate::error::Error;
use crate::http::Reply;
use crate::resend::{KnownRestore, ResentMessage};
use crate::story_order::StoryOrder;
use crate::text::is_object;
use crate::verdict::{self, Reason, Verdict};

/// Publishes messages as a producer.
///
/// ```no_run
/// # async fn run(envelope: Vec<u8>) -> Result<(), Box<dyn std::error::Error>> {
/// use storybus_client::{BusConfig, Producer, Secret};
///
/// let config = BusConfig::new("https://bus.example/v1/", "p1a2b3c4", Secret::new("…"));
/// let producer = Producer::new(config)?;
/// let published = producer.publish(&envelope).await?;
/// println!("{} is published", published.message_id);
/// # Ok(())
/// # }
/// ```
///
/// A clone shares the connections, the access token and the order of each story.
#[derive(Clone)]
pub struct Producer(pub(crate) Connection, pub(crate) Arc<StoryOrder>);

settings!(Producer);

impl From<Connection> for Producer {
    fn from(connection: Connection) -> Self {
        Self(connection, Arc::default())
    }
}

/// A published message: the bus has stored it, and put it into the queue of every consumer that
/// receives it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Published {
    /// Its id.
    pub message_id: String,
    /// Whether the bus had already published it, in an earlier attempt or call.
    pub duplicate: bool,
    /// The schema that the payload was checked against. `None` for a message type without one, and for
    /// a duplicate.
    pub family: Option<String>,
    /// What the bus noticed but accepted.
    pub tolerated: Vec<Reason>,
}

impl Producer {
    /// Publishes an envelope. It returns when the message is published.
    ///
    /// If there is no answer, or the bus is busy, it sends the same bytes again until
    /// [`patience`](Self::patience) is over. The bus recognises the message by its `message_id` and
    /// publishes it once. After [`Error::Unavailable`] the same envelope can be published again at any
    /// time within 7 days.
    ///
    /// Concurrent calls for one story go in the order in which they were first polled. If one ends with
    /// [`Error::Unavailable`] or is dropped in mid-flight, those that wait for it end so without being sent.
    pub async fn publish(&self, envelope: impl AsRef<[u8]> + Send) -> Result<Published, Error> {
        let envelope = envelope.as_ref();
        let turn = self.1.turn(&[envelope]).await?;
        let result = self.submit(ResentMessage::new(envelope, None), None).await;
        turn.end(std::slice::from_ref(&result));
        result
    }

    /// Checks an envelope as [`publish`](Self::publish) would now, and publishes nothing.
    pub async fn validate(&self, envelope: impl AsRef<[u8]> + Send) -> Result<Published, Error> {
        let envelope = envelope.as_ref();
        let id = message_id_of(envelope);
        self.until_answered(&Call::validate(envelope), id.as_deref(), true)
            .await
    }

    /// Reads a story's last published snapshot, byte for byte, to build the next one on it. `None` if the
    /// bus keeps none, or this producer may not publish snapshots. On AWS it can be some seconds late.
    pub async fn snapshot(&self, story_id: &str) -> Result<Option<String>, Error> {
        self.0.snapshot(story_id).await
    }

    /// The producer's activity, and the state of its messages.
    #[must_use]
    pub fn own_messages(&self) -> crate::OwnMessages {
        crate::OwnMessages::new(&self.0)
    }

    pub(crate) async fn submit(
        &self,
        message: ResentMessage<'_>,
        restore: Option<&KnownRestore>,
    ) -> Result<Published, Error> {
        let id = message_id_of(message.envelope);
        let call = Call::publish(message.envelope, id.as_deref())
            .known_restore(restore)
            .story_epochs(message.story_epoch.as_slice())
            .traces(RequestTraces::OfMessage(message.trace));
        self.until_answered(&call, id.as_deref(), false).await
    }

    async fn until_answered(
        &self,
        call: &Call<'_>,
        id: Option<&str>,
        dry_run: bool,
    ) -> Result<Published, Error> {
        let mut retries = self.0.retries(true);
        loop {
            let reply = self.0.call(call).await;
            match reply.and_then(|reply| published(&reply, id, dry_run)) {
                Ok(published) => return Ok(published),
                Err(failed) => retries.after(failed).await?,
            }
        }
    }
}

/// Reads a successful answer to the message with this id.
pub(crate) fn published(reply: &Reply, id: Option<&str>, dry_run: bool) -> Result<Published, Failed> {
    match verdict::read_run(reply.status, &reply.body, id, dry_run) {
        Verdict::Accepted {
            message_id,
            family,
            tolerated,
        } => Ok(Published {
            message_id,
            duplicate: false,
            family,
            tolerated,
        }),
        Verdict::Duplicate { message_id } => Ok(Published {
            message_id,
            duplicate: true,
            family: None,
            tolerated: Vec::new(),
        }),
        // Such as a login page. The next answer may come from the bus.
        Verdict::Refused { first, .. } => Err(Failed {
            temporary: true,
            ..Failed::not_a_bus(first.message)
        }),
    }
}

/// The `message_id` of an envelope; `None` if it has none that is valid.
#[must_use]
pub fn message_id_of(envelope: &[u8]) -> Option<String> {
    #[derive(Deserialize)]
    struct Envelope {
        message_id: String,
    }
    if !is_object(envelope) {
        return None;
    }
    let id = serde_json::from_slice::<Envelope>(envelope).ok()?.message_id;
    id.parse::<MessageId>().ok().map(|_| id)
}
