//! Secrets, and where they come from.

use std::fmt;
use std::path::{Path, PathBuf};

use storybus_protocol::given_path;

/// A secret text. It cannot be printed or serialised, and its `Debug` output hides it.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

/// Where a client's id and secret are stored, such as a file. It must answer without waiting.
pub trait SecretSource: fmt::Debug + Send + Sync {
    /// The current id and secret. An error is for people, and never repeats what was found.
    fn read(&self) -> Result<(String, Secret), String>;
}

/// A secret cannot be read. The text names the place, never what was found there.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoSecret {
    /// The environment variable is not set, or is not text.
    #[error("the environment variable {0} is not set, or is not text")]
    Variable(String),
    /// The file does not exist or cannot be read.
    #[error("{path} cannot be read: {reason}")]
    File {
        /// Which.
        path: PathBuf,
        /// Why.
        reason: String,
    },
    /// The file is empty.
    #[error("{0} holds nothing")]
    Empty(String),
}

/// The most bytes of a file that a secret is read from.
const MAX_FILE: u64 = 64 * 1024;

impl Secret {
    /// This text.
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// The content of a file, without a byte-order mark and surrounding white space.
    pub fn from_file(path: &Path) -> Result<Self, NoSecret> {
        let failed = |reason: String| NoSecret::File {
            path: match given_path::content_kind(&path.to_string_lossy()) {
                Some(_) => given_path::shown(path).into(),
                None => path.to_owned(),
            },
            reason,
        };
        let size = std::fs::metadata(path).map_err(|e| failed(e.to_string()))?.len();
        if size > MAX_FILE {
            return Err(failed(format!(
                "it has {size} bytes, which is too much for a secret"
            )));
        }
        let bytes = std::fs::read(path).map_err(|e| failed(e.to_string()))?;
        let (text, _, is_damaged) = encoding_rs::UTF_8.decode(&bytes);
        if is_damaged || text.contains('\0') {
            return Err(failed("it is not UTF-8: save it as UTF-8".to_owned()));
        }
        match text.trim() {
            "" => Err(NoSecret::Empty(path.display().to_string())),
            secret => Ok(Self::new(secret)),
        }
    }

    /// The secret itself. Use it in requests only, never in logs or errors.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

impl From<String> for Secret {
    fn from(text: String) -> Self {
        Self(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_shows_nothing_of_it() {
        let secret = Some(Secret::new("hunter2"));
        assert!(!format!("{secret:?} {secret:#?}").contains("hunter2"));
    }

    #[test]
    fn a_file_gives_its_text_without_the_line_end() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("secret");
        for (content, text) in [
            ("abc\n", "abc"),
            ("abc\r\n\r\n", "abc"),
            ("\u{feff}abc", "abc"),
            (" a b ", "a b"),
        ] {
            std::fs::write(&path, content).unwrap();
            assert_eq!(Secret::from_file(&path).unwrap().expose(), text);
        }
        std::fs::write(&path, "\n").unwrap();
        assert!(matches!(Secret::from_file(&path), Err(NoSecret::Empty(_))));
        std::fs::write(&path, vec![b'a'; 70_000]).unwrap();
        assert!(matches!(Secret::from_file(&path), Err(NoSecret::File { .. })));
        for utf16 in [b"\xff\xfea\0", b"\xfe\xff\0a"] {
            std::fs::write(&path, utf16).unwrap();
            assert_eq!(Secret::from_file(&path).unwrap().expose(), "a");
        }
        std::fs::write(&path, b"a\0b\0").unwrap();
        let error = Secret::from_file(&path).unwrap_err().to_string();
        assert!(error.contains("save it as UTF-8"), "{error}");
        let nowhere = dir.path().join("nowhere");
        let error = Secret::from_file(&nowhere).unwrap_err();
        assert!(error.to_string().contains("nowhere cannot be read"), "{error}");
    }
}
