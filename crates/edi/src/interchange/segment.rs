//! Splits an interchange into segments, elements and components.

use std::borrow::Cow;

use super::{Standard, SyntaxError};

/// The most bytes of a value that are read. The longest reference has 70 characters.
const MAX_VALUE: usize = 280;
/// The places of the element separators in `ISA`, whose elements have fixed widths.
const ISA_SEPARATORS: [usize; 16] = [3, 6, 17, 20, 31, 34, 50, 53, 69, 76, 81, 83, 89, 99, 101, 103];

#[derive(Debug, Clone, Copy)]
struct Separators {
    standard: Standard,
    component: u8,
    element: u8,
    release: Option<u8>,
    terminator: u8,
}

impl Separators {
    /// Splits at the first separator that is not released.
    fn split(self, bytes: &[u8], separator: u8) -> Option<(&[u8], &[u8])> {
        let mut at = 0;
        loop {
            at += memchr::memchr2(separator, self.release.unwrap_or(separator), bytes.get(at..)?)?;
            if bytes[at] == separator {
                return Some((&bytes[..at], &bytes[at + 1..]));
            }
            at += 2;
        }
    }

    fn nth(self, mut bytes: &[u8], separator: u8, place: usize) -> &[u8] {
        for _ in 0..place {
            bytes = self.split(bytes, separator).unwrap_or_default().1;
        }
        self.split(bytes, separator).map_or(bytes, |(value, _)| value)
    }
}

/// A segment without its terminator, and without line breaks.
#[derive(Debug)]
pub(super) struct Segment<'a> {
    bytes: Cow<'a, [u8]>,
    separators: Separators,
}

impl Segment<'_> {
    /// Element 0 is the tag. In EDIFACT this is the first component. In X12 it is the whole element,
    /// since a simple element may contain the component separator.
    pub(super) fn element(&self, place: usize) -> String {
        match self.separators.standard {
            Standard::Edifact => self.component(place, 0),
            Standard::X12 => self.text(self.whole(place)),
        }
    }

    /// Empty if it is absent.
    pub(super) fn component(&self, element: usize, component: usize) -> String {
        let separators = self.separators;
        self.text(separators.nth(self.whole(element), separators.component, component))
    }

    /// All elements of an X12 segment, with its tag.
    pub(super) fn elements(&self) -> impl Iterator<Item = String> {
        self.bytes
            .split(|byte| *byte == self.separators.element)
            .map(|bytes| self.text(bytes))
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The bytes before an element, and those after it.
    pub(super) fn around(&self, element: usize) -> [&[u8]; 2] {
        let separators = self.separators;
        let mut rest = self.bytes();
        let mut before = rest;
        for _ in 0..=element {
            before = &self.bytes[..self.bytes.len() - rest.len()];
            rest = separators.split(rest, separators.element).unwrap_or_default().1;
        }
        [before, rest]
    }

    fn whole(&self, element: usize) -> &[u8] {
        self.separators.nth(&self.bytes, self.separators.element, element)
    }

    fn text(&self, bytes: &[u8]) -> String {
        let mut releases = false;
        let data = bytes.iter().copied().filter(|byte| {
            releases = !releases && Some(*byte) == self.separators.release;
            !releases && !byte.is_ascii_control()
        });
        let text = String::from_utf8(data.take(MAX_VALUE).collect())
            .unwrap_or_else(|latin| latin.as_bytes().iter().copied().map(char::from).collect());
        text.trim().to_owned()
    }
}

/// Mainframes and VANs wrap lines at a fixed column, so a line break is data nowhere. It only counts
/// where the interchange has chosen it as the segment terminator.
pub(super) fn is_line_break(byte: &u8) -> bool {
    matches!(byte, b'\r' | b'\n')
}

/// The first `N` bytes that are no line breaks, and what follows them.
pub(super) fn unwrapped<const N: usize>(bytes: &[u8]) -> Option<([u8; N], &[u8])> {
    let (mut head, mut rest) = ([0; N], bytes);
    for byte in &mut head {
        let at = rest.iter().position(|byte| !is_line_break(byte))?;
        (*byte, rest) = (rest[at], &rest[at + 1..]);
    }
    Some((head, rest))
}

/// Skips what may follow an interchange: white space, NUL, and the 0x1A that ends files on DOS.
pub(super) fn skip_padding(bytes: &[u8]) -> &[u8] {
    let is_padding = |byte: &&u8| byte.is_ascii_whitespace() || matches!(byte, 0 | 0x1a);
    &bytes[bytes.iter().take_while(is_padding).count()..]
}

/// The terminator that `ISA` or `UNA` declares with these bytes, and what follows it. A line break
/// is the terminator only if a segment follows it.
fn terminator(bytes: &[u8]) -> Option<(u8, &[u8])> {
    match (unwrapped(bytes), bytes.split_first()?) {
        (Some(([next], rest)), _) if !next.is_ascii_alphanumeric() && !next.is_ascii_whitespace() => {
            Some((next, rest))
        }
        (_, (first, rest)) => Some((*first, rest)),
    }
}

#[derive(Debug)]
pub(super) struct Segments<'a> {
    pub(super) rest: &'a [u8],
    separators: Separators,
    /// The `ISA` segment, until it is read.
    header: Option<Vec<u8>>,
}

impl<'a> Segments<'a> {
    pub(super) fn new(standard: Standard, bytes: &'a [u8]) -> Result<Self, SyntaxError> {
        let mut header = None;
        let (component, element, release, (terminator, rest)) = match (standard, unwrapped(bytes)) {
            (Standard::X12, _) => {
                let (isa, end) = unwrapped::<105>(bytes)
                    .filter(|(isa, _)| ISA_SEPARATORS.iter().all(|at| isa[*at] == isa[3]))
                    .and_then(|(isa, rest)| Some((isa, terminator(rest)?)))
                    .ok_or(SyntaxError::new(
                        "the ISA segment must have 106 bytes, with every element padded to its width",
                    ))?;
                header = Some(isa.to_vec());
                (isa[104], isa[3], None, end)
            }
            (_, Some(([b'U', b'N', b'A', component, element, _, release, _], rest))) => {
                let end = terminator(rest).ok_or(SyntaxError::new("it is truncated after UNA"))?;
                (component, element, (release != b' ').then_some(release), end)
            }
            // The default separators of the character set UNOB.
            (_, Some(([b'U', b'N', b'B', 0x1d, ..], _))) => (0x1f, 0x1d, None, (0x1c, bytes)),
            _ => (b':', b'+', Some(b'?'), (b'\'', bytes)),
        };
        let splitting = (standard == Standard::Edifact).then_some(component);
        let all: Vec<u8> = [splitting, Some(element), release, Some(terminator)]
            .into_iter()
            .flatten()
            .collect();
        if all
            .iter()
            .enumerate()
            .any(|(at, byte)| byte.is_ascii_alphanumeric() || all[..at].contains(byte))
        {
            return Err(SyntaxError::new(
                "the separators must differ, and must not be letters or digits",
            ));
        }
        Ok(Self {
            rest,
            header,
            separators: Separators {
                standard,
                component,
                element,
                release,
                terminator,
            },
        })
    }

    /// The next segment that has its terminator.
    pub(super) fn next(&mut self) -> Option<Segment<'a>> {
        let separators = self.separators;
        let bytes = match self.header.take() {
            Some(isa) => Cow::Owned(isa),
            None => {
                let rest = self.rest.trim_ascii_start();
                let end = self.end(rest, self.binary_end(rest).unwrap_or(0))?;
                self.rest = rest.get(end + 1..).unwrap_or_default();
                match &rest[..end] {
                    text if memchr::memchr2(b'\r', b'\n', text).is_none() => Cow::Borrowed(text),
                    text => text.iter().copied().filter(|byte| !is_line_break(byte)).collect(),
                }
            }
        };
        Some(Segment { bytes, separators })
    }

    /// Where the first terminator is that is not released, from `at` on.
    fn end(&self, bytes: &[u8], mut at: usize) -> Option<usize> {
        let Separators {
            release, terminator, ..
        } = self.separators;
        while let Some(found) = memchr::memchr2(terminator, release.unwrap_or(terminator), bytes.get(at..)?) {
            at += found;
            if bytes[at] == terminator {
                return Some(at);
            }
            // A line may end between a release character and the character that it releases.
            let is_wrap = |byte: &&u8| is_line_break(byte) && !is_line_break(&terminator);
            at += 2 + bytes[at + 1..].iter().take_while(is_wrap).count();
        }
        // Editors drop the last line break of a file.
        (terminator.is_ascii_whitespace() && !bytes.is_empty()).then_some(bytes.len())
    }

    /// Where the data of an X12 `BIN` segment ends. It may contain terminators and line breaks.
    fn binary_end(&self, segment: &[u8]) -> Option<usize> {
        let Separators {
            element, terminator, ..
        } = self.separators;
        let (_, mut data) = unwrapped(segment).filter(|(tag, _)| *tag == [b'B', b'I', b'N', element])?;
        let mut length = 0_usize;
        loop {
            let byte;
            ([byte], data) = unwrapped(data)?;
            match char::from(byte).to_digit(10) {
                Some(digit) => length = length.checked_mul(10)?.checked_add(digit as usize)?,
                None => break,
            }
        }
        if data.get(length).is_some_and(|next| *next != terminator) && !is_line_break(&terminator) {
            // The lines were wrapped after the length was written.
            let mut kept = data
                .iter()
                .take(length.saturating_mul(3) + 3)
                .enumerate()
                .filter(|(_, byte)| !is_line_break(byte));
            if let Some((at, _)) = kept.nth(length).filter(|(_, next)| **next == terminator) {
                length = at;
            }
        }
        length.checked_add(segment.len() - data.len())
    }
}
