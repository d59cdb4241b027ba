//! A row of the table, without its payload.

use sqlx::mysql::MySqlRow;
use storybus_sender::envelope::{MAX_BUS_MESSAGE, for_bus};
use storybus_sender::message::{Group, Invalid, Key, Message, Target};

use super::TableError;
use super::server::column;
use crate::relay::BUS;

/// The columns that [`TableRow::read`] expects.
pub(super) const COLUMNS: &str = "id, target, message_key, order_group, state, taken_at, finished_at";

#[derive(Debug, Clone)]
pub(super) struct TableRow {
    pub(super) id: i64,
    pub(super) target: Vec<u8>,
    pub(super) key: Vec<u8>,
    pub(super) group: Option<Vec<u8>>,
    pub(super) state: String,
    pub(super) taken_at: Option<i64>,
    pub(super) finished_at: Option<i64>,
}

impl TableRow {
    pub(super) fn read(row: &MySqlRow) -> Result<Self, TableError> {
        Ok(Self {
            id: column(row, 0)?,
            target: column(row, 1)?,
            key: column(row, 2)?,
            group: column(row, 3)?,
            state: column(row, 4)?,
            taken_at: column(row, 5)?,
            finished_at: column(row, 6)?,
        })
    }

    /// What the outbox knows it by. An id would not do, because a restored table gives it to another row.
    pub(super) fn name(&self) -> Result<(Target, Key), Invalid> {
        Ok((Target::new(text(&self.target))?, Key::new(text(&self.key))?))
    }

    /// Without a group of its own, such a row is in that of its envelope's `correlation_id`.
    pub(super) fn is_for_bus(&self) -> bool {
        self.target == BUS.as_bytes()
    }

    pub(super) fn message(&self, content_type: Option<&[u8]>, body: Vec<u8>) -> Result<Message, Invalid> {
        let (target, key) = self.name()?;
        let group = match &self.group {
            Some(group) => Some(Group::new(text(group))?),
            // The bus refuses whatever is no envelope, so that needs no order.
            None if self.is_for_bus() && body.len() <= MAX_BUS_MESSAGE => {
                for_bus(target.clone(), body.clone()).ok().and_then(|it| it.group)
            }
            None => None,
        };
        let message = Message {
            target,
            key,
            group,
            body,
            content_type: content_type.map(text),
        };
        message.check().map(|()| message)
    }
}

pub(super) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
