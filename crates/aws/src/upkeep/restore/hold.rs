//! Reads the hold after a restore from the main table, for commands that have no operator's login.
//!
//! The SQS queues are not restored. If a story was erased or a consumer was disabled after the
//! backup was made, the restored table does not know that. So the functions deliver nothing until
//! an operator has repeated such changes, and has resumed the bus.

use storybus_core::domain::connection::Connection;
use storybus_core::ports::StoreError;
use storybus_protocol::id::ConnectionKind;

use crate::Aws;
use crate::dynamodb::item::Attributes as _;
use crate::dynamodb::keys;
use crate::dynamodb::query::Range;
use crate::ports::workspaces;

impl Aws {
    /// Whether the bus is held.
    ///
    /// # Errors
    ///
    /// A call failed, or a workspace cannot be read.
    pub async fn is_held(&self) -> Result<bool, StoreError> {
        for item in self.range(Range::of(keys::WORKSPACES)).await? {
            if workspaces::read(&item)?.is_held() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The consumers that a hold does not stop, because a role may read their queues directly.
    ///
    /// # Errors
    ///
    /// A call failed, or a consumer cannot be read.
    pub async fn direct_readers(&self) -> Result<Vec<Connection>, StoreError> {
        let mut consumers: Vec<Connection> = Vec::new();
        for workspace in self.range(Range::of(keys::WORKSPACES)).await? {
            let list = keys::connections_of(Some(&workspace.need_parsed("sk")?), ConnectionKind::Consumer);
            let mut wanted = Vec::new();
            for member in self.range(Range::of(list)).await? {
                wanted.push(keys::connection(member.need_text("sk")?));
            }
            for item in self.items(wanted).await? {
                consumers.push(item.need_json("doc")?);
            }
        }
        consumers.retain(|consumer| consumer.has_direct_reader() && !consumer.disabled);
        Ok(consumers)
    }
}
