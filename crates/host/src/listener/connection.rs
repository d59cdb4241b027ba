//! One connection from its first byte to its last.

use std::convert::Infallible;
use std::future::{Future, poll_fn};
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::Router;
use bytes::{Buf, Bytes, BytesMut};
use http::header::{CONNECTION, HeaderValue};
use http::{Request, Response, StatusCode};
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tokio_rustls::TlsAcceptor;
use tower::ServiceExt as _;

use super::Limits;
use super::client::Client;
use super::refusals;
use super::unfold::Unfolding;
use super::wire::{Wire, last_answer, raw};

/// A timer for when there is no deadline.
const FAR: Duration = Duration::from_secs(86_400);
/// How much is read behind a request that only reads, while it is worked on.
const AHEAD: usize = 16 * 1024;

/// hyper with these limits.
pub(super) fn protocol(limits: &Limits) -> http1::Builder {
    let mut http1 = http1::Builder::new();
    // hyper's own timer for heads also runs while a connection is idle.
    http1.header_read_timeout(None);
    http1.max_header_size(limits.head_bytes);
    // The buffers for reading ahead and for writing.
    http1.max_buf_size(32 * 1024);
    // A client may stop sending and wait for its answer.
    http1.half_close(true);
    http1.keep_alive(!limits.folded_headers);
    http1
}

/// Serves a connection until it ends, is late, or is aborted. `stopping` becomes true when the listener stops.
pub(super) async fn serve(
    stream: TcpStream,
    tls: Option<TlsAcceptor>,
    http1: http1::Builder,
    limits: Limits,
    client: Arc<Client>,
    router: Router,
    mut stopping: watch::Receiver<bool>,
) {
    let opened = tokio::select! {
        biased;
        opened = Wire::open(stream, tls, limits.head_time) => opened,
        _ = stopping.wait_for(|stopping| *stopping) => None,
    };
    let Some(stream) = opened else { return };
    if matches!(stream, Wire::Tls(_)) {
        client.shook_hands();
    }
    let service = service_fn(|request| answer(&client, &router, request));
    let stream = Stream::new(stream, client.clone());
    let mut connection = http1.serve_connection(
        TokioIo::new(Unfolding::new(stream, limits.folded_headers)),
        service,
    );
    let is_slow = {
        let mut late = pin!(is_late(&client));
        let mut stop = pin!(async {
            let _ = stopping.wait_for(|stopping| *stopping).await;
        });
        let mut stopped = false;
        loop {
            tokio::select! {
                biased;
                () = &mut stop, if !stopped => {
                    stopped = true;
                    client.stop();
                    Pin::new(&mut connection).graceful_shutdown();
                }
                result = &mut connection => {
                    if let Err(error) = result {
                        tracing::trace!(%error, "connection broken off");
                    }
                    break false;
                }
                // Behind the connection, whose progress moves the deadline. A stop leaves less time than the refusal names.
                () = &mut late => break !stopped,
            }
        }
    };
    if is_slow && client.is_in_head() {
        let stream = connection.into_parts().io.into_inner().stream.stream;
        last_answer(stream, refusals::slow_head()).await;
    }
}

/// Hands a request to the router.
fn answer(
    client: &Arc<Client>,
    router: &Router,
    request: Request<Incoming>,
) -> impl Future<Output = Result<Response<axum::body::Body>, Infallible>> + Send + use<> {
    client.sent_head(request.method().is_safe());
    if request.body().is_end_stream() {
        client.sent_body();
    }
    let mut request = request.map(|body| RequestBody {
        body,
        client: client.clone(),
    });
    request.extensions_mut().insert(client.clone());
    let (client, answering) = (client.clone(), router.clone().oneshot(request));
    async move {
        let mut response = answering.await?;
        if !client.answer() {
            let headers = response.headers_mut();
            headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }
        Ok(response)
    }
}

/// A request's body, which reports its end to the [`Client`].
struct RequestBody {
    body: Incoming,
    client: Arc<Client>,
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        // After an error the client may still be sending.
        let ends = match &frame {
            None => true,
            Some(frame) => frame.is_ok() && self.body.is_end_stream(),
        };
        if ends {
            self.client.sent_body();
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Returns when the deadline is over. The deadline may move whenever this is polled.
async fn is_late(client: &Client) {
    let mut timer = pin!(sleep_until(Instant::now() + FAR));
    poll_fn(|cx| {
        loop {
            let now = Instant::now();
            let deadline = client.deadline().unwrap_or(now + FAR);
            if deadline <= now {
                return Poll::Ready(());
            }
            // A timer that goes off early only looks again, so it is set only when it would be late.
            if timer.deadline() <= now || timer.deadline() > deadline {
                timer.as_mut().reset(deadline);
            }
            if timer.as_mut().poll(cx).is_pending() {
                return Poll::Pending;
            }
        }
    })
    .await;
}

/// The socket as hyper sees it. It reports what comes and goes to the [`Client`], and does three things that hyper does not:
///
/// - hyper answers a head that it cannot read without a body. The bus's own answer takes its place.
/// - While a request that only reads is worked on, it reads on, which hyper does not: the end of the stream means that the
///   client may be gone.
/// - At the end it reads for a moment what the client still sends, if there may be such a rest (see [`Client::linger`]).
struct Stream {
    stream: Wire,
    client: Arc<Client>,
    /// The rest of an answer that hyper does not write.
    answer: Bytes,
    /// What the client has sent behind a request that only reads.
    ahead: BytesMut,
    shut: bool,
}

impl Stream {
    fn new(stream: Wire, client: Arc<Client>) -> Self {
        Self {
            stream,
            client,
            answer: Bytes::new(),
            ahead: BytesMut::new(),
            shut: false,
        }
    }

    /// Takes hyper's own answer and puts the bus's in its place.
    fn replaces(&mut self, buf: &[u8]) -> bool {
        if !self.client.is_before_request() {
            return false;
        }
        let status = buf.get(9..12).and_then(|code| StatusCode::from_bytes(code).ok());
        let refused = refusals::unreadable(status.unwrap_or(StatusCode::BAD_REQUEST));
        self.answer = raw(&refused);
        self.client.leave_unread();
        true
    }

    fn poll_answer(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.answer.has_remaining() {
            let n = ready!(Pin::new(&mut self.stream).poll_write(cx, &self.answer))?;
            if n == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.answer.advance(n);
        }
        Poll::Ready(Ok(()))
    }

    fn read_ahead(&mut self, cx: &mut Context<'_>) {
        let mut scratch = [0; 4 * 1024];
        while self.ahead.len() < AHEAD {
            let mut buf = ReadBuf::new(&mut scratch);
            match Pin::new(&mut self.stream).poll_read(cx, &mut buf) {
                Poll::Pending => return,
                Poll::Ready(Ok(())) if !buf.filled().is_empty() => self.ahead.extend_from_slice(buf.filled()),
                Poll::Ready(_) => break,
            }
        }
        self.client.leave();
    }

    fn wrote(&self, result: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if matches!(result, Poll::Ready(Ok(n)) if n > 0) {
            self.client.took();
        }
        result
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        if self.ahead.is_empty() {
            ready!(Pin::new(&mut self.stream).poll_read(cx, buf))?;
        } else {
            let length = self.ahead.len().min(buf.remaining());
            buf.put_slice(&self.ahead.split_to(length));
        }
        if buf.filled().len() > before {
            self.client.sent();
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        if self.replaces(buf) {
            return Poll::Ready(Ok(buf.len()));
        }
        let result = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.wrote(result)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if bufs.first().is_some_and(|first| self.replaces(first)) {
            return Poll::Ready(Ok(bufs.iter().map(|b| b.len()).sum()));
        }
        let result = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        self.wrote(result)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_answer(cx))?;
        ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
        self.client.flushed();
        // hyper comes here each time that it has looked at the connection.
        if self.client.is_reading() {
            self.read_ahead(cx);
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.shut {
            ready!(self.poll_answer(cx))?;
            ready!(Pin::new(&mut self.stream).poll_shutdown(cx))?;
            self.shut = true;
            if !self.client.linger() {
                return Poll::Ready(Ok(()));
            }
        }
        // The connection's task ends this when the time is up.
        let mut scratch = [0; 16 * 1024];
        loop {
            let mut buf = ReadBuf::new(&mut scratch);
            ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buf))?;
            if buf.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }
        }
    }
}
