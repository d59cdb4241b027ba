//! What the bus logs during a test.

use std::cell::RefCell;
use std::io::{self, Write};
use std::sync::Once;

thread_local!(static LOG: RefCell<Vec<u8>> = RefCell::default());

struct ThreadLog;

impl Write for ThreadLog {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        LOG.with_borrow_mut(|log| log.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The result of some work, and its lines in the log.
pub(crate) fn logged<T>(work: impl FnOnce() -> T) -> (T, String) {
    static LOGGING: Once = Once::new();
    LOGGING.call_once(|| tracing_subscriber::fmt().with_writer(|| ThreadLog).init());
    LOG.take();
    let result = work();
    (result, String::from_utf8(LOG.take()).unwrap())
}
