//! The bytes of a connection, with TLS or without.

use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use http::Response;
use http::header::CONTENT_LENGTH;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::refusals;

/// How long a connection lasts for the few bytes of an answer that hyper does not write.
const LAST_ANSWER: Duration = Duration::from_secs(1);
/// How much of an answer TLS buffers. The limits on slow readers see progress in steps of this size.
const BUFFERED: usize = 32 * 1024;

pub(super) enum Wire {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

impl Wire {
    /// Completes the TLS handshake within `time`, if there is to be one. `None` if it fails.
    pub(super) async fn open(stream: TcpStream, tls: Option<TlsAcceptor>, time: Duration) -> Option<Self> {
        let Some(tls) = tls else {
            return Some(Self::Plain(stream));
        };
        let opened = timeout(time, Self::shake_hands(stream, tls)).await;
        opened
            .unwrap_or_else(|late| Err(late.into()))
            .inspect_err(|error| tracing::debug!(%error, "the TLS handshake failed"))
            .ok()
    }

    async fn shake_hands(stream: TcpStream, tls: TlsAcceptor) -> io::Result<Self> {
        let mut first = [0];
        stream.peek(&mut first).await?;
        // An HTTP method begins with a letter, and no TLS record does.
        if first[0].is_ascii_alphabetic() {
            last_answer(Self::Plain(stream), refusals::plain_http()).await;
            return Err(io::Error::other("the client sent plain HTTP"));
        }
        let accept = tls.accept_with(stream, |session| session.set_buffer_limit(Some(BUFFERED)));
        Ok(Self::Tls(Box::new(accept.await?)))
    }

    fn writer(&mut self) -> Pin<&mut (dyn AsyncWrite + Unpin)> {
        match self {
            Self::Plain(stream) => Pin::new(stream),
            Self::Tls(stream) => Pin::new(stream),
        }
    }
}

impl AsyncRead for Wire {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_read(cx, buf),
            Self::Tls(stream) => Poll::Ready(match ready!(Pin::new(stream).poll_read(cx, buf)) {
                // Many clients end without close_notify. HTTP's own framing shows a request that is cut off.
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(()),
                result => result,
            }),
        }
    }
}

impl AsyncWrite for Wire {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().writer().poll_write(cx, buf)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().writer().poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().writer().poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().writer().poll_shutdown(cx)
    }
}

/// Writes an answer without hyper, and closes. Until the client does the same, this reads what it still sends: the operating
/// system would answer that with a reset, and the client would not see the answer.
pub(super) async fn last_answer(mut stream: Wire, answer: Response<Bytes>) {
    let bytes = raw(&answer);
    let _ = timeout(LAST_ANSWER, async {
        stream.write_all(&bytes).await?;
        stream.shutdown().await?;
        tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
    })
    .await;
}

/// An answer as it goes over the wire.
pub(super) fn raw(response: &Response<Bytes>) -> Bytes {
    let status = response.status();
    let mut out = BytesMut::with_capacity(512);
    out.put_slice(
        format!(
            "HTTP/1.1 {} {}",
            status.as_str(),
            status.canonical_reason().unwrap_or("Error")
        )
        .as_bytes(),
    );
    for (name, value) in response.headers() {
        out.put_slice(b"\r\n");
        out.put_slice(name.as_str().as_bytes());
        out.put_slice(b": ");
        out.put_slice(value.as_bytes());
    }
    out.put_slice(format!("\r\n{CONTENT_LENGTH}: {}\r\n\r\n", response.body().len()).as_bytes());
    out.put_slice(response.body());
    out.freeze()
}
