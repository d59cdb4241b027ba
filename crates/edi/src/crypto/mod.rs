//! Keys, certificates, the CMS operations of S/MIME, and the algorithms of AS4.

pub(crate) mod algorithm;
mod blocks;
pub(crate) mod bundle;
pub(crate) mod certificate;
pub(crate) mod encryption;
pub(crate) mod identity;
pub(crate) mod keys;
mod legacy;
mod pkcs12;
pub(crate) mod signature;
pub(crate) mod xml_security;

use std::num::NonZero;
use std::sync::LazyLock;

use tokio::sync::Semaphore;

/// Runs cryptography outside of the runtime's threads, at most one job for each processor.
pub(crate) async fn offload<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    static PROCESSORS: LazyLock<Semaphore> =
        LazyLock::new(|| Semaphore::new(std::thread::available_parallelism().map_or(1, NonZero::get)));
    let _permit = PROCESSORS.acquire().await;
    match tokio::task::spawn_blocking(work)
        .await
        .map_err(|error| error.try_into_panic())
    {
        Ok(result) => result,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime is shutting down, and drops this future next.
        Err(Err(_)) => std::future::pending().await,
    }
}
