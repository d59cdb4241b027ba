//! Saves a story that another system also changes. This system's ids begin with `ncs-`.

use std::error::Error;

use serde_json::{Value, json};
use sqlx::{Connection as _, SqliteConnection};
use storybus_client::{BusConfig, Producer};
use storybus_sender::envelope::Built;
use storybus_sender::outbox::Conn;
use storybus_sender::{StoryOutbox, Target};

/// The lists that both systems add to, with the id of an entry.
const SHARED_LISTS: [(&str, &str); 3] = [
    ("editorial_gates", "gate_id"),
    ("compliance", "flag_id"),
    ("assets", "asset_id"),
];

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let system = json!({"system_id": "demo-ncs", "system_type": "ncs"});
    let stories = StoryOutbox::new(Target::new("bus")?, system);
    let mut database = SqliteConnection::connect("sqlite:planning.db").await?;
    stories.create_table(&mut database).await?;

    let snapshot = Producer::new(BusConfig::from_env()?)?.snapshot("ferry").await?;
    let own = json!({"story_id": "ferry", "slug": "FERRY", "headline": "Strike", "story_type": "PLANNED"});
    let mut transaction = database.begin_with("BEGIN IMMEDIATE").await?;
    let snapshot = snapshot.as_deref().map(str::as_bytes);
    save_shared(&stories, Conn::from(&mut *transaction), snapshot, own).await?;
    Ok(transaction.commit().await?)
}

/// `snapshot` is the bus's last one. The members that `state` lacks stay as they are, and `null` empties one.
pub(crate) async fn save_shared(
    stories: &StoryOutbox,
    mut transaction: Conn<'_>,
    snapshot: Option<&[u8]>,
    mut state: Value,
) -> Result<Option<Built>, Box<dyn Error>> {
    if let Some(snapshot) = snapshot {
        stories.adopt(transaction.reborrow(), snapshot).await?;
        let theirs = serde_json::from_slice::<Value>(snapshot)?["payload"].take();
        for (list, id) in SHARED_LISTS {
            let Some(entries) = theirs[list].as_array() else {
                continue;
            };
            let is_own = |it: &Value| it[id].as_str().is_some_and(|id| id.starts_with("ncs-"));
            let others = entries.iter().filter(|it| !is_own(it));
            let own = state[list].as_array().into_iter().flatten();
            state[list] = others.chain(own).cloned().collect();
        }
        for (name, value) in theirs.as_object().into_iter().flatten() {
            if state.get(name).is_none() {
                state[name] = value.clone();
            }
        }
    }
    Ok(stories.save(transaction, &state).await?)
}
