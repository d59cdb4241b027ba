//! Routes that do what they are asked to, behind the layers of the bus and a listener.

use std::cell::Cell;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::Router;
use axum::extract::{Extension, Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{any, get};
use bytes::Bytes;
use http::StatusCode;
use storybus_api::{Body, Context, ReceiveLimit};
use storybus_core::domain::networks::Networks;
use storybus_host::listener::{Certificate, Counts, Limits, Listener, Socket, Stopped, client_left};
use storybus_server::layers::{self, Options};
use storybus_server::limits::Limits as RequestLimits;
use storybus_server::metrics::Metrics;
use storybus_server::ports::SystemClock;
use tokio::net::TcpListener;
use tokio::sync::watch;

/// What the routes share with the test.
pub(crate) struct Backend {
    stopping: watch::Receiver<bool>,
    pub(crate) begun: AtomicUsize,
    pub(crate) finished: AtomicUsize,
}

/// `/echo` answers with the body, `/source` with what failed log-ins count for, `/panic` not at all, `/big` with 8 MiB, `/take`
/// with the same as a receive, `/slow` after 300 ms, a receive when the listener stops or after its wait.
fn routes(backend: Arc<Backend>) -> Router {
    let receive = async |State(backend): State<Arc<Backend>>| {
        let mut stopping = backend.stopping.clone();
        tokio::select! {
            _ = stopping.wait_for(|stopping| *stopping) => {}
            () = client_left() => {}
            () = pause(5000) => {}
        }
        "{\"messages\":[]}"
    };
    let slow = async || {
        pause(300).await;
        "slow"
    };
    Router::new()
        .route("/echo", any(echo))
        .route("/v1/jwt/messages:batch", any(echo))
        .route(
            "/source",
            get(async |Extension(context): Extension<Context>| context.source),
        )
        .route("/panic", any(panics))
        .route("/big", get(async || big()))
        .route("/take", get(take))
        .route("/slow", any(slow))
        .route("/v1/tenants/{tenant}/consumers/{consumer}/messages", get(receive))
        .fallback(async || "ok")
        .layer(from_fn_with_state(backend.clone(), count))
        .with_state(backend)
}

async fn echo(Extension(body): Extension<Body>) -> Response {
    match body {
        Body::Complete(bytes) => bytes.into_response(),
        Body::TooLarge => (StatusCode::PAYLOAD_TOO_LARGE, "too large").into_response(),
        Body::Altered => unreachable!("there is no gateway"),
    }
}

fn big() -> Bytes {
    Bytes::from(vec![b'x'; 8 << 20])
}

async fn take(Extension(receives): Extension<Arc<dyn ReceiveLimit>>) -> Response {
    match receives.enter(&"c1".parse().unwrap()) {
        Some(place) => (Extension(place), big()).into_response(),
        None => StatusCode::TOO_MANY_REQUESTS.into_response(),
    }
}

async fn panics() -> Response {
    panic!("on purpose")
}

async fn count(State(backend): State<Arc<Backend>>, request: Request, next: Next) -> Response {
    backend.begun.fetch_add(1, Ordering::SeqCst);
    let response = next.run(request).await;
    backend.finished.fetch_add(1, Ordering::SeqCst);
    response
}

/// How much time passes at once.
const STEP: Duration = Duration::from_millis(5);

thread_local! {
    static TIME_PASSES: Cell<bool> = const { Cell::new(false) };
}

/// Ends with the test's runtime.
struct TimePasses;

impl Drop for TimePasses {
    fn drop(&mut self) {
        TIME_PASSES.set(false);
    }
}

/// From now on the test's clock moves only as fast as the test itself: while the machine is too busy to run it, no limit of
/// the server passes.
fn let_time_pass() {
    if TIME_PASSES.replace(true) {
        return;
    }
    let passes = TimePasses;
    tokio::time::pause();
    tokio::spawn(async move {
        let _passes = passes;
        loop {
            // While a thread is busy for it, the runtime does not move its clock by itself.
            #[expect(clippy::disallowed_methods, reason = "the sockets of the test are real")]
            let _ = tokio::task::spawn_blocking(|| std::thread::sleep(STEP)).await;
            for _ in 0..20 {
                tokio::task::yield_now().await;
            }
            tokio::time::advance(STEP).await;
        }
    });
}

/// Lets time pass.
pub(crate) async fn pause(ms: u64) {
    tokio::time::sleep_until(tokio::time::Instant::now() + Duration::from_millis(ms)).await;
}

/// Limits that a test can wait for.
pub(crate) fn short() -> Limits {
    Limits {
        head_time: Duration::from_millis(300),
        idle_time: Duration::from_millis(700),
        write_stall: Duration::from_millis(300),
        write_time: Duration::from_millis(2000),
        linger: Duration::from_millis(300),
        stop_time: Duration::from_millis(600),
        ..Limits::default()
    }
}

/// The same for requests.
pub(crate) fn short_requests() -> RequestLimits {
    RequestLimits {
        body_time: Duration::from_millis(400),
        answer_stall: Duration::from_secs(1),
        ..RequestLimits::default()
    }
}

pub(crate) struct Running {
    listener: Listener,
    pub(crate) address: SocketAddr,
    pub(crate) backend: Arc<Backend>,
    pub(crate) metrics: Arc<Metrics>,
}

impl Running {
    pub(crate) async fn start(limits: Limits) -> Self {
        Self::with(limits, short_requests(), Vec::new()).await
    }

    pub(crate) async fn with(limits: Limits, requests: RequestLimits, proxies: Vec<Networks>) -> Self {
        Self::with_certificate(limits, requests, proxies, None).await
    }

    pub(crate) async fn with_certificate(
        limits: Limits,
        requests: RequestLimits,
        proxies: Vec<Networks>,
        certificate: Option<Certificate>,
    ) -> Self {
        let_time_pass();
        let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = tcp.local_addr().unwrap();
        let socket = Socket { tcp, certificate };
        let stopping = watch::Sender::new(false);
        let backend = Arc::new(Backend {
            stopping: stopping.subscribe(),
            begun: AtomicUsize::new(0),
            finished: AtomicUsize::new(0),
        });
        let metrics = Arc::new(Metrics::default());
        let options = Options {
            clock: Arc::new(SystemClock::new()),
            publish_time: Duration::from_secs(15),
            proxies,
            limits: requests,
            metrics: metrics.clone(),
        };
        let router = layers::around(routes(backend.clone()), Router::new(), options);
        let counts = Counts {
            open: metrics.connections.clone(),
            evicted: metrics.connections_evicted.clone(),
            refused: metrics.connections_refused.clone(),
        };
        Self {
            listener: Listener::start(socket, router, limits, counts, stopping),
            address,
            backend,
            metrics,
        }
    }

    pub(crate) async fn stop(self) -> Stopped {
        self.listener.stop().await
    }
}
