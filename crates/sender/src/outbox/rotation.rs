//! Follows the rotation of the password file and the TLS files of a PostgreSQL connection.
//!
//! sqlx's options keep what they have read from those files, so only new options see a change.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use super::address::postgres::{Settings, parse};
use super::error::OutboxError;

/// The settings of an address, which are read again for each connection if their files allow that.
pub(crate) struct RotatingSettings {
    /// It may hold a password.
    url: String,
    /// The files that could be read at the start.
    files: Vec<PathBuf>,
    last: Mutex<Arc<Settings>>,
}

impl RotatingSettings {
    pub(super) fn new(url: &str, settings: Settings) -> Self {
        let files = (settings.tls_files.iter().map(|(_, file)| file.clone()))
            .chain(std::env::var_os("PGPASSFILE").map(PathBuf::from))
            .chain(std::env::home_dir().map(|home| home.join(".pgpass")))
            .filter(|file| is_pipe_or_device(file) || can_be_read_again(file))
            .collect();
        Self {
            url: url.to_owned(),
            files,
            last: Mutex::new(Arc::new(settings)),
        }
    }

    /// The last settings stay while one of the files is missing, or if it is a pipe.
    pub(super) fn current(&self) -> Result<Arc<Settings>, OutboxError> {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if self.files.iter().all(|file| can_be_read_again(file)) {
            *last = Arc::new(parse(&self.url)?);
        }
        Ok(Arc::clone(&last))
    }
}

/// Such a file may give its content only once, and opening it can wait for ever.
pub(super) fn is_pipe_or_device(file: &Path) -> bool {
    file.metadata()
        .is_ok_and(|kind| !kind.is_file() && !kind.is_dir())
}

fn can_be_read_again(file: &Path) -> bool {
    file.is_file() && File::open(file).is_ok()
}
