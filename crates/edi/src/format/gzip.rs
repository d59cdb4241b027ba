//! gzip (RFC 1952): a header and a checksum around the deflate stream of `miniz_oxide`.

use crc::{CRC_32_ISO_HDLC, Crc};
use memchr::memchr;
use miniz_oxide::inflate::stream::{InflateState, inflate};
use miniz_oxide::{DataFormat, MZFlush, MZStatus};

use super::{Malformed, Parsed};

static CRC: Crc<u32> = Crc::<u32>::new(&CRC_32_ISO_HDLC);
/// Each member needs a new decompressor, however short it is.
const MAX_MEMBERS: usize = 1024;
const DAMAGED: Malformed = Malformed("the gzip data is damaged");

// The flags of a header.
const HEADER_CRC: u8 = 2;
const EXTRA: u8 = 4;
const NAME: u8 = 8;
const COMMENT: u8 = 16;

pub(crate) fn compress(data: &[u8]) -> Vec<u8> {
    // Deflate, no flags, no time, an unknown operating system.
    let header = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 255];
    let stream = miniz_oxide::deflate::compress_to_vec(data, 6);
    [&header[..], &stream, &trailer(data)].concat()
}

/// Stops as soon as the result exceeds `limit` bytes.
pub(crate) fn decompress(mut rest: &[u8], limit: usize) -> Parsed<Vec<u8>> {
    let (mut out, mut buffer) = (Vec::new(), vec![0; 32 * 1024]);
    for _ in 0..MAX_MEMBERS {
        rest = after_header(rest).ok_or(DAMAGED)?;
        let (mut state, start) = (InflateState::new_boxed(DataFormat::Raw), out.len());
        loop {
            let step = inflate(&mut state, rest, &mut buffer, MZFlush::None);
            if out.len() + step.bytes_written > limit {
                return Err(Malformed("the gzip data expands beyond the limit for a payload"));
            }
            out.extend_from_slice(&buffer[..step.bytes_written]);
            rest = &rest[step.bytes_consumed..];
            match step.status {
                Ok(MZStatus::StreamEnd) => break,
                Ok(MZStatus::Ok) if step.bytes_consumed + step.bytes_written > 0 => {}
                _ => return Err(DAMAGED),
            }
        }
        rest = rest.strip_prefix(&trailer(&out[start..])[..]).ok_or(DAMAGED)?;
        if rest.is_empty() {
            return Ok(out);
        }
    }
    Err(Malformed("the gzip data has more than 1,024 members"))
}

fn after_header(bytes: &[u8]) -> Option<&[u8]> {
    let &[0x1f, 0x8b, 8, flags @ ..32, _, _, _, _, _, _, ref rest @ ..] = bytes else {
        return None;
    };
    let mut rest = rest;
    if flags & EXTRA != 0 {
        let (length, field) = rest.split_first_chunk()?;
        rest = field.get(usize::from(u16::from_le_bytes(*length))..)?;
    }
    for flag in [NAME, COMMENT] {
        if flags & flag != 0 {
            rest = &rest[memchr(0, rest)? + 1..];
        }
    }
    rest.get(if flags & HEADER_CRC == 0 { 0 } else { 2 }..)
}

/// The checksum, and the length modulo 2^32.
fn trailer(data: &[u8]) -> Vec<u8> {
    [CRC.checksum(data), data.len() as u32]
        .map(u32::to_le_bytes)
        .concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_members_count_and_optional_fields_are_skipped() {
        let plain = compress(b"second");
        let header = [
            0x1f,
            0x8b,
            8,
            HEADER_CRC | EXTRA | NAME | COMMENT,
            0,
            0,
            0,
            0,
            0,
            3,
        ];
        let both = [
            &compress(b"first ")[..],
            &header,
            b"\x02\0xyname\0comment\0cc",
            &plain[10..],
        ]
        .concat();
        assert_eq!(decompress(&both, 12).unwrap(), b"first second");
        assert!(decompress(&both, 11).is_err());
        assert_eq!(decompress(&compress(b""), 0).unwrap(), b"");
    }

    #[test]
    fn a_truncated_changed_or_longer_file_is_damaged() {
        let whole = compress(&b"content ".repeat(10_000));
        assert_eq!(decompress(&whole, 80_000).unwrap().len(), 80_000);
        for end in 0..whole.len() {
            assert_eq!(decompress(&whole[..end], 80_000), Err(DAMAGED), "{end}");
        }
        let mut changed = whole.clone();
        changed[whole.len() - 8] ^= 1;
        for bytes in [changed, [&whole[..], b"x"].concat()] {
            assert_eq!(decompress(&bytes, 80_000), Err(DAMAGED));
        }
    }
}
