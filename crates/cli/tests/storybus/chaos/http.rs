//! HTTP/1.1 messages as bytes: what a proxy passes on, and a producer's few calls.

use std::io;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// A request or an answer, as it came.
#[derive(Debug, Clone)]
pub(crate) struct Raw {
    pub(crate) bytes: Vec<u8>,
    /// Where the body begins.
    body: usize,
}

impl Raw {
    pub(crate) fn head(&self) -> String {
        String::from_utf8_lossy(&self.bytes[..self.body]).into_owned()
    }

    pub(crate) fn body(&self) -> &[u8] {
        &self.bytes[self.body..]
    }

    pub(crate) fn status(&self) -> u16 {
        std::str::from_utf8(&self.bytes[9..12])
            .ok()
            .and_then(|status| status.parse().ok())
            .expect("a status")
    }
}

/// Reads up to the end of a message's head. `None`: the other side has ended before that.
async fn read_head(stream: &mut TcpStream) -> io::Result<Option<Raw>> {
    let mut bytes = Vec::with_capacity(8 * 1024);
    loop {
        if let Some(end) = bytes.windows(4).position(|window| window == b"\r\n\r\n") {
            return Ok(Some(Raw { bytes, body: end + 4 }));
        }
        if stream.read_buf(&mut bytes).await? == 0 {
            return Ok(None);
        }
    }
}

/// Reads one message. `None`: the other side has ended, before it or in the middle of it.
pub(crate) async fn read(stream: &mut TcpStream) -> io::Result<Option<Raw>> {
    let Some(mut message) = read_head(stream).await? else {
        return Ok(None);
    };
    let head = message.head().to_ascii_lowercase();
    let length: usize = head
        .lines()
        .find_map(|line| line.strip_prefix("content-length:"))
        .map_or(0, |length| length.trim().parse().expect("a length"));
    while message.body().len() < length {
        if stream.read_buf(&mut message.bytes).await? == 0 {
            return Ok(None);
        }
    }
    Ok(Some(message))
}

/// A request as bytes.
pub(crate) fn request(method: &str, path: &str, headers: &str, body: &[u8]) -> Vec<u8> {
    let head = format!(
        "{method} {path} HTTP/1.1\r\nhost: bus\r\n{headers}content-length: {}\r\n\r\n",
        body.len()
    );
    [head.as_bytes(), body].concat()
}

/// Sends a request. Its answer, or `None` when the connection ends first.
pub(crate) async fn exchange(stream: &mut TcpStream, request: &[u8]) -> io::Result<Option<Raw>> {
    stream.write_all(request).await?;
    // The answer to a relay's probe names a length, and has no body.
    match request.starts_with(b"HEAD ") {
        true => read_head(stream).await,
        false => read(stream).await,
    }
}

/// The request for an access token.
pub(crate) fn log_in_request(id: &str, secret: &str) -> Vec<u8> {
    let basic = STANDARD.encode(format!("{id}:{secret}"));
    let head = format!("authorization: Basic {basic}\r\ncontent-type: application/x-www-form-urlencoded\r\n");
    request("POST", "/v1/oauth/token", &head, b"grant_type=client_credentials")
}

/// The token in the answer to that.
pub(crate) fn access_token(answer: &[u8]) -> String {
    let answer: serde_json::Value = serde_json::from_slice(answer).expect("JSON");
    answer["access_token"].as_str().expect("a token").to_owned()
}
