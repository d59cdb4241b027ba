//! The bus and the relays, as processes that can be killed at any instant and started again.

use std::fs::File;
use std::io::Write as _;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;
use storybus_testkit::process;
use storybus_testkit::process::isolated_command;
use tokio::net::TcpSocket;

use crate::bus::{BINARY, Home};
use crate::chaos::{SOON, pause, until};

/// Where a process writes its log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Log {
    /// Into its file.
    Kept,
    /// Into a connection that takes nothing, since nothing reads its other end.
    Unread,
}

/// A process that ends with the test.
pub(crate) struct Process {
    child: process::Process,
    /// The other end of its log, if nothing reads that.
    _unread: Option<UnixStream>,
}

impl Process {
    fn start(command: &mut Command, log: &Path, how: Log) -> Self {
        let (log, unread) = match how {
            Log::Kept => {
                let file = File::options().create(true).append(true).open(log);
                (Stdio::from(file.expect("a log")), None)
            }
            Log::Unread => {
                let (reader, log) = unread();
                (Stdio::from(log), Some(reader))
            }
        };
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        Self {
            child: process::Process::spawn(command).expect("the process starts"),
            _unread: unread,
        }
    }

    /// Ends it as a power cut does. It does not matter if it is stopped, or has ended.
    pub(crate) fn kill(&mut self) {
        self.child.kill_and_wait();
    }

    pub(crate) fn signal(&self, signal: Signal) {
        self.child.signal(signal).expect("it runs");
    }

    pub(crate) fn ended(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().expect("a child of ours")
    }

    /// Asks it to end, and waits until it has.
    pub(crate) async fn stop(mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        until("its end", SOON, async || self.ended()).await
    }
}

/// An output that takes nothing more, and its other end.
fn unread() -> (UnixStream, OwnedFd) {
    let (reader, mut output) = UnixStream::pair().expect("a connection");
    output.set_nonblocking(true).expect("a setting");
    while output.write(&[b'\n'; 4096]).is_ok() {}
    output.set_nonblocking(false).expect("a setting");
    (reader, output.into())
}

/// What the bus finds when it starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Disk {
    /// Room for everything.
    Roomy,
    /// Room for a few messages.
    Full,
}

/// The embedded bus, always on the same data and the same port.
pub(crate) struct Bus {
    process: Process,
    pub(crate) address: String,
    /// Bound without listening, so that the port goes to no other test while the bus is down.
    _port: TcpSocket,
    /// What the first start handed out.
    credentials: Value,
    data: PathBuf,
    given: PathBuf,
    log: PathBuf,
}

impl Bus {
    pub(crate) async fn first(home: &Home) -> Self {
        let port = TcpSocket::new_v4().expect("a socket");
        port.set_reuseaddr(true).expect("a port to share with the bus");
        port.bind(([127, 0, 0, 1], 0).into()).expect("a port");
        let mut bus = Self {
            process: Process::start(&mut isolated_command("true"), &home.path("bus.log"), Log::Kept),
            address: port.local_addr().expect("its address").to_string(),
            _port: port,
            credentials: Value::Null,
            data: home.path("data"),
            given: home.path("given.json"),
            log: home.path("bus.log"),
        };
        bus.credentials = bus.start(Disk::Roomy, Log::Kept).await;
        bus
    }

    /// Starts it. What it hands out.
    async fn start(&mut self, disk: Disk, log: Log) -> Value {
        let _ = std::fs::remove_file(&self.given);
        self.process.kill();
        let mut command = match disk {
            Disk::Roomy => isolated_command(BINARY),
            Disk::Full => self.short_of_room(),
        };
        self.process = Process::start(
            command
                .args([
                    "serve",
                    "--demo",
                    "--in-flight-seconds",
                    "1",
                    "--addr",
                    &self.address,
                ])
                .arg("--data")
                .arg(&self.data)
                .arg("--credentials-file")
                .arg(&self.given),
            &self.log,
            log,
        );
        until("a bus", SOON, async || {
            self.process
                .child
                .credentials(&self.given)
                .expect("the bus starts")
        })
        .await
    }

    /// The bus under a limit on the size of a file that leaves room for little more than what is there. The signal about the
    /// limit is ignored, so that a write fails as on a full disk.
    fn short_of_room(&self) -> Command {
        const MORE: u64 = 32 * 1024;
        let files = std::fs::read_dir(&self.data).expect("the data");
        let largest = files
            .flatten()
            // The reserve never grows, and is far larger than the data.
            .filter(|file| file.file_name() != "reserve")
            .filter_map(|file| Some(file.metadata().ok()?.len()))
            .max();
        let mut command = isolated_command("sh");
        let blocks = (largest.unwrap_or(0) + MORE) / 512;
        command
            .args([
                "-c",
                &format!("trap '' XFSZ; ulimit -f {blocks}; exec \"$@\""),
                "sh",
            ])
            .arg(BINARY);
        command
    }

    /// Kills it, and starts it again after so long.
    pub(crate) async fn kill(&mut self, rest: Duration, disk: Disk, log: Log) {
        self.process.kill();
        pause(rest).await;
        self.start(disk, log).await;
    }

    pub(crate) fn text(&self, pointer: &str) -> &str {
        let text = self.credentials.pointer(pointer).and_then(Value::as_str);
        text.unwrap_or_else(|| panic!("no {pointer}"))
    }
}

/// A relay as it is started: whom it works for, and how patiently.
#[derive(Debug, Clone)]
pub(crate) struct RelaySetup {
    outbox: String,
    url: String,
    client_id: String,
    client_secret: String,
    log: PathBuf,
    /// So long an attempt may take.
    pub(crate) timeout: Duration,
}

/// So long an attempt may take.
pub(crate) const PATIENCE: Duration = Duration::from_secs(1);
/// So long a message rests whose relay died: twice an attempt's time and ten seconds, the shortest there is.
pub(crate) const LEASE: Duration = Duration::from_secs(12);

impl RelaySetup {
    pub(crate) fn new(home: &Home, name: &str, outbox: &str, url: String, bus: &Bus) -> Self {
        Self {
            outbox: outbox.to_owned(),
            url,
            client_id: bus.text("/producer/client_id").to_owned(),
            client_secret: bus.text("/producer/client_secret").to_owned(),
            log: home.path(&format!("{name}.log")),
            timeout: PATIENCE,
        }
    }

    /// Starts it. Its rounds do not end: after one it would rest for a minute.
    pub(crate) fn start(&self, log: Log) -> Process {
        Process::start(
            isolated_command(BINARY)
                .args(["relay", "--outbox", &self.outbox, "--url", &self.url])
                .args(["--client-id", &self.client_id])
                .args(["--timeout-ms", &self.timeout.as_millis().to_string()])
                .args([
                    "--max-attempts",
                    "1000",
                    "--base-delay-ms",
                    "20",
                    "--max-delay-ms",
                    "250",
                ])
                .args(["--listen", "127.0.0.1:0"])
                .env("STORYBUS_CLIENT_SECRET", &self.client_secret),
            &self.log,
            log,
        )
    }
}
