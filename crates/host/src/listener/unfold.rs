//! Joins folded header lines (RFC 9112, 5.2), which hyper refuses and Java's MIME library writes.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A stream whose first head has no folded line. It does not know where a further request begins.
pub(super) struct Unfolding<S> {
    pub(super) stream: S,
    is_in_head: bool,
    /// A line end, until the next byte shows whether the line goes on.
    held: Vec<u8>,
    ready: BytesMut,
}

impl<S> Unfolding<S> {
    pub(super) fn new(stream: S, unfolds: bool) -> Self {
        Self {
            stream,
            is_in_head: unfolds,
            held: Vec::new(),
            ready: BytesMut::new(),
        }
    }

    fn take(&mut self, byte: u8) {
        match (&self.held[..], byte) {
            ([.., b'\n'], b' ' | b'\t') => {
                self.held.clear();
                self.ready.extend_from_slice(b" ");
            }
            ([] | [.., b'\n'], b'\r') | ([] | [b'\r'], b'\n') if self.is_in_head => self.held.push(byte),
            (held, _) => {
                self.is_in_head &= byte != b'\n';
                self.ready.extend_from_slice(held);
                self.ready.extend_from_slice(&[byte]);
                self.held.clear();
            }
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Unfolding<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while self.is_in_head && self.ready.is_empty() {
            let mut scratch = [0; 1024];
            let mut read = ReadBuf::new(&mut scratch);
            ready!(Pin::new(&mut self.stream).poll_read(cx, &mut read))?;
            self.is_in_head = !read.filled().is_empty();
            read.filled().iter().for_each(|byte| self.take(*byte));
        }
        if self.ready.is_empty() {
            return Pin::new(&mut self.stream).poll_read(cx, buf);
        }
        let length = self.ready.len().min(buf.remaining());
        buf.put_slice(&self.ready.split_to(length));
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Unfolding<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
