//! The reads with which a step's claims begin: which targets have work, and the due messages of the busy ones.

use std::collections::HashMap;

use storybus_protocol::time::Millis;

use super::super::OutboxError;
use super::super::conn::{Reply, Row, Statement};
use super::ClaimRequest;
use super::due::FirstLook;
use super::targets::{self, TARGETS, TargetBacklog};

/// The reads. By default, it only asks which targets have work.
#[derive(Default)]
pub(super) struct BacklogSurvey<'a> {
    looks: Vec<(&'a str, FirstLook<'a>)>,
}

/// What they have found, by target.
pub(super) struct SurveyResult {
    pub(super) backlogs: HashMap<String, TargetBacklog>,
    pub(super) due: HashMap<String, Vec<Row>>,
}

impl<'a> BacklogSurvey<'a> {
    pub(super) fn new(requests: &[ClaimRequest<'a>], now: Millis) -> Self {
        let busy = requests.iter().filter(|it| it.is_busy && !it.prefers_newest);
        let looks = busy.map(|it| (it.target, FirstLook::new(it, now))).collect();
        Self { looks }
    }

    pub(super) fn statements(&self) -> Vec<Statement<'_>> {
        let looks = self.looks.iter().flat_map(|(_, look)| look.statements());
        Vec::from_iter(std::iter::once((&*TARGETS, &[][..])).chain(looks))
    }

    pub(super) fn read(&self, replies: Vec<Reply>) -> Result<SurveyResult, OutboxError> {
        let mut replies = replies.into_iter();
        let backlogs = targets::backlogs(&replies.next().unwrap_or_default().rows)?;
        let looks = self.looks.iter();
        let due = looks
            .map(|(target, look)| ((*target).to_owned(), look.rows(&mut replies)))
            .collect();
        Ok(SurveyResult { backlogs, due })
    }
}
