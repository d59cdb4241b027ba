//! Reads the frames that a database has not applied: for a start, a backup and a check. The bus may run.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use bytes::Bytes;
use rusqlite::Connection;

use super::change::Frame;
use super::mark::Mark;
use super::synced::SyncedNote;
use super::{CHUNK, FRAME_HEADER, MAGIC, Ring, SECTOR, padded};
use crate::disk::directory::LOG;
use crate::error::OpenError;
use crate::write::batch::Batch;

/// How often a reader begins again because the bus overtook it.
const ATTEMPTS: usize = 100;

/// Frames, each with its position and the one behind it.
#[derive(Default)]
pub(crate) struct Unapplied {
    salt: Option<i64>,
    frames: Vec<(u64, Frame, u64)>,
}

impl Unapplied {
    /// Has every change that was answered before the call and is not in the database.
    pub(crate) fn read(directory: &Path, database: &Connection) -> Result<Self, OpenError> {
        let mut before = Mark::read(database)?;
        for _ in 0..ATTEMPTS {
            let read = Self::behind(directory, before);
            let after = Mark::read(database)?;
            match read {
                Ok(read)
                    if read
                        .frames
                        .iter()
                        .any(|(_, frame, _)| frame.commits > after.commits) =>
                {
                    return Err(OpenError::CommitsLost);
                }
                Err(_) if (after.salt, after.applied) != (before.salt, before.applied) => before = after,
                read => return read,
            }
        }
        Err(io::Error::other(format!("the bus writes {LOG} faster than it can be read")).into())
    }

    /// For a database from before the commit log: a log with frames is another's.
    pub(crate) fn refuse_foreign(directory: &Path) -> Result<(), OpenError> {
        Self::behind(directory, Mark::default()).map(drop)
    }

    fn behind(directory: &Path, mark: Mark) -> Result<Self, OpenError> {
        let found = Found::open(directory);
        let Some(mut position) = mark.applied else {
            return match found {
                Ok(log) if Some(log.ring.salt) != mark.salt && log.has_frame_from(0)? => {
                    Err(OpenError::ForeignLog)
                }
                Err(error @ OpenError::Io(_)) => Err(error),
                _ => Ok(Self::default()),
            };
        };
        let log = found?;
        if Some(log.ring.salt) != mark.salt {
            return Err(OpenError::ForeignLog);
        }
        let damaged = |what: String| OpenError::LogDamaged(what);
        let (synced, mut frames) = (SyncedNote::read(directory, log.ring), Vec::new());
        while let Some(bytes) = log.changes(position)? {
            let end = position + padded(bytes.len()) as u64;
            let frame =
                Frame::decode(bytes).ok_or_else(|| damaged(format!("frame {position} cannot be decoded")))?;
            frames.push((position, frame, end));
            position = end;
        }
        // The second look finds a frame that a running bus was just writing.
        if position < synced || (log.has_frame_from(position + 1)? && log.changes(position)?.is_none()) {
            return Err(damaged(format!("frame {position} was synced and is not whole")));
        }
        Ok(Self {
            salt: mark.salt,
            frames,
        })
    }

    /// What a database with this mark lacks. It may have applied more since the frames were read.
    pub(crate) fn into_batch(self, mark: Mark) -> Batch {
        let applied = mark
            .applied
            .filter(|_| mark.salt == self.salt)
            .unwrap_or(u64::MAX);
        let mut batch = Batch::default();
        for (_, frame, end) in self
            .frames
            .into_iter()
            .filter(|(position, ..)| *position >= applied)
        {
            frame.changes.into_iter().for_each(|change| batch.add(change));
            batch.ends(end, frame.at);
        }
        batch
    }
}

/// A log with a whole header.
pub(super) struct Found {
    pub(super) file: File,
    pub(super) ring: Ring,
}

impl Found {
    pub(super) fn open(directory: &Path) -> Result<Self, OpenError> {
        let file = File::open(directory.join(LOG)).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => OpenError::LogGone,
            _ => error.into(),
        })?;
        let length = file.metadata()?.len();
        let mut header = [0; SECTOR];
        if length >= SECTOR as u64 {
            file.read_exact_at(&mut header, 0)?;
        }
        let ring = Ring {
            salt: number(&header[MAGIC.len()..]).cast_signed(),
            size: number(&header[MAGIC.len() + 8..]),
        };
        if length > SECTOR as u64 && header == [0; SECTOR] {
            return Err(OpenError::ForeignLog); // a clean stop has retired it
        }
        if !header.starts_with(&ring.header()) {
            return Err(OpenError::LogDamaged("its header is not whole".to_owned()));
        }
        let expected = SECTOR as u64 + ring.size;
        if length != expected {
            return Err(OpenError::LogDamaged(format!(
                "it has {length} bytes instead of {expected}"
            )));
        }
        Ok(Self { file, ring })
    }

    pub(super) fn bytes(&self, position: u64, length: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; length];
        for (part, offset) in self.ring.parts(position, length) {
            self.file.read_exact_at(&mut bytes[part], offset)?;
        }
        Ok(bytes)
    }

    /// The content of the frame at a position, if it is whole.
    pub(super) fn frame(&self, position: u64) -> io::Result<Option<Bytes>> {
        let header = self.bytes(position, FRAME_HEADER)?;
        let length = FRAME_HEADER as u64 + (number(&header) >> 32);
        let (Ok(bytes), true) = (
            usize::try_from(length),
            length <= self.ring.size && number(&header[8..]) == position,
        ) else {
            return Ok(None);
        };
        let frame = Bytes::from(self.bytes(position, bytes)?);
        let is_whole = frame.starts_with(&header) && frame[..4] == self.ring.checksum(&frame[4..]);
        Ok(is_whole.then(|| frame.slice(FRAME_HEADER..)))
    }

    /// The same, but a seal is no frame.
    fn changes(&self, position: u64) -> io::Result<Option<Bytes>> {
        Ok(self.frame(position)?.filter(|changes| !changes.is_empty()))
    }

    /// Whether a whole frame or seal has this position or a later one.
    fn has_frame_from(&self, first: u64) -> io::Result<bool> {
        for start in (0..self.ring.size).step_by(CHUNK) {
            let left = usize::try_from(self.ring.size - start).unwrap_or(CHUNK);
            let chunk = self.bytes(start, left.min(CHUNK))?;
            let (sectors, _) = chunk.as_chunks::<SECTOR>();
            for (sector, offset) in sectors.iter().zip((start..).step_by(SECTOR)) {
                let position = number(&sector[8..]);
                if position >= first && position % self.ring.size == offset && self.frame(position)?.is_some()
                {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}

/// The first eight bytes.
pub(super) fn number(bytes: &[u8]) -> u64 {
    bytes.first_chunk().copied().map_or(0, u64::from_le_bytes)
}
