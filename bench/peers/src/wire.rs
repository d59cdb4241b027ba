//! A connection on loopback, and what the benchmark does on it.

use std::io::{BufRead as _, BufReader, ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

pub(crate) type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// No answer of a working server takes longer.
const TIMEOUT: Duration = Duration::from_secs(60);

/// What a connection is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Publish,
    /// A consumer waits. Only PostgreSQL needs to know: its notifications would slow a load down.
    PublishAndNotify,
    /// Receive so many at a time.
    Receive(usize),
}

/// A durable queue.
pub(crate) trait Queue: Send {
    /// Returns when the server says that the message is on disk.
    fn publish(&mut self, body: &str) -> Result<()>;
    /// The same for several messages in one request.
    fn publish_batch(&mut self, _: &[String]) -> Result<()> {
        Err("batches are measured only for storybus".into())
    }
    /// Returns the number of messages that it has received.
    fn receive(&mut self, most: usize, wait: bool) -> Result<usize>;
    /// Acknowledges the messages of the last receive.
    fn acknowledge(&mut self) -> Result<()>;
}

pub(crate) struct Wire(BufReader<TcpStream>);

impl Wire {
    pub(crate) fn connect(port: u16) -> Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        Ok(Self(BufReader::with_capacity(64 * 1024, stream)))
    }

    pub(crate) fn send(&mut self, bytes: impl AsRef<[u8]>) -> Result<()> {
        Ok(self.0.get_mut().write_all(bytes.as_ref())?)
    }

    /// A line without its end.
    pub(crate) fn line(&mut self) -> Result<String> {
        let mut line = String::new();
        if self.0.read_line(&mut line)? == 0 {
            return Err("the server closed the connection".into());
        }
        line.truncate(line.trim_end().len());
        Ok(line)
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let mut bytes = [0; N];
        self.0.read_exact(&mut bytes)?;
        Ok(bytes)
    }

    pub(crate) fn bytes(&mut self, count: usize) -> Result<Vec<u8>> {
        let mut bytes = vec![0; count];
        self.0.read_exact(&mut bytes)?;
        Ok(bytes)
    }

    /// Whether the server sends something within this time.
    pub(crate) fn has_data_within(&mut self, time: Duration) -> Result<bool> {
        if !self.0.buffer().is_empty() {
            return Ok(true);
        }
        self.0.get_ref().set_read_timeout(Some(time))?;
        let filled = self.0.fill_buf().map(drop);
        self.0.get_ref().set_read_timeout(Some(TIMEOUT))?;
        match filled {
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(false),
            other => Ok(other.map(|()| true)?),
        }
    }
}
