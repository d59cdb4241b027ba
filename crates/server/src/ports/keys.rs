//! The keys that sign access tokens, in a file of mode 600.
//!
//! The file holds several keys so that they can be rotated: the first one with a private part signs, the others are there
//! so that the tokens they signed hold until they expire. It is read again at every load, so a rotation needs no restart.

use std::io;
use std::path::{Path, PathBuf};

use async_trait::async_trait;
use storybus_core::crypto::keys::{KeyError, StoredKey, StoredKeys};
use storybus_core::ports::keys::SigningKey;
use storybus_core::ports::{SigningKeys, StoreError};

use storybus_host::{private_file, text_file};

/// The keys cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum KeysError {
    /// The file cannot be read or written.
    #[error("{}: {source}", .path.display())]
    Io {
        /// Which.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// The file is not one of ours any more.
    #[error("{} does not hold signing keys ({reason}); put the file back from a backup, or move it away: then new keys are made and every client gets a new token", .path.display())]
    Unreadable {
        /// Which.
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
    /// No key could be made.
    #[error("{0}")]
    NotMade(KeyError),
}

/// The keys in a file.
#[derive(Debug, Clone)]
pub struct FileKeys {
    path: PathBuf,
}

impl FileKeys {
    /// The keys in this file, which is made with one new key when it is not there. Whoever calls this has the data
    /// directory for itself.
    pub fn open(path: impl Into<PathBuf>) -> Result<Self, KeysError> {
        let keys = Self { path: path.into() };
        if keys.stored()?.is_none() {
            let first = StoredKey::generate().map_err(KeysError::NotMade)?;
            keys.write(&StoredKeys { keys: vec![first] })?;
        }
        keys.read()?;
        Ok(keys)
    }

    /// Whether the keys in this file can be read and can sign; nothing is made.
    ///
    /// # Errors
    ///
    /// They cannot.
    pub fn check(path: impl Into<PathBuf>) -> Result<(), KeysError> {
        Self { path: path.into() }.read().map(drop)
    }

    /// Where they are.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    fn io(&self, source: io::Error) -> KeysError {
        KeysError::Io {
            path: self.path.clone(),
            source,
        }
    }

    fn unreadable(&self, reason: impl ToString) -> KeysError {
        KeysError::Unreadable {
            path: self.path.clone(),
            reason: reason.to_string(),
        }
    }

    fn stored(&self) -> Result<Option<StoredKeys>, KeysError> {
        let Some(content) = private_file::read(&self.path).map_err(|e| self.io(e))? else {
            return Ok(None);
        };
        // The error has the place of the fault, never a part of the file.
        let text = text_file::decode(&content).map_err(|e| self.unreadable(e))?.text;
        serde_json::from_str(&text)
            .map(Some)
            .map_err(|e| self.unreadable(format_args!("line {}, column {}", e.line(), e.column())))
    }

    fn write(&self, keys: &StoredKeys) -> Result<(), KeysError> {
        let content = serde_json::to_vec_pretty(keys).map_err(|e| self.unreadable(e))?;
        private_file::write(&self.path, &content).map_err(|e| self.io(e))
    }

    fn read(&self) -> Result<Vec<SigningKey>, KeysError> {
        let stored = self
            .stored()?
            .ok_or_else(|| self.io(io::ErrorKind::NotFound.into()))?;
        let keys = stored.signing().and_then(|_| stored.decode());
        keys.map_err(|e| self.unreadable(e))
    }
}

#[async_trait]
impl SigningKeys for FileKeys {
    async fn load(&self) -> Result<Vec<SigningKey>, StoreError> {
        // A file of a few hundred bytes, every five minutes: not worth a thread.
        self.read().map_err(|error| match error {
            KeysError::Io { .. } => StoreError::Unavailable {
                reason: error.to_string(),
            },
            KeysError::Unreadable { .. } | KeysError::NotMade(_) => StoreError::Internal {
                reason: error.to_string(),
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[tokio::test]
    async fn are_made_once_and_stay() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("keys.json");
        let first = FileKeys::open(&path).unwrap().load().await.unwrap();
        let second = FileKeys::open(&path).unwrap().load().await.unwrap();
        assert_eq!(first.len(), 1);
        assert!(first == second && first[0].private.is_some());
        assert_eq!(
            std::fs::metadata(&path).unwrap().permissions().mode() & 0o777,
            0o600
        );
    }

    #[tokio::test]
    async fn several_are_read_and_a_new_one_is_seen_without_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let keys = FileKeys::open(folder.path().join("keys.json")).unwrap();
        let old = keys.stored().unwrap().unwrap().keys.remove(0).without_private();
        let new = StoredKey::generate().unwrap();
        let kids = [new.kid.clone(), old.kid.clone()];
        keys.write(&StoredKeys { keys: vec![new, old] }).unwrap();
        let loaded = keys.load().await.unwrap();
        assert!(loaded.iter().map(|key| &key.kid).eq(&kids));
        assert!(loaded[0].private.is_some() && loaded[1].private.is_none());
    }

    #[test]
    fn an_error_about_a_damaged_file_does_not_quote_it() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("keys.json");
        // the key pair of RFC 8037, appendix A, with another public part
        let private = "MC4CAQAwBQYDK2VwBCIEIJ1hsZ3v/VpguoRK9JLsLMREScVpezJpGXA7rAMcrn9g";
        let public = "A".repeat(43);
        for content in [
            "",
            "{}",
            r#"{"keys":[]}"#,
            &format!(r#"{{"keys":[{{"kid":"k","public":"{public}"}}]}}"#),
            &format!(r#"{{"keys":[{{"kid":"k","public":"{public}","private":"{private}"}}]}}"#),
            &format!(r#"{{"keys":[{{"private":"{private}"}}]}}"#),
        ] {
            std::fs::write(&path, content).unwrap();
            let error = FileKeys::open(&path).unwrap_err().to_string();
            assert!(error.contains("keys.json") && !error.contains(private), "{error}");
        }
    }
}
