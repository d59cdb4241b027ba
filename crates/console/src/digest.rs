//! Random tokens and hashes for hidden fields and cookies.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use sha2::{Digest as _, Sha256};
use storybus_core::Bus;

/// 256 random bits as text.
pub(crate) fn token(bus: &Bus) -> String {
    let mut bytes = [0; 32];
    bus.ports().random.fill(&mut bytes);
    URL_SAFE_NO_PAD.encode(bytes)
}

/// A hash of texts, of 43 characters that need no escaping.
pub(crate) fn digest(texts: &[impl AsRef<str>]) -> String {
    let mut hash = Sha256::new();
    for text in texts.iter().map(AsRef::as_ref) {
        hash.update((text.len() as u64).to_be_bytes());
        hash.update(text);
    }
    URL_SAFE_NO_PAD.encode(hash.finalize())
}
