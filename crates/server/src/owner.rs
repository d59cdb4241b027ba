//! Files that root creates in a data directory go to the directory's owner. The service could not open them otherwise.

use std::os::fd::{AsFd as _, BorrowedFd};
use std::path::{Path, PathBuf};

use rustix::fs::{
    AtFlags, Dir, FileType, Gid, Mode, OFlags, Uid, chownat, fchown, fstat, open, openat, statat,
};

/// The owner of a data directory. Dropping it [takes over the files](Self::take_over_files), also after a failure.
pub(crate) struct DirectoryOwner {
    directory: PathBuf,
    /// Tells the bus's files from others by their names.
    is_of_bus: fn(&str) -> bool,
    /// `None` unless this process is root's, and the directory is another user's.
    ids: Option<(Uid, Gid)>,
}

impl DirectoryOwner {
    /// A directory that does not exist yet gets the owner of `source`.
    pub(crate) fn new(source: &Path, directory: &Path, is_of_bus: fn(&str) -> bool) -> Self {
        let model = rustix::fs::stat(directory).or_else(|_| rustix::fs::stat(source));
        let model = model
            .ok()
            .filter(|model| model.st_uid != 0 && rustix::process::geteuid().is_root());
        Self {
            directory: directory.to_owned(),
            is_of_bus,
            ids: model.map(|model| (Uid::from_raw(model.st_uid), Gid::from_raw(model.st_gid))),
        }
    }

    /// The same for a copy. If `source` is root's, as after `docker cp`, a new directory gets the owner of its parent.
    pub(crate) fn of_copy(source: &Path, directory: &Path, is_of_bus: fn(&str) -> bool) -> Self {
        let absolute = std::path::absolute(directory).unwrap_or_default();
        let parent = absolute.ancestors().find(|ancestor| ancestor.exists());
        let is_roots = rustix::fs::stat(source).is_ok_and(|source| source.st_uid == 0);
        Self::new(
            parent.filter(|_| is_roots).unwrap_or(source),
            directory,
            is_of_bus,
        )
    }

    /// Gives the owner the directory, and those of the bus's files in it that are root's.
    pub(crate) fn take_over_files(&self) {
        let Some(ids) = self.ids else { return };
        let directory = open(
            &self.directory,
            OFlags::DIRECTORY | OFlags::CLOEXEC,
            Mode::empty(),
        );
        match directory.and_then(|directory| give(directory.as_fd(), ids, self.is_of_bus)) {
            Ok(()) | Err(rustix::io::Errno::NOENT) => {}
            Err(error) => {
                tracing::warn!(%error, "cannot give the files in {} to its owner; use chown -R", self.directory.display());
            }
        }
    }
}

impl Drop for DirectoryOwner {
    fn drop(&mut self) {
        self.take_over_files();
    }
}

/// Follows no link, because the owner could point one at any file. It opens no file either: closing the database would
/// cancel SQLite's locks.
fn give(directory: BorrowedFd<'_>, ids: (Uid, Gid), is_wanted: fn(&str) -> bool) -> rustix::io::Result<()> {
    let (user, group) = (Some(ids.0), Some(ids.1));
    if fstat(directory)?.st_uid == 0 {
        fchown(directory, user, group)?;
    }
    for entry in Dir::read_from(directory)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy();
        if name.starts_with('.') || !is_wanted(&name) {
            continue;
        }
        let Ok(file) = statat(directory, &*name, AtFlags::SYMLINK_NOFOLLOW) else {
            continue;
        };
        match FileType::from_raw_mode(file.st_mode) {
            FileType::Directory => {
                let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
                give(
                    openat(directory, &*name, flags, Mode::empty())?.as_fd(),
                    ids,
                    |_| true,
                )?;
            }
            FileType::RegularFile if file.st_uid == 0 && file.st_nlink == 1 => {
                chownat(directory, &*name, user, group, AtFlags::SYMLINK_NOFOLLOW)?;
            }
            _ => {}
        }
    }
    Ok(())
}
