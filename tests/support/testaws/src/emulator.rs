//! The emulator of `local-aws/`, as a child process.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{ChildStdin, Command, Stdio};

/// An emulator of AWS that answers pages and batches only in part, and refuses reads that may be stale.
/// It stops when this value is dropped or the process ends.
#[derive(Debug)]
pub struct Emulator {
    /// Its URL.
    pub address: String,
    _until: ChildStdin,
}

impl Emulator {
    /// Starts one, and installs it first if need be.
    #[must_use]
    #[expect(clippy::zombie_processes, reason = "it ends when its input does")]
    pub fn start() -> Self {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../local-aws/ministack");
        let mut child = Command::new(script)
            .args(["--strict", "--until-eof"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let until = child.stdin.take().unwrap();
        let mut address = String::new();
        BufReader::new(child.stdout.take().unwrap())
            .read_line(&mut address)
            .unwrap();
        let address = address.trim().to_owned();
        assert!(
            address.starts_with("http://127.0.0.1:"),
            "the emulator did not start"
        );
        Self {
            address,
            _until: until,
        }
    }
}
