//! Lists the consumers of every workspace, with the number of messages that wait for them:
//!
//! ```sh
//! cargo run -p storybus-client --example operate
//! ```
//!
//! Set STORYBUS_URL, STORYBUS_CLIENT_ID and STORYBUS_CLIENT_SECRET first.

use storybus_client::{BusConfig, Named as _, Operator};

// Visible outside of this file for the test that runs it.
#[expect(clippy::print_stdout, reason = "the result is for people")]
#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let operator = Operator::new(BusConfig::from_env()?)?;
    for workspace in operator.workspaces().all().await? {
        for consumer in operator.consumers(workspace.id()).all().await? {
            let queue = operator.queue(workspace.id(), consumer.id()).await?;
            println!("{} {}: {} waiting", workspace.name, consumer.name, queue.visible);
        }
    }
    Ok(())
}
