//! From the directory into the outbox.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::path::Path;

use anyhow::Result;
use storybus_edi::Error;
use storybus_outbox_admin::Resubmitter;
use storybus_sender::envelope::{MAX_BUS_MESSAGE, for_bus};
use storybus_sender::message::{Key, Message};
use storybus_sender::outbox::{EnqueueError, Enqueued, State};
use storybus_sender::ports::Clock as _;

use super::Spool;
use super::answer::{Answer, Fault, is_about};
use super::folder::{self, BATCH_BYTES, End};
use crate::relay::KEY_REUSED;
use crate::relay::portions::BatchPortions;
use storybus_host::text_file;

/// The rule of a file that is no message.
const NOT_AN_ENVELOPE: &str = "spool.not_an_envelope";
/// One byte more than a message may have tells that it has too many; UTF-16 has twice as many, and a mark.
pub(super) const ENVELOPE_LIMIT: usize = MAX_BUS_MESSAGE * 2 + 3;
/// How often a batch is tried when another transaction comes in between.
const TRIES: usize = 5;

/// A file whose message the outbox had already.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Known {
    /// It is in `sending`, with this key.
    Other(Key),
    /// It is still in `taking`, under this name.
    Delivered(OsString, Key),
}

impl Spool {
    /// Takes the next files and enqueues them. Whether there were any.
    pub(super) async fn take(&mut self) -> Result<bool> {
        let names = match &mut self.partner {
            Some(partner) => {
                let names = partner.take(&mut self.folder).await?;
                let left_alone = self.folder.odd_files() + partner.stuck_files();
                self.metrics.spool.set_strays(self.target.as_str(), left_alone);
                names
            }
            None => {
                let now = self.clock.elapsed();
                self.unfinished.forget_old(now);
                self.folder.take(|path| !self.unfinished.waits(path, now))?
            }
        };
        if names.is_empty() {
            return Ok(false);
        }
        let (mut others, mut repetitions) = (Vec::new(), Vec::new());
        for known in self.enqueue_first(names).await? {
            match known {
                Known::Delivered(name, key) => repetitions.push((name, key)),
                Known::Other(key) => others.push(key.as_str().to_owned()),
            }
        }
        self.settle(&others).await?;
        self.finish_repetitions(&repetitions).await?;
        Ok(true)
    }

    /// Enqueues as many of these files as fit into a batch. Returns those that the outbox knew already.
    async fn enqueue_first(&self, mut names: Vec<OsString>) -> Result<BTreeSet<Known>> {
        let (mut count, mut bytes) = (0, 0);
        for name in &names {
            let size = fs::symlink_metadata(self.folder.taking().join(name)).map_or(0, |file| file.len());
            if count > 0 && size.saturating_add(bytes) > BATCH_BYTES {
                break;
            }
            (count, bytes) = (count + 1, bytes + size);
        }
        names.truncate(count);
        let _memory = match &self.partner {
            Some(partner) => Some(partner.reserve_memory(bytes).await?),
            None => None,
        };
        let (mut taken, mut messages) = (Vec::new(), Vec::new());
        for name in names {
            self.beat();
            let path = self.folder.taking().join(&name);
            let message = match &self.partner {
                Some(partner) => partner.message(&path, &name),
                None => self.envelope(&path),
            };
            match message {
                Ok(message) => {
                    taken.push(name);
                    messages.push(message);
                }
                Err(fault) => self.fail(&name, None, &fault)?,
            }
        }
        self.enqueue(&taken, &mut messages).await
    }

    /// The outbox gets plain UTF-8, however the file was saved.
    fn envelope(&self, path: &Path) -> Result<Message, Fault> {
        let bytes = folder::read(path, ENVELOPE_LIMIT).map_err(|error| Fault::unreadable(&error))?;
        let file =
            text_file::decode(&bytes).map_err(|error| Fault::new(NOT_AN_ENVELOPE, error.to_string()))?;
        for_bus(self.target.clone(), file.text.into_bytes())
            .map_err(|error| Fault::new(NOT_AN_ENVELOPE, error.to_string()))
    }

    /// Enqueues them in their order, and a refused one fails alone. Returns those that the outbox knew already.
    async fn enqueue(&self, names: &[OsString], messages: &mut [Message]) -> Result<BTreeSet<Known>> {
        let (mut portions, mut tries) = (BatchPortions::of(messages.len()), 0);
        let mut known = BTreeSet::new();
        while let Some(portion) = portions.current() {
            let start = portion.start;
            let error = match self.enqueue_together(&mut messages[portion.clone()]).await {
                Ok(enqueued) => {
                    for (at, enqueued) in portion.zip(enqueued) {
                        let key = &messages[at].key;
                        if let Enqueued::Known {
                            state: State::Delivered,
                            ..
                        } = enqueued
                        {
                            known.insert(Known::Delivered(names[at].clone(), key.clone()));
                            continue;
                        }
                        self.enqueued(&names[at], key, &enqueued).await?;
                        known.extend(
                            matches!(enqueued, Enqueued::Known { .. }).then(|| Known::Other(key.clone())),
                        );
                    }
                    portions.committed();
                    continue;
                }
                Err((_, Error::Enqueue(EnqueueError::Conflict(_)))) if tries < TRIES => {
                    tries += 1;
                    continue;
                }
                Err((0, error)) => error,
                Err((place, _)) => {
                    portions.cut_before(place);
                    continue;
                }
            };
            let message = &mut messages[start];
            let fault = match error {
                Error::Enqueue(EnqueueError::KeyReused { kept, .. })
                    if self.partner.is_some() && message.adopt_line_end(kept) =>
                {
                    continue;
                }
                Error::Enqueue(error @ (EnqueueError::KeyReused { .. } | EnqueueError::Invalid(_))) => {
                    let advice = self
                        .partner
                        .as_ref()
                        .and_then(|it| it.checks().key_advice(message));
                    Fault::new(
                        KEY_REUSED,
                        advice.map_or(error.to_string(), |it| format!("{error}. {it}")),
                    )
                }
                Error::Refused { rule, detail } => Fault::new(rule, detail),
                error => return Err(error.into()),
            };
            self.fail(&names[start], Some(message.key.as_str()), &fault)?;
            portions.skip_first();
        }
        Ok(known)
    }

    /// An error comes with the index of its message.
    async fn enqueue_together(&self, messages: &mut [Message]) -> Result<Vec<Enqueued>, (usize, Error)> {
        match &self.partner {
            Some(partner) => partner.enqueue_together(messages).await,
            None => {
                let enqueued = self.outbox.enqueue_together(messages).await;
                enqueued.map_err(|(place, error)| (place, Error::Enqueue(error)))
            }
        }
    }

    /// Moves a file that is in the outbox to `sending`.
    async fn enqueued(&self, name: &OsStr, key: &Key, enqueued: &Enqueued) -> Result<()> {
        self.beat();
        self.folder.to_sending(name, key.as_str())?;
        self.metrics.spool.count("enqueued");
        if let Enqueued::Known {
            state: State::Parked, ..
        } = enqueued
        {
            self.admin
                .resubmitted(&self.target, key, Resubmitter::Spool)
                .await?;
        }
        Ok(())
    }

    async fn finish_repetitions(&mut self, files: &[(OsString, Key)]) -> Result<()> {
        let keys = Vec::from_iter(files.iter().map(|(_, key)| key));
        let entries = self.outbox.show_all(&self.target, &keys).await?;
        for (name, key) in files {
            // If it was purged just now, the next round enqueues it.
            if let Some(entry) = entries.get(key.as_str()).cloned().transpose()? {
                let path = self.folder.taking().join(name);
                self.finish(&path, name, &entry, Answer::of_repetition(&entry))
                    .await?;
            }
        }
        Ok(())
    }

    /// Moves a file that was taken to `failed`.
    fn fail(&self, name: &OsStr, key: Option<&str>, fault: &Fault) -> Result<()> {
        self.beat();
        let now = storybus_edi::now(&self.clock);
        let answer = Answer::not_enqueued(key, fault, now);
        self.folder.finish(
            &self.folder.taking().join(name),
            End::Failed,
            &now.0.to_string(),
            |_| answer.text(name),
            |text| is_about(text, key),
        )?;
        self.metrics.spool.count(End::Failed.name());
        self.report_unsent(
            name,
            key,
            fault,
            "a file of the spool is no message that can be sent",
        );
        Ok(())
    }

    /// Reports a file in `failed` that the outbox does not have, and that its alerts therefore miss.
    pub(super) fn report_unsent(&self, name: &OsStr, key: Option<&str>, fault: &Fault, what: &str) {
        tracing::warn!(
            target_name = self.target.as_str(),
            name = %name.display(),
            key,
            rule = fault.rule,
            why = fault.detail,
            "{what}"
        );
        self.metrics.spool.count_unsent(self.target.as_str(), 1);
    }
}
