//! From the outbox to the end: what became of a file's message.

use std::collections::VecDeque;
use std::ffi::{OsStr, OsString};
use std::fs::{self, ReadDir};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use storybus_sender::message::Key;
use storybus_sender::outbox::{Entry, State};
use storybus_sender::ports::Clock;

use super::answer::{Answer, Fault, is_about};
use super::changes::{DoneFile, Stamp};
use super::folder::{End, answer_of, put, remove_answer};
use super::{Spool, key_folder};
use crate::relay::{REST_AFTER_SWEEP, RESTS_PER_SWEEP};

/// How many of those that wait are looked up at once.
pub(super) const SLICE: usize = 200;
/// What one lookup counts for at most. The rest was a wait, as for a lock, which has cost the database nothing.
const LONGEST_LOOKUP: Duration = Duration::from_secs(1);
/// The rule of a file whose message the outbox does not know.
const FORGOTTEN: &str = "outbox.forgotten";

/// A look at everything that waits, a slice at a time: for what another relay has sent, an operator has changed, or an earlier run has left.
#[derive(Debug, Default)]
pub(super) struct Sweep {
    /// With the time that its lookups have taken.
    under_way: Option<(ReadDir, Duration)>,
    /// The folders that it has listed, and not settled yet.
    listed: VecDeque<String>,
    /// Not before, by the steady clock.
    next_at: Duration,
    /// The last one could not be settled.
    failing: bool,
    /// Why a file could not be moved to its end, such as a full disk. It lasts until a whole look has had no such fault.
    pub(super) disk_fault: Option<String>,
    has_disk_fault_in_look: bool,
}

/// The files in a folder of `sending`, and what the outbox has under their key.
struct Waiting {
    names: Vec<OsString>,
    key: Key,
    entry: Option<Entry>,
}

impl Spool {
    /// Tells of a file that could not be settled.
    pub(super) fn stays(&mut self, key: &str, error: &anyhow::Error) {
        if error.is::<io::Error>() {
            self.sweep.disk_fault = Some(format!("{error:#}"));
            self.sweep.has_disk_fault_in_look = true;
        }
        tracing::warn!(
            target_name = self.target.as_str(),
            key,
            error = format!("{error:#}"),
            "a file stays in sending/ for now"
        );
    }

    /// Takes the next slice. Whether there is more to do at once.
    pub(super) async fn sweep(&mut self) -> Result<bool> {
        let now = self.clock.elapsed();
        if now < self.sweep.next_at {
            return Ok(false);
        }
        if self.sweep.listed.is_empty() && !self.list_slice()? {
            return Ok(false);
        }
        let places = Vec::from(self.sweep.listed.clone());
        let mut began = self.clock.elapsed();
        let found = match self.look_up(&places).await {
            Ok(found) => found,
            Err(error) => {
                self.stays(&places[0], &error);
                self.sweep.next_at = self.clock.elapsed() + REST_AFTER_SWEEP;
                return Ok(false);
            }
        };
        for (place, waiting) in places.iter().zip(found) {
            self.sweep.listed.pop_front();
            let settled = self.settle_folder(place, waiting).await;
            let ended = self.clock.elapsed();
            if let Some((_, took)) = &mut self.sweep.under_way {
                *took += ended.saturating_sub(began).min(LONGEST_LOOKUP);
            }
            began = ended;
            let Err(error) = settled else {
                self.sweep.failing = false;
                continue;
            };
            self.stays(place, &error);
            // One that always fails must not stop those behind it. A second in a row looks like a disk that fails: after a rest it goes on behind
            // that one.
            if std::mem::replace(&mut self.sweep.failing, true) {
                self.sweep.next_at = ended + REST_AFTER_SWEEP;
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Lists the next folders of a look. Returns false if the look is over.
    fn list_slice(&mut self) -> Result<bool> {
        let (mut entries, took) = match self.sweep.under_way.take() {
            Some(under_way) => under_way,
            None => (self.folder.list_sending()?, Duration::ZERO),
        };
        while self.sweep.listed.len() < SLICE
            && let Some(entry) = entries.next()
        {
            let entry =
                entry.inspect_err(|_| self.sweep.next_at = self.clock.elapsed() + REST_AFTER_SWEEP)?;
            self.sweep.listed.extend(entry.file_name().into_string().ok());
        }
        if !self.sweep.listed.is_empty() {
            self.sweep.under_way = Some((entries, took));
            return Ok(true);
        }
        self.sweep.next_at = self.clock.elapsed() + REST_AFTER_SWEEP.max(took * RESTS_PER_SWEEP);
        if !std::mem::take(&mut self.sweep.has_disk_fault_in_look) {
            self.sweep.disk_fault = None;
        }
        Ok(false)
    }

    /// Moves the files of these keys to their end, if the outbox has one. Returns whether all could be settled. An
    /// error is the database's, and those of single files are logged.
    pub(super) async fn settle(&mut self, keys: &[String]) -> Result<bool> {
        let places = Vec::from_iter(keys.iter().map(|key| key_folder::name(key)));
        let mut has_all = true;
        for ((key, place), waiting) in keys.iter().zip(&places).zip(self.look_up(&places).await?) {
            if let Err(error) = self.settle_folder(place, waiting).await {
                self.stays(key, &error);
                has_all = false;
            }
        }
        Ok(has_all)
    }

    /// What waits in each of these folders of `sending`, with one query.
    async fn look_up(&self, places: &[String]) -> Result<Vec<Result<Option<Waiting>>>> {
        let mut found = Vec::from_iter(places.iter().map(|place| self.list_folder(place)));
        let keys = Vec::from_iter(found.iter().flatten().flatten().map(|waiting| &waiting.key));
        let entries = self.outbox.show_all(&self.target, &keys).await?;
        for result in &mut found {
            if let Ok(Some(waiting)) = result {
                match entries.get(waiting.key.as_str()).cloned().transpose() {
                    Ok(entry) => waiting.entry = entry,
                    Err(error) => *result = Err(error.into()),
                }
            }
        }
        Ok(found)
    }

    /// `None`: it has no file of a message.
    fn list_folder(&self, place: &str) -> Result<Option<Waiting>> {
        self.beat();
        let names = self.folder.waiting(place)?;
        if names.is_empty() {
            // Nothing waits, or a run ended after the last file had been moved.
            return match self.folder.clear(place) {
                Err(error) if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                    Err(error.into())
                }
                _ => Ok(None),
            };
        }
        let key = Key::new(key_folder::key(&self.folder.sending(), place)?).ok();
        Ok(key.map(|key| Waiting {
            names,
            key,
            entry: None,
        }))
    }

    async fn settle_folder(&mut self, place: &str, waiting: Result<Option<Waiting>>) -> Result<()> {
        self.beat();
        let Some(Waiting { names, key, entry }) = waiting? else {
            return Ok(());
        };
        let is_unfinished = |entry: &&Entry| matches!(entry.state, State::Pending | State::Parked);
        if let Some(entry) = entry.as_ref().filter(is_unfinished) {
            return names
                .iter()
                .try_for_each(|name| self.update_answer(place, name, entry));
        }
        for name in names {
            let path = self.folder.sending().join(place).join(&name);
            match &entry {
                Some(entry) => self.finish(&path, &name, entry, Answer::of(entry)).await?,
                None => self.fail_forgotten(&path, &name, key.as_str())?,
            }
        }
        Ok(self.folder.clear(place)?)
    }

    /// A file has an answer next to it while its message is parked, and none while that is pending.
    fn update_answer(&self, place: &str, name: &OsStr, entry: &Entry) -> Result<()> {
        let path = self.folder.sending().join(place).join(name);
        if entry.state != State::Parked {
            return Ok(remove_answer(&path)?);
        }
        let (beside, text) = (answer_of(&path), Answer::of(entry).text(name));
        if fs::read(&beside).ok().as_deref() != Some(&*text) {
            put(&beside, &text)?;
            self.metrics.spool.count("parked");
        }
        Ok(())
    }

    /// The last move of a file whose message is delivered or refused.
    pub(super) async fn finish(
        &mut self,
        path: &Path,
        name: &OsStr,
        entry: &Entry,
        answer: Answer,
    ) -> Result<()> {
        self.beat();
        let stamp = Stamp::of(path);
        if let Some(change) = self.find_change(path, entry).await? {
            return self.fail_changed(path, name, entry, &change);
        }
        if entry.state != State::Delivered {
            return self
                .move_to(End::Failed, path, name, &entry.key, &answer)
                .map(drop);
        }
        let moved = self.move_to(End::Done, path, name, &entry.key, &answer)?;
        if let Some(stamp) = stamp {
            self.done.watch(DoneFile {
                path: moved,
                name: name.to_owned(),
                entry: entry.clone(),
                stamp,
                done_at: self.clock.elapsed(),
            });
        }
        Ok(())
    }

    pub(super) fn fail_changed(
        &self,
        path: &Path,
        name: &OsStr,
        entry: &Entry,
        change: &Fault,
    ) -> Result<()> {
        let answer = Answer {
            rule: Some(change.rule.to_owned()),
            detail: Some(change.detail.clone()),
            ..Answer::of(entry)
        };
        self.move_to(End::Failed, path, name, &entry.key, &answer)?;
        let what = "a file of the spool differs from its message";
        self.report_unsent(name, Some(&entry.key), change, what);
        Ok(())
    }

    fn fail_forgotten(&self, path: &Path, name: &OsStr, key: &str) -> Result<()> {
        self.beat();
        let fault = self.forgotten();
        let answer = Answer::not_enqueued(Some(key), &fault, storybus_edi::now(&self.clock));
        self.move_to(End::Failed, path, name, key, &answer)?;
        let what = "a file of the spool whose message the outbox does not know";
        self.report_unsent(name, Some(key), &fault, what);
        Ok(())
    }

    /// Returns the file's new path.
    fn move_to(&self, end: End, path: &Path, name: &OsStr, key: &str, answer: &Answer) -> Result<PathBuf> {
        let moved = self.folder.finish(
            path,
            end,
            &key_folder::name(key),
            |_| answer.text(name),
            |text| is_about(text, Some(key)),
        )?;
        self.metrics.spool.count(end.name());
        Ok(self.folder.root().join(end.name()).join(moved))
    }

    fn forgotten(&self) -> Fault {
        let advice = match self.partner {
            None => "Look whether it has arrived, and put it in again if it has not",
            Some(_) => {
                "It may have arrived, and nothing would recognise a repetition. Ask the partner, and put it in again only if the partner lacks it"
            }
        };
        let why =
            "the outbox does not know this message (any more): it was purged, or this is another outbox";
        Fault::new(FORGOTTEN, format!("{why}. {advice}"))
    }
}
