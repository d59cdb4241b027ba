//! Text files of users, as editors, Windows and PowerShell save them: the one place that reads them.
//!
//! A byte-order mark is dropped, and UTF-16 with such a mark becomes UTF-8, so that a caller hashes, keeps and sends the same
//! bytes. Text in any other encoding is refused with its line: a guess could change names and headlines.

use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use encoding_rs::{Encoding, UTF_8};
use storybus_protocol::pem;

/// Far more than any secret.
const LONGEST_SECRET: usize = 64 * 1024;

/// A text, and what was changed to have it as plain UTF-8.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Text {
    /// The text without a byte-order mark; otherwise as it was saved, line ends included.
    pub text: String,
    /// What differed from plain UTF-8: worth a note where the bytes matter.
    pub recoded: Option<Recoded>,
}

/// How a text was saved, if not as plain UTF-8. Displayed as a note: `story.json: {recoded}`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Recoded {
    /// UTF-8 with a byte-order mark, as Notepad saves it.
    Marked,
    /// UTF-16, as PowerShell's `>` saves it.
    Utf16,
}

impl Recoded {
    /// What the byte-order mark says, if a text begins with one.
    #[must_use]
    pub fn of(start: &[u8]) -> Option<Self> {
        let (encoding, _) = Encoding::for_bom(start)?;
        Some(if encoding == UTF_8 {
            Self::Marked
        } else {
            Self::Utf16
        })
    }
}

impl fmt::Display for Recoded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Marked => "read without its byte-order mark",
            Self::Utf16 => "converted from UTF-16 to UTF-8",
        })
    }
}

/// Why there is no text. It never quotes the file, which may hold a secret.
#[derive(Debug, thiserror::Error)]
pub enum TextError {
    /// The file cannot be read.
    #[error("cannot read it: {0}")]
    Io(io::Error),
    /// Nothing is in it, or white space where that means nothing.
    #[error("it is empty")]
    Empty,
    /// It is longer than anything that is meant.
    #[error("it has more than {most} bytes")]
    TooLarge {
        /// The most that it may have.
        most: usize,
    },
    /// Some bytes are not UTF-8.
    #[error(
        "line {line} is not UTF-8: the file was saved in another encoding, such as Windows-1252 (\"ANSI\"); save it as UTF-8"
    )]
    Encoding {
        /// The first line with such bytes.
        line: usize,
    },
    /// It begins as UTF-16 and does not go on so.
    #[error("it is damaged UTF-16; save it as UTF-8")]
    Utf16,
    /// No secret, JSON or TOML has such a byte.
    #[error("it has zero bytes, as UTF-16 without a byte-order mark has; save it as UTF-8")]
    Zeros,
}

impl From<io::Error> for TextError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl TextError {
    /// The error with the name of its file.
    #[must_use]
    pub fn of(&self, name: impl fmt::Display) -> String {
        match self {
            Self::Io(error) => format!("cannot read {name}: {error}"),
            other => format!("{name}: {other}"),
        }
    }
}

/// Reads a text file of at most `most` bytes of UTF-8. A longer one is refused by its size.
///
/// # Errors
///
/// The file cannot be read, is empty or too long, or is neither UTF-8 nor UTF-16.
pub fn read(path: &Path, most: usize) -> Result<Text, TextError> {
    let file = File::open(path)?;
    let size = file.metadata()?.len();
    read_sized(file, size, most)
}

/// The same from a reader, such as the standard input. It stops reading at the limit.
///
/// # Errors
///
/// As [`read`].
pub fn read_from(reader: impl Read, most: usize) -> Result<Text, TextError> {
    read_sized(reader, 0, most)
}

/// `size` is 0 if it is unknown.
fn read_sized(mut reader: impl Read, size: u64, most: usize) -> Result<Text, TextError> {
    const MARK: u64 = 3;
    let mut bytes = Vec::new();
    reader.by_ref().take(MARK).read_to_end(&mut bytes)?;
    // Two bytes of UTF-16 become at least one.
    let factor = 1 + u64::from(Recoded::of(&bytes) == Some(Recoded::Utf16));
    let limit = (most as u64).saturating_mul(factor).saturating_add(MARK);
    if size > limit || reader.take(limit).read_to_end(&mut bytes)? as u64 > limit - MARK {
        return Err(TextError::TooLarge { most });
    }
    match decode(&bytes)? {
        file if file.text.is_empty() => Err(TextError::Empty),
        file if file.text.len() > most => Err(TextError::TooLarge { most }),
        file => Ok(file),
    }
}

/// Reads a file that holds a secret and nothing else, without the white space around it.
///
/// # Errors
///
/// As [`read`]; a file with nothing but white space is empty.
pub fn read_secret(path: &Path) -> Result<String, TextError> {
    match read(path, LONGEST_SECRET)?.text.trim() {
        "" => Err(TextError::Empty),
        secret => Ok(secret.to_owned()),
    }
}

/// Reads certificates or keys, [normalized](pem::normalize) for a parser.
///
/// # Errors
///
/// As [`read`], but the encoding is a fault only in a file without PEM.
pub fn read_pem(path: &Path, most: usize) -> Result<String, TextError> {
    read_pem_from(File::open(path)?, most)
}

/// The same from a reader.
///
/// # Errors
///
/// As [`read_pem`].
pub fn read_pem_from(reader: impl Read, most: usize) -> Result<String, TextError> {
    let mut bytes = Vec::new();
    if reader
        .take((most as u64).saturating_add(1))
        .read_to_end(&mut bytes)?
        > most
    {
        return Err(TextError::TooLarge { most });
    }
    match pem::normalize(&bytes) {
        text if text.contains("-----BEGIN") => Ok(text),
        _ => Ok(read_from(bytes.as_slice(), most)?.text),
    }
}

/// Text from bytes that were read already. Plain UTF-8 stays byte for byte.
///
/// # Errors
///
/// It is neither UTF-8 nor UTF-16.
pub fn decode(bytes: &[u8]) -> Result<Text, TextError> {
    let (text, encoding, is_damaged) = UTF_8.decode(bytes);
    if is_damaged && encoding != UTF_8 {
        return Err(TextError::Utf16);
    }
    if text.contains('\0') {
        return Err(TextError::Zeros);
    }
    if is_damaged {
        let valid = &bytes[..Encoding::utf8_valid_up_to(bytes)];
        let line = valid.split(|byte| *byte == b'\n').count();
        return Err(TextError::Encoding { line });
    }
    Ok(Text {
        text: text.into_owned(),
        recoded: Recoded::of(bytes),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// "é\r\n" as Notepad and PowerShell save it.
    const FORMS: [(&[u8], Option<Recoded>); 4] = [
        (b"a\xc3\xa9\r\n", None),
        (b"\xef\xbb\xbfa\xc3\xa9\r\n", Some(Recoded::Marked)),
        (b"\xff\xfea\0\xe9\0\r\0\n\0", Some(Recoded::Utf16)),
        (b"\xfe\xff\0a\0\xe9\0\r\0\n", Some(Recoded::Utf16)),
    ];

    #[test]
    fn every_form_is_the_same_text() {
        for (saved, recoded) in FORMS {
            let text = read_from(saved, 5).unwrap();
            assert_eq!((text.text.as_str(), text.recoded), ("aé\r\n", recoded));
            let too_large = read_from(saved, 4).unwrap_err();
            assert!(
                matches!(too_large, TextError::TooLarge { most: 4 }),
                "{too_large}"
            );
        }
    }

    #[test]
    fn what_is_not_text_is_refused_with_its_line() {
        let refused = |bytes: &[u8]| read_from(bytes, 100).unwrap_err().to_string();
        assert!(refused(b"a\nb\ncaf\xe9").starts_with("line 3 is not UTF-8"));
        assert!(refused(b"a\0\xe9\0").contains("UTF-16 without a byte-order mark"));
        assert_eq!(refused(b""), "it is empty");
        assert_eq!(refused(b"\xef\xbb\xbf"), "it is empty");
        for damaged in [&b"\xff\xfea"[..], b"\xff\xfe\0\xd8"] {
            assert!(refused(damaged).contains("damaged UTF-16"));
        }
    }

    #[test]
    fn a_long_file_is_not_read_to_its_end() {
        let mut endless = io::repeat(b'x');
        assert!(matches!(
            read_from(&mut endless, 1_000),
            Err(TextError::TooLarge { most: 1_000 })
        ));
    }

    #[test]
    fn no_more_than_the_limit_is_read_in_any_encoding() {
        for (start, rest, per_byte) in [
            (&b""[..], b'x', 1),
            (b"\xef\xbb\xbf", b'x', 1),
            (b"caf", 0xe9, 1),
            (b"\xff\xfe", 1, 2),
        ] {
            let mut source = start.chain(io::repeat(rest)).take(u64::MAX);
            let error = read_from(&mut source, 100_000).unwrap_err();
            assert!(matches!(error, TextError::TooLarge { .. }), "{error}");
            assert!(u64::MAX - source.limit() < 100_000 * per_byte + 10_000);
        }
    }

    #[test]
    fn a_file_is_refused_by_its_size_and_one_at_the_limit_is_read() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (saved, _) in FORMS {
            std::fs::write(&file, saved).unwrap();
            assert_eq!(read(file.path(), 5).unwrap().text, "aé\r\n");
        }
        // Reading would find this UTF-16 damaged.
        std::fs::write(&file, b"\xff\xfe\0\xdc").unwrap();
        file.as_file().set_len(300_000_000).unwrap();
        assert!(matches!(
            read(file.path(), 64 << 20),
            Err(TextError::TooLarge { .. })
        ));
    }

    #[test]
    fn a_secret_has_no_white_space_around_it() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("secret");
        std::fs::write(&path, "\u{feff} hush\r\n").unwrap();
        assert_eq!(read_secret(&path).unwrap(), "hush");
        std::fs::write(&path, " \r\n").unwrap();
        assert!(matches!(read_secret(&path), Err(TextError::Empty)));
        assert!(matches!(
            read_secret(&folder.path().join("none")),
            Err(TextError::Io(_))
        ));
    }
}
