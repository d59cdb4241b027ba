//! From the outbox to the end: what became of a file's message.

use std::ffi::OsStr;
use std::fs::{self, ReadDir};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use storybus_sender::message::Key;
use storybus_sender::outbox::{Entry, OperatorError, State};
use storybus_sender::ports::Clock;

use super::answer::{Answer, Fault, is_about};
use super::changes::{DoneFile, Stamp};
use super::folder::{End, answer_of, put};
use super::{Spool, key_folder};

/// How many of those that wait are looked up at once.
const SLICE: usize = 200;
/// How long after a look at all of them the next one begins, at least; and how many times as long as the look took.
const REST: Duration = Duration::from_secs(10);
const RESTS: u32 = 10;
/// What one lookup counts for at most. The rest was a wait, as for a lock, which has cost the database nothing.
const LONGEST_LOOKUP: Duration = Duration::from_secs(1);
/// The rule of a file whose message the outbox does not know.
const FORGOTTEN: &str = "outbox.forgotten";

/// A look at everything that waits, a slice at a time: for what another relay has sent, an operator has changed, or an earlier run has left.
#[derive(Debug, Default)]
pub(super) struct Sweep {
    /// With the time that its lookups have taken.
    under_way: Option<(ReadDir, Duration)>,
    /// Not before, by the steady clock.
    next_at: Duration,
    /// The last one could not be settled.
    failing: bool,
    /// Why a file could not be moved to its end, such as a full disk. It lasts until a whole look has had no such fault.
    pub(super) disk_fault: Option<String>,
    has_disk_fault_in_look: bool,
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
        if self.sweep.under_way.is_none() {
            self.sweep.under_way = Some((self.folder.list_sending()?, Duration::ZERO));
        }
        for _ in 0..SLICE {
            let Some((entries, took)) = &mut self.sweep.under_way else {
                return Ok(false);
            };
            let Some(entry) = entries.next() else {
                self.sweep.next_at = self.clock.elapsed() + REST.max(*took * RESTS);
                self.sweep.under_way = None;
                if !std::mem::take(&mut self.sweep.has_disk_fault_in_look) {
                    self.sweep.disk_fault = None;
                }
                return Ok(false);
            };
            let name = match entry {
                Ok(entry) => entry.file_name(),
                Err(error) => {
                    self.sweep.under_way = None;
                    self.sweep.next_at = self.clock.elapsed() + REST;
                    return Err(error.into());
                }
            };
            let Some(place) = name.to_str() else {
                continue;
            };
            let began = self.clock.elapsed();
            let settled = self.settle_folder(place).await;
            if let Some((_, took)) = &mut self.sweep.under_way {
                *took += self.clock.elapsed().saturating_sub(began).min(LONGEST_LOOKUP);
            }
            let Err(error) = settled else {
                self.sweep.failing = false;
                continue;
            };
            self.stays(place, &error);
            // One that always fails must not stop those behind it. A second in a row looks like a database or a disk that fails: after a rest it
            // goes on behind that one.
            if std::mem::replace(&mut self.sweep.failing, true) {
                self.sweep.next_at = self.clock.elapsed() + REST;
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Moves the files of this key to their end, if the outbox has one.
    pub(super) async fn settle(&mut self, key: &str) -> Result<()> {
        self.settle_folder(&key_folder::name(key)).await
    }

    /// The same for a folder in `sending`.
    async fn settle_folder(&mut self, place: &str) -> Result<()> {
        self.beat();
        let names = self.folder.waiting(place)?;
        if names.is_empty() {
            // Nothing waits, or a run ended after the last file had been moved.
            return match self.folder.clear(place) {
                Err(error) if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                    Err(error.into())
                }
                _ => Ok(()),
            };
        }
        let Ok(key) = Key::new(key_folder::key(&self.folder.sending(), place)?) else {
            return Ok(());
        };
        let entry = match self.outbox.show(&self.target, &key).await {
            Ok(entry) => Some(entry),
            Err(OperatorError::NotFound { .. }) => None,
            Err(error) => return Err(error.into()),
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
        let beside = answer_of(&self.folder.sending().join(place).join(name));
        if entry.state == State::Parked {
            let text = Answer::of(entry).text(name);
            if fs::read(&beside).ok().as_deref() != Some(&*text) {
                put(&beside, &text)?;
                self.metrics.spool.count("parked");
            }
        } else if let Err(error) = fs::remove_file(beside)
            && error.kind() != ErrorKind::NotFound
        {
            return Err(error.into());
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
