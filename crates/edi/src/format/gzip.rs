//! gzip (RFC 1952), with a limit on what it expands to.

use std::io::Read as _;

use flate2::Compression;
use flate2::bufread::{GzEncoder, MultiGzDecoder};

use super::{Malformed, Parsed};

const DAMAGED: Malformed = Malformed("the gzip data is damaged");

pub(crate) fn compress(data: &[u8]) -> Vec<u8> {
    let mut compressed = Vec::new();
    // Neither a slice nor a vector can fail.
    let _ = GzEncoder::new(data, Compression::default()).read_to_end(&mut compressed);
    compressed
}

/// Stops as soon as the result exceeds `limit` bytes.
pub(crate) fn decompress(bytes: &[u8], limit: usize) -> Parsed<Vec<u8>> {
    let (mut decoder, mut data) = (MultiGzDecoder::new(bytes).take(limit as u64 + 1), Vec::new());
    match decoder.read_to_end(&mut data).map_err(|_| DAMAGED)? > limit {
        true => Err(Malformed("the gzip data expands beyond the limit for a payload")),
        false => Ok(data),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_members_count() {
        let both = [compress(b"first "), compress(b"second")].concat();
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
