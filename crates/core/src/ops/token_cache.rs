//! What a process keeps between requests so that checking a token costs no call: keys, checked tokens, known
//! clients.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde::{Deserialize, Serialize};
use storybus_protocol::id::{ConnectionId, ConnectionKind, WorkspaceId};

use crate::domain::connection::{Connection, Credential};
use crate::domain::time::Millis;
use crate::ports::keys::SigningKey;

/// Twice as long as a function on AWS caches a client.
const CACHE_SECONDS: i64 = 120;

/// The claims of an access token (RFC 9068 §2.2).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claims {
    /// Issuer.
    pub iss: String,
    /// The client.
    pub sub: ConnectionId,
    /// The client.
    pub client_id: ConnectionId,
    /// Audience.
    pub aud: String,
    /// End, in epoch seconds.
    pub exp: i64,
    /// Beginning, in epoch seconds.
    pub iat: i64,
    /// The token's own id.
    pub jti: String,
    /// What was granted.
    pub scope: String,
    /// What the client is.
    pub kind: ConnectionKind,
    /// Its workspace, but for operators.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<WorkspaceId>,
    /// What the client logged in with. Tokens of earlier releases may lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credential: Option<Credential>,
    /// How often the client had been disabled by then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub times_disabled: Option<u32>,
    /// When the client was created, and the version of its entry by then. Tokens up to release 0.14 lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_version: Option<(Millis, u64)>,
}

impl Claims {
    /// Whether the client has lost what it logged in with.
    pub(super) fn is_revoked(&self, client: &Connection, now: Millis) -> bool {
        // On AWS, `client` may come from a cache that is older than the token, and lack its secret. After a
        // restore it is older too, but for good.
        let is_current = match self.client_version {
            Some(then) => {
                (client.created_at, client.version) > then || now.0 / 1000 > self.iat + CACHE_SECONDS
            }
            None => self
                .times_disabled
                .is_some_and(|then| client.times_disabled > then),
        };
        is_current
            && self
                .credential
                .as_ref()
                .is_some_and(|it| !client.has_credential(it))
    }
}

/// One for each process; all clones of a bus share it.
#[derive(Default)]
pub struct TokenCache {
    /// The signing keys as they were last read.
    pub(super) keys: Mutex<Option<LoadedKeys>>,
    /// By the SHA-256 of the token, because the token itself is a secret. An entry counts only while its key is
    /// live, and the registry is still asked each time whether the client may act.
    pub(super) checked: Mutex<HashMap<[u8; 32], Checked>>,
    /// Pairs of address and client id that have logged in.
    pub(super) known: Mutex<HashSet<(String, String)>>,
    /// A hash that no secret has: checking it makes an unknown client take as long as a known one.
    pub(super) decoy: Mutex<Option<String>>,
    /// How many log-ins are being checked, for each bucket that limits failed ones.
    pub(super) under_way: Mutex<HashMap<String, usize>>,
}

/// A token whose signature was checked, with the key that signed it.
#[derive(Clone)]
pub(super) struct Checked {
    pub(super) kid: String,
    pub(super) claims: Arc<Claims>,
}

/// The signing keys, and when they were read.
#[derive(Clone)]
pub(super) struct LoadedKeys {
    pub(super) at: Millis,
    /// When they were last read because a token named a key that was not among them.
    pub(super) sought: Option<Millis>,
    pub(super) keys: Arc<Vec<SigningKey>>,
}

/// Locks a part of the cache.
pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // No statement leaves a half-written entry, so the cache is intact even after a panic.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
