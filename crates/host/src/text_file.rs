//! Text files of users, as editors, Windows and PowerShell save them: the one place that reads them.
//!
//! A byte-order mark is dropped and UTF-16 becomes UTF-8, so that a caller hashes, keeps and sends the same bytes. Text in any
//! other encoding is refused with its line: a guess could change names and headlines.

use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use storybus_protocol::pem;

const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";
/// A text up to this size needs no memory reserved.
const SMALL: u64 = 1024 * 1024;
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
    Utf16 {
        /// Whether the high byte comes first.
        big_endian: bool,
    },
}

impl Recoded {
    /// How a text is saved that starts with these bytes; four are enough. UTF-16 without a mark shows in the zero bytes of its
    /// ASCII characters: a secret, JSON and TOML have no U+0000.
    #[must_use]
    pub fn of(start: &[u8]) -> Option<Self> {
        match start {
            [0xef, 0xbb, 0xbf, ..] => Some(Self::Marked),
            [0xff, 0xfe, ..] => Some(Self::Utf16 { big_endian: false }),
            [0xfe, 0xff, ..] => Some(Self::Utf16 { big_endian: true }),
            [1..=0x7f, 0, ..] => Some(Self::Utf16 { big_endian: false }),
            [0, 1..=0x7f, ..] => Some(Self::Utf16 { big_endian: true }),
            _ => None,
        }
    }
}

impl fmt::Display for Recoded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Marked => "read without its byte-order mark",
            Self::Utf16 { .. } => "converted from UTF-16 to UTF-8",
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
}

impl From<io::Error> for TextError {
    fn from(error: io::Error) -> Self {
        error.downcast().unwrap_or_else(Self::Io)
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

/// The same from a reader, such as the standard input. It holds no more than `most` bytes in memory.
///
/// # Errors
///
/// As [`read`].
pub fn read_from(reader: impl Read, most: usize) -> Result<Text, TextError> {
    read_sized(reader, 0, most)
}

/// `size` is 0 if it is unknown.
fn read_sized(reader: impl Read, size: u64, most: usize) -> Result<Text, TextError> {
    let mut reader = Utf8Reader::new(reader)?;
    let (recoded, limit) = (reader.recoded, most as u64);
    let shortest = match recoded {
        None => size,
        Some(Recoded::Marked) => size.saturating_sub(UTF8_MARK.len() as u64),
        // Two bytes become at least one, except for the mark.
        Some(Recoded::Utf16 { .. }) => (size / 2).saturating_sub(1),
    };
    if shortest > limit {
        return Err(TextError::TooLarge { most });
    }
    let (mut bytes, mut reader) = (Vec::new(), reader.by_ref().take(limit.saturating_add(1)));
    if reader.by_ref().take(SMALL).read_to_end(&mut bytes)? as u64 == SMALL {
        // A growing buffer is copied, which doubles its memory. Reserved pages cost none until used.
        let _ = bytes.try_reserve_exact(most);
        reader.read_to_end(&mut bytes)?;
    }
    match bytes.len() {
        0 => Err(TextError::Empty),
        length if length > most => Err(TextError::TooLarge { most }),
        _ => Ok(Text {
            text: from_utf8(bytes)?,
            recoded,
        }),
    }
}

/// Drops a byte-order mark and converts UTF-16, piece by piece. Other bytes pass unchecked.
#[derive(Debug)]
pub struct Utf8Reader<R> {
    /// What differs from plain UTF-8.
    pub recoded: Option<Recoded>,
    source: io::Chain<io::Cursor<Vec<u8>>, R>,
    /// UTF-16 that is not a whole character yet.
    incomplete: Vec<u8>,
    converted: io::Cursor<String>,
}

impl<R: Read> Utf8Reader<R> {
    /// Reads the first bytes, which show the encoding.
    ///
    /// # Errors
    ///
    /// They cannot be read.
    pub fn new(mut source: R) -> io::Result<Self> {
        let mut start = Vec::new();
        source.by_ref().take(3).read_to_end(&mut start)?;
        let recoded = Recoded::of(&start);
        let marks: [&[u8]; 3] = [UTF8_MARK, b"\xff\xfe", b"\xfe\xff"];
        let mark = marks.into_iter().find(|mark| start.starts_with(mark));
        start.drain(..mark.map_or(0, <[u8]>::len));
        Ok(Self {
            recoded,
            source: io::Cursor::new(start).chain(source),
            incomplete: Vec::new(),
            converted: io::Cursor::default(),
        })
    }
}

impl<R: Read> Read for Utf8Reader<R> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let Some(Recoded::Utf16 { big_endian }) = self.recoded else {
            return self.source.read(buf);
        };
        let damaged = |error| io::Error::new(io::ErrorKind::InvalidData, error);
        while self.converted.position() == self.converted.get_ref().len() as u64 {
            let mut piece = [0; 8 * 1024];
            match self.source.read(&mut piece)? {
                0 if self.incomplete.is_empty() => break,
                0 => return Err(damaged(TextError::Utf16)),
                read => self.incomplete.extend_from_slice(&piece[..read]),
            }
            let mut whole = self.incomplete.len() / 2 * 2;
            // The first half of a surrogate pair waits for the second.
            if whole > 0 && (0xd8..0xdc).contains(&self.incomplete[whole - 1 - usize::from(big_endian)]) {
                whole -= 2;
            }
            let text = from_utf16(&self.incomplete[..whole], big_endian).map_err(damaged)?;
            self.incomplete.drain(..whole);
            self.converted = io::Cursor::new(text);
        }
        self.converted.read(buf)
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
pub fn decode(mut bytes: Vec<u8>) -> Result<Text, TextError> {
    let recoded = Recoded::of(&bytes);
    let text = match recoded {
        Some(Recoded::Utf16 { big_endian }) => {
            let text = from_utf16(&bytes, big_endian)?;
            text.strip_prefix('\u{feff}').map(str::to_owned).unwrap_or(text)
        }
        Some(Recoded::Marked) => {
            bytes.drain(..UTF8_MARK.len());
            from_utf8(bytes)?
        }
        None => from_utf8(bytes)?,
    };
    Ok(Text { text, recoded })
}

fn from_utf8(bytes: Vec<u8>) -> Result<String, TextError> {
    String::from_utf8(bytes).map_err(|error| {
        let before = error.as_bytes().iter().take(error.utf8_error().valid_up_to());
        TextError::Encoding {
            line: before.filter(|byte| **byte == b'\n').count() + 1,
        }
    })
}

fn from_utf16(bytes: &[u8], big_endian: bool) -> Result<String, TextError> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let unit = |pair: &[u8; 2]| {
        if big_endian {
            u16::from_be_bytes(*pair)
        } else {
            u16::from_le_bytes(*pair)
        }
    };
    let units: Vec<u16> = pairs.iter().map(unit).collect();
    match String::from_utf16(&units) {
        Ok(text) if rest.is_empty() => Ok(text),
        _ => Err(TextError::Utf16),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// "é\r\n" as Notepad and PowerShell save it.
    const FORMS: [(&[u8], Option<Recoded>); 6] = [
        (b"a\xc3\xa9\r\n", None),
        (b"\xef\xbb\xbfa\xc3\xa9\r\n", Some(Recoded::Marked)),
        (
            b"\xff\xfea\0\xe9\0\r\0\n\0",
            Some(Recoded::Utf16 { big_endian: false }),
        ),
        (b"a\0\xe9\0\r\0\n\0", Some(Recoded::Utf16 { big_endian: false })),
        (
            b"\xfe\xff\0a\0\xe9\0\r\0\n",
            Some(Recoded::Utf16 { big_endian: true }),
        ),
        (b"\0a\0\xe9\0\r\0\n", Some(Recoded::Utf16 { big_endian: true })),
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
            (UTF8_MARK, b'x', 1),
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
    fn utf16_may_arrive_in_any_pieces() {
        let text = "a😀é\u{feff}😀";
        for to_bytes in [u16::to_le_bytes, u16::to_be_bytes] {
            let saved: Vec<u8> = [0xfeff]
                .into_iter()
                .chain(text.encode_utf16())
                .flat_map(to_bytes)
                .collect();
            for cut in 0..saved.len() {
                let (first, second) = saved.split_at(cut);
                assert_eq!(read_from(first.chain(second), 100).unwrap().text, text);
            }
        }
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
