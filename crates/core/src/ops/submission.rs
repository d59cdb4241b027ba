//! Lets a form of the console act once, however often a browser sends it.

use std::time::Duration;

use super::refused_by_store;
use crate::bus::Bus;
use crate::domain::refusal::Refusal;
use crate::ports::Memo;

/// A repetition waits this often for the first request's result.
const POLLS: u32 = 25;
const POLL_EVERY: Duration = Duration::from_millis(200);

/// Whether a request was seen before.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Submission {
    /// It is the first. The caller acts, and then calls [`Bus::submission_end`].
    First,
    /// It was done, with this result.
    Done(String),
    /// The first request is still at work, or its process ended.
    Unknown,
}

impl Bus {
    /// Claims the request with this key. A repetition waits a few seconds for the first one's result.
    ///
    /// # Errors
    ///
    /// `503 bus.unavailable`.
    pub async fn submission_begin(&self, key: &str) -> Result<Submission, Refusal> {
        let memos = &*self.ports.memos;
        let memo = Memo::form_result(key);
        let unavailable = |error| refused_by_store("submission_begin", &error);
        for _ in 0..POLLS {
            let until = memo.expires_at(self.ports.clock.now());
            if memos.add(memo.key(), "", until).await.map_err(unavailable)? {
                return Ok(Submission::First);
            }
            match memo.text(memos).await.map_err(unavailable)? {
                Some(result) if !result.is_empty() => return Ok(Submission::Done(result)),
                _ => self.ports.clock.sleep(POLL_EVERY).await,
            }
        }
        Ok(Submission::Unknown)
    }

    /// Keeps the result, which is not empty. With `None`, a repetition acts.
    pub async fn submission_end(&self, key: &str, result: Option<&str>) {
        let memos = &*self.ports.memos;
        let memo = Memo::form_result(key);
        let written = match result {
            Some(result) => memo.put_text(memos, result, self.ports.clock.now()).await,
            None => memos.take(memo.key()).await.map(drop),
        };
        if let Err(error) = written {
            tracing::error!(%error, "the result of a form was not kept; a repetition will not act");
        }
    }
}
