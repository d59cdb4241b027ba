//! One zstd context of each kind for a thread. They are kept, because a new one asks the processor for its
//! features, which is slow in a virtual machine.

use std::cell::RefCell;
use std::io;

use zstd::bulk::{Compressor, Decompressor};

/// Measured, see `bench/src/bin/archive`. Higher levels take twice the time and save nothing.
const LEVEL: i32 = 1;

thread_local! {
    static COMPRESSOR: RefCell<Option<Compressor<'static>>> = const { RefCell::new(None) };
    static DECOMPRESSOR: RefCell<Decompressor<'static>> = RefCell::default();
}

/// A compressor whose frames have a checksum.
pub(crate) fn compressor() -> io::Result<Compressor<'static>> {
    let mut compressor = Compressor::new(LEVEL)?;
    compressor.include_checksum(true)?;
    Ok(compressor)
}

pub(crate) fn compress(bytes: &[u8]) -> io::Result<Vec<u8>> {
    COMPRESSOR.with_borrow_mut(|kept| match kept {
        Some(kept) => kept.compress(bytes),
        None => kept.insert(compressor()?).compress(bytes),
    })
}

/// Fails if the result would have more than `most` bytes.
pub(crate) fn decompress(bytes: &[u8], most: usize) -> io::Result<Vec<u8>> {
    let size = zstd::zstd_safe::get_frame_content_size(bytes).ok().flatten();
    let size = size
        .and_then(|size| usize::try_from(size).ok())
        .map_or(most, |size| size.min(most));
    DECOMPRESSOR.with_borrow_mut(|zstd| zstd.decompress(bytes, size))
}
