//! One zstd context of each kind for a thread. They are kept, because a new one asks the processor for its
//! features, which is slow in a virtual machine.

use std::cell::RefCell;
use std::io;

use zstd::bulk::{Compressor, Decompressor};

use crate::error::Failure;

/// Measured, see `bench/src/bin/archive`. Higher levels take twice the time and save nothing.
const LEVEL: i32 = 1;

thread_local! {
    static COMPRESSOR: RefCell<Option<Compressor<'static>>> = const { RefCell::new(None) };
    static DECOMPRESSOR: RefCell<Decompressor<'static>> = RefCell::default();
}

/// Makes a frame with a checksum.
pub(crate) fn compress(bytes: &[u8]) -> Result<Vec<u8>, Failure> {
    let new = || {
        let mut compressor = Compressor::new(LEVEL)?;
        compressor.include_checksum(true)?;
        io::Result::Ok(compressor)
    };
    let compressed = COMPRESSOR.with_borrow_mut(|kept| match kept {
        Some(kept) => kept.compress(bytes),
        None => kept.insert(new()?).compress(bytes),
    });
    compressed.map_err(|error| Failure::Stored(format!("compression failed: {error}")))
}

/// Fails if the result would have more than `most` bytes.
pub(crate) fn decompress(bytes: &[u8], most: usize) -> io::Result<Vec<u8>> {
    let size = zstd::zstd_safe::get_frame_content_size(bytes).ok().flatten();
    let size = size
        .and_then(|size| usize::try_from(size).ok())
        .map_or(most, |size| size.min(most));
    DECOMPRESSOR.with_borrow_mut(|zstd| zstd.decompress(bytes, size))
}
