//! A range of time, part by part. Damaged messages are reported and left out, so that a replay goes on behind them.

use std::ops::ControlFlow;

use bytes::Bytes;
use storybus_core::domain::archived::{Archived, Head, Part, Selection, TimeRange};
use storybus_core::domain::time::Millis;
use storybus_core::ports::archive::{PartBuilder, PartLimits};

use super::Look;
use super::block::Block;
use crate::error::Failure;
use crate::rows::{self, Rows as _, load_row, select_message};

impl Look<'_> {
    /// The workspace and the time of a damaged message are not known, so it counts until it was dropped.
    pub(super) fn deleted_until(&self) -> Result<Option<Millis>, Failure> {
        let sql = "SELECT max(at) FROM (SELECT trimmed_at AS at FROM workspace_number WHERE number = ?1
                                        UNION ALL SELECT found_at FROM damaged_message)";
        let until = self
            .view
            .find(sql, [self.workspace], |row| row.get::<_, Option<i64>>(0))?;
        Ok(until.flatten().map(Millis))
    }

    /// The next part of a range behind a place. A deleted message is a gap, unless it is from `expired` or earlier.
    pub(super) fn read(
        &self,
        range: TimeRange,
        after: i64,
        selection: &Selection,
        limits: PartLimits,
        expired: Millis,
    ) -> Result<Part, Failure> {
        let mut reading = Reading {
            range,
            after,
            selection,
            page: PartBuilder::new(limits),
        };
        let sql = "SELECT 1 FROM workspace_number WHERE number = ?1 AND trimmed_seq > ?2 AND trimmed_at >= ?3 AND trimmed_at > ?4";
        let trimmed = self
            .view
            .find(sql, [self.workspace, after, range.from.0, expired.0], |_| Ok(()))?;
        reading.page.part.has_gap = trimmed.is_some();
        if let ControlFlow::Break(end) = self.read_blocks(&mut reading)? {
            reading.page.part.end = end;
        } else if let ControlFlow::Break(end) = self.read_rows(&mut reading)? {
            reading.page.part.end = end;
        }
        Ok(reading.page.part)
    }

    /// Breaks with whether that was the end of the range.
    fn read_blocks(&self, reading: &mut Reading<'_>) -> Result<ControlFlow<bool>, Failure> {
        let first = Block::find(
            self.view,
            "INDEXED BY archive_block_at WHERE workspace = ?1 AND last_at >= ?2 ORDER BY last_at, id",
            [self.workspace, reading.range.from.0],
        )?;
        let Some(first) = first else {
            return Ok(ControlFlow::Continue(()));
        };
        let begin = first.first_seq.max(reading.after.saturating_add(1));
        let mut next = super::block_of(self.view, self.workspace, begin)?;
        if next.is_none() {
            next = Block::behind(self.view, self.workspace, begin)?;
        }
        while let Some(block) = next {
            if block.first_at >= reading.range.to {
                return Ok(ControlFlow::Break(true));
            }
            let read = self.read_block(block, reading);
            match self.view.unless_damaged(read)? {
                Some(flow) if flow.is_break() => return Ok(flow),
                Some(_) => {}
                None => reading.pass(block.last_seq),
            }
            next = Block::behind(self.view, self.workspace, block.last_seq)?;
        }
        Ok(ControlFlow::Continue(()))
    }

    fn read_block(&self, block: Block, reading: &mut Reading<'_>) -> Result<ControlFlow<bool>, Failure> {
        let heads = block.heads(self.view)?;
        for head in heads.iter() {
            let place = head?;
            if place.seq <= reading.after {
                continue;
            }
            let flow = reading.offer(
                place.published_at,
                place.body.len(),
                || heads.head(&place),
                || {
                    let message = self.view.blocks().message(self.view, block, place.seq)?;
                    Ok(message.ok_or_else(|| block.damaged("its heads"))?.body)
                },
            )?;
            if flow.is_break() {
                return Ok(flow);
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    fn read_rows(&self, reading: &mut Reading<'_>) -> Result<ControlFlow<bool>, Failure> {
        let sql = "SELECT seq, published_at FROM message INDEXED BY message_workspace WHERE workspace = ?1 AND seq > ?2 ORDER BY seq";
        let mut statement = self.view.prepare(sql)?;
        let mut found = statement.query([self.workspace, reading.after])?;
        while let Some(row) = found.next()? {
            let seq = row.get(0)?;
            if rows::millis(row, 1)? < reading.range.from {
                continue;
            }
            let Some(Archived { head, body }) = self
                .view
                .unless_damaged(load_row(
                    self.view,
                    select_message!("message"),
                    self.workspace,
                    seq,
                ))?
                .flatten()
            else {
                reading.pass(seq);
                continue;
            };
            let flow = reading.offer(head.published_at, body.len(), || Ok(head), || Ok(body))?;
            if flow.is_break() {
                return Ok(flow);
            }
        }
        Ok(ControlFlow::Continue(()))
    }
}

/// A part in the making.
struct Reading<'s> {
    range: TimeRange,
    after: i64,
    selection: &'s Selection,
    page: PartBuilder,
}

impl Reading<'_> {
    /// Goes on behind damage.
    fn pass(&mut self, seq: i64) {
        self.page.part.last = Some(rows::position(seq));
        self.page.part.has_gap = true;
    }

    /// Looks at the next message. Breaks before one that is behind the range, or does not fit.
    fn offer(
        &mut self,
        at: Millis,
        body_len: usize,
        head: impl FnOnce() -> Result<Head, Failure>,
        body: impl FnOnce() -> Result<Bytes, Failure>,
    ) -> Result<ControlFlow<bool>, Failure> {
        if at < self.range.from {
            return Ok(ControlFlow::Continue(()));
        }
        if at >= self.range.to {
            return Ok(ControlFlow::Break(true));
        }
        if self.page.is_full() {
            return Ok(ControlFlow::Break(false));
        }
        let head = head()?;
        let position = head.position.clone();
        if self.selection.matches(&head.attributes, &head.about) {
            if !self.page.budget.take(body_len) {
                return Ok(ControlFlow::Break(false));
            }
            self.page.part.messages.push(Archived { head, body: body()? });
        }
        self.page.advance(position, at);
        Ok(ControlFlow::Continue(()))
    }
}
