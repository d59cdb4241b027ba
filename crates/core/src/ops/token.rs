//! TOKEN: OAuth 2.0 client credentials (RFC 6749 §4.4) into a signed access token (RFC 9068), and back.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, DecodingKey, EncodingKey, Header, Validation};
use serde::Serialize;
use serde::de::DeserializeOwned;
use sha2::{Digest, Sha256};
use storybus_protocol::id::{ConnectionId, ConnectionKind, SecretId};

use super::admin::is_generated_id;
use super::token_cache::{Checked, LoadedKeys, locked};
pub use super::token_cache::{Claims, TokenCache};
use crate::bus::Bus;
use crate::domain::aws_session::assumed_role;
use crate::domain::connection::{AwsRole, Connection, Credential, MAX_SECRETS, Rate};
use crate::ports::StoreError;
use crate::ports::keys::SigningKey;
use crate::ports::secret_hasher::Busy;

/// How long an access token holds, in seconds.
pub const TOKEN_LIFETIME: i64 = 3600;
/// The scope of producers.
pub const SCOPE_PUBLISH: &str = "sombus/publish";
/// The scope of consumers.
pub const SCOPE_CONSUME: &str = "sombus/consume";
/// The scope of operators.
pub const SCOPE_ADMIN: &str = "sombus/admin";

/// How long a log-in waits for others of its client, which are being checked, before it is told to come again.
const TURN_WAIT: Duration = Duration::from_secs(2);
/// How often it looks meanwhile.
const TURN_PAUSE: Duration = Duration::from_millis(20);
/// Keys are read again after this long.
const KEYS_REFRESH: Duration = Duration::from_secs(300);
/// By whoever signs, after this long: a key that was replaced signs no more soon after.
const KEYS_REFRESH_SIGNING: Duration = Duration::from_secs(60);
/// And on an unknown `kid` at once, whenever they were read last; but for unknown ones not more often than this, whoever makes them up.
const KEYS_REFRESH_UNKNOWN: Duration = Duration::from_secs(10);
/// `iss` where neither the settings nor the request name one.
pub(super) const UNNAMED_ISSUER: &str = "storybus";
/// `typ` of an access token.
const ACCESS_TOKEN: &str = "at+jwt";
/// How many checked tokens are remembered.
const REMEMBERED_TOKENS: usize = 10_000;
/// How many (address, client) pairs that have logged in are remembered.
const REMEMBERED_CLIENTS: usize = 10_000;

/// A token request, credentials already taken out of the HTTP form.
#[derive(Clone)]
pub struct TokenRequest {
    /// As sent.
    pub client_id: String,
    /// As sent.
    pub client_secret: String,
    /// As sent, if it was.
    pub scope: Option<String>,
    /// Where the request came from, for the limit on failed log-ins.
    pub source: String,
    /// The base URL that the client has used, if it is known: the `iss` of its token, unless the bus has an
    /// [issuer](crate::bus::Settings::issuer) of its own.
    pub base_url: Option<String>,
}

/// A token.
#[derive(Clone, PartialEq, Eq, Serialize)]
pub struct TokenAnswer {
    /// The JWT.
    pub access_token: String,
    /// `Bearer`.
    pub token_type: &'static str,
    /// Seconds.
    pub expires_in: i64,
    /// What was granted.
    pub scope: &'static str,
}

/// No token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TokenRefusal {
    /// The client is unknown, disabled, or the secret is wrong: which, is not told.
    InvalidClient,
    /// An unknown scope, or one that this client can never have.
    InvalidScope,
    /// Too many failed log-ins, or too many log-ins at once: seconds after which to try again.
    SlowDown(u64),
    /// A store cannot be reached.
    Unavailable,
    /// Our own fault.
    Internal,
}

/// A log-in that is being checked, with its place in a bucket of failures.
struct Place<'c> {
    cache: &'c TokenCache,
    bucket: String,
    rate: Rate,
}

impl<'c> Place<'c> {
    fn new(cache: &'c TokenCache, bucket: String, rate: Rate) -> Self {
        *locked(&cache.under_way).entry(bucket.clone()).or_default() += 1;
        Self { cache, bucket, rate }
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut under_way = locked(&self.cache.under_way);
        if let Some(count) = under_way.get_mut(&self.bucket) {
            *count -= 1;
            if *count == 0 {
                under_way.remove(&self.bucket);
            }
        }
    }
}

/// The scope of a kind.
fn own_scope(kind: ConnectionKind) -> &'static str {
    match kind {
        ConnectionKind::Producer => SCOPE_PUBLISH,
        ConnectionKind::Consumer => SCOPE_CONSUME,
        ConnectionKind::Operator => SCOPE_ADMIN,
    }
}

/// What is granted. Existing clients ask for `sombus/publish` whatever they are, so the kind decides; only what a client
/// can never have is refused.
fn granted_scope(kind: ConnectionKind, asked: Option<&str>) -> Result<&'static str, TokenRefusal> {
    for scope in asked.unwrap_or_default().split(' ').filter(|s| !s.is_empty()) {
        match scope {
            SCOPE_PUBLISH | SCOPE_CONSUME => {}
            SCOPE_ADMIN if kind == ConnectionKind::Operator => {}
            _ => return Err(TokenRefusal::InvalidScope),
        }
    }
    Ok(own_scope(kind))
}

impl From<StoreError> for TokenRefusal {
    fn from(error: StoreError) -> Self {
        tracing::error!(%error, "store failed while a token was made");
        match error {
            StoreError::Unavailable { .. } | StoreError::QueueGone { .. } | StoreError::Unknown { .. } => {
                Self::Unavailable
            }
            StoreError::Internal { .. } => Self::Internal,
        }
    }
}

impl Bus {
    /// Makes an access token.
    ///
    /// # Errors
    ///
    /// See [`TokenRefusal`]. Failed attempts are limited per client and address; those over the limit are not checked, also when they all
    /// come at once.
    pub async fn token_issue(&self, request: &TokenRequest) -> Result<TokenAnswer, TokenRefusal> {
        let (connection, secret) = self.authenticate(request).await?;
        let scope = granted_scope(connection.kind(), request.scope.as_deref())?;
        let credential = Some(Credential::Secret(secret));
        self.token_sign(&connection, credential, scope, request.base_url.as_deref())
            .await
    }

    /// The enabled client that has this secret, and the secret's id.
    pub(super) async fn authenticate(
        &self,
        request: &TokenRequest,
    ) -> Result<(Connection, SecretId), TokenRefusal> {
        let limits = self.settings.log_ins;
        let id: Option<ConnectionId> = request.client_id.parse().ok();
        // An ill-formed id is nobody's: all of them share one bucket, so that none is made for each.
        let name = id.as_ref().map_or("?", ConnectionId::as_str);
        // AWS stores the name of a bucket, and a secret may have been given as the id.
        let name = URL_SAFE_NO_PAD.encode(&Sha256::digest(name)[..16]);
        let of_client = format!("login:{}:{name}", request.source);
        let of_source = format!("login:{}", request.source);
        let pair = (request.source.clone(), name);
        let is_known = locked(&self.tokens.known).contains(&pair);
        // Each takes its places before it is checked, as if it had failed: of many at once no more are checked than may fail.
        let mut places = vec![self.place(of_client, limits.client).await?];
        if !is_known {
            match self.place(of_source.clone(), limits.address).await {
                Ok(place) => places.push(place),
                Err(refusal) => {
                    self.give_back(places).await;
                    return Err(refusal);
                }
            }
        }
        let (connection, secret) = match self.log_in(id.as_ref(), &request.client_secret).await {
            Ok(Some(found)) => found,
            Ok(None) => {
                if is_known {
                    let now = self.ports.clock.now();
                    self.ports.rates.take(&of_source, limits.address, now).await?;
                }
                return Err(TokenRefusal::InvalidClient);
            }
            Err(refusal) => {
                self.give_back(places).await;
                return Err(refusal);
            }
        };
        self.give_back(places).await;
        let connection = Some(connection)
            .filter(|c| !c.disabled)
            .ok_or(TokenRefusal::InvalidClient)?;
        {
            let mut known = locked(&self.tokens.known);
            if known.len() >= REMEMBERED_CLIENTS {
                known.clear();
            }
            known.insert(pair);
        }
        tracing::info!(client = %connection.id, secret_id = %secret, source = request.source, "a client logged in");
        Ok((connection, secret))
    }

    /// The client of a refused login, for the log. `None` if the text may be a secret that was given as the id.
    pub async fn refused_client(&self, client_id: &str, refusal: &TokenRefusal) -> Option<ConnectionId> {
        let id: ConnectionId = client_id.parse().ok()?;
        if is_generated_id(client_id) {
            return Some(id);
        }
        // A flood of logins must not become a flood of reads.
        if matches!(refusal, TokenRefusal::SlowDown(_)) {
            return None;
        }
        // A definitions file may have chosen the id.
        let known = self.ports.connections.get_shared(&id).await;
        known.is_ok_and(|client| client.is_some()).then_some(id)
    }

    /// Makes an access token for an operator whose AWS role has signed the request. `signer` is the
    /// ARN of the role's session, which the gateway has checked. There is no secret to guess, so
    /// failures are not limited.
    ///
    /// # Errors
    ///
    /// [`TokenRefusal::InvalidClient`] unless the client is an enabled operator with this role.
    pub async fn token_issue_by_role(
        &self,
        client_id: &str,
        signer: &str,
        source: &str,
        base_url: Option<&str>,
    ) -> Result<TokenAnswer, TokenRefusal> {
        let id: ConnectionId = client_id.parse().map_err(|_| TokenRefusal::InvalidClient)?;
        let (account, name) = assumed_role(signer).ok_or(TokenRefusal::InvalidClient)?;
        let role = Some(AwsRole { account, name });
        let operator = self.ports.connections.get(&id).await?;
        let operator = operator
            .filter(|c| !c.disabled && c.operator_role_arn().and_then(AwsRole::of_arn) == role)
            .ok_or(TokenRefusal::InvalidClient)?;
        // Many people can share a role. The session's name says who it was.
        tracing::info!(operator = %id, session = signer, source, "an operator logged in with an AWS identity");
        let credential = operator
            .operator_role_arn()
            .map(|arn| Credential::AwsRole(arn.to_owned()));
        self.token_sign(&operator, credential, SCOPE_ADMIN, base_url)
            .await
    }

    /// Takes a place in a bucket of failures. When there is none, but log-ins are being checked that may give theirs back, it waits a
    /// moment: clients that start many workers at once are no attack.
    async fn place(&self, bucket: String, rate: Rate) -> Result<Place<'_>, TokenRefusal> {
        let patience = self.ports.clock.now().plus(TURN_WAIT);
        loop {
            let now = self.ports.clock.now();
            let Some(at) = self.ports.rates.take(&bucket, rate, now).await? else {
                return Ok(Place::new(&self.tokens, bucket, rate));
            };
            if now >= patience || !locked(&self.tokens.under_way).contains_key(&bucket) {
                return Err(TokenRefusal::SlowDown(now.retry_after(at)));
            }
            self.ports.clock.sleep(TURN_PAUSE).await;
        }
    }

    /// Gives places back: nothing was checked, or the secret was right.
    async fn give_back(&self, places: Vec<Place<'_>>) {
        let now = self.ports.clock.now();
        for place in places {
            if let Err(error) = self.ports.rates.give_back(&place.bucket, place.rate, now).await {
                // it comes back by itself in a second
                tracing::warn!(%error, "a log-in's place in its limit was not given back");
            }
        }
    }

    /// The connection whose secret this is, disabled or not. A wrong secret takes as long whether there is such a connection or not, and
    /// however many secrets it has.
    async fn log_in(
        &self,
        id: Option<&ConnectionId>,
        secret: &str,
    ) -> Result<Option<(Connection, SecretId)>, TokenRefusal> {
        let busy = |_| TokenRefusal::SlowDown(1);
        let connection = match id {
            Some(id) => self.ports.connections.get(id).await?,
            None => None,
        };
        let hashes = connection.iter().flat_map(|connection| &connection.secrets);
        let mut checked = 0;
        for stored in hashes {
            if self
                .ports
                .hasher
                .verify(secret, &stored.hash)
                .await
                .map_err(busy)?
            {
                return Ok(connection.clone().zip(Some(stored.id.clone())));
            }
            checked += 1;
        }
        for _ in checked..MAX_SECRETS {
            let decoy = self.decoy().await.map_err(busy)?;
            self.ports.hasher.verify(secret, &decoy).await.map_err(busy)?;
        }
        Ok(None)
    }

    /// A hash of a secret that no client has.
    async fn decoy(&self) -> Result<String, Busy> {
        let known = locked(&self.tokens.decoy).clone();
        match known {
            Some(decoy) => Ok(decoy),
            None => {
                let made = self.ports.hasher.hash("").await?;
                Ok(locked(&self.tokens.decoy).insert(made).clone())
            }
        }
    }

    async fn token_sign(
        &self,
        connection: &Connection,
        credential: Option<Credential>,
        scope: &'static str,
        base_url: Option<&str>,
    ) -> Result<TokenAnswer, TokenRefusal> {
        let issuer = self.settings.issuer.as_deref().or(base_url);
        let now = self.ports.clock.now().0.div_euclid(1000);
        let mut jti = [0; 16];
        self.ports.random.fill(&mut jti);
        let claims = Claims {
            iss: issuer.unwrap_or(UNNAMED_ISSUER).to_owned(),
            sub: connection.id.clone(),
            client_id: connection.id.clone(),
            aud: self.settings.audience.clone(),
            exp: now + TOKEN_LIFETIME,
            iat: now,
            jti: URL_SAFE_NO_PAD.encode(jti),
            scope: scope.to_owned(),
            kind: connection.kind(),
            tenant: connection.workspace.clone(),
            credential,
            times_disabled: Some(connection.times_disabled),
            client_version: Some((connection.created_at, connection.version)),
        };
        let access_token = self.jwt_sign(ACCESS_TOKEN, &claims).await?;
        Ok(TokenAnswer {
            access_token,
            token_type: "Bearer",
            expires_in: TOKEN_LIFETIME,
            scope,
        })
    }

    /// Signs a JWT of this type.
    pub(super) async fn jwt_sign(
        &self,
        typ: &str,
        claims: &(impl Serialize + Sync),
    ) -> Result<String, TokenRefusal> {
        let keys = self.keys(None, KEYS_REFRESH_SIGNING).await?;
        let (key, private) = keys
            .iter()
            .find_map(|k| k.private.as_ref().map(|p| (k, p)))
            .ok_or(TokenRefusal::Internal)?;
        let mut header = Header::new(Algorithm::EdDSA);
        header.typ = Some(typ.to_owned());
        header.kid = Some(key.kid.clone());
        jsonwebtoken::encode(&header, claims, &EncodingKey::from_ed_der(private)).map_err(|error| {
            tracing::error!(%error, kid = key.kid, "token not signed");
            TokenRefusal::Internal
        })
    }

    /// What a token says, if it is one of ours and holds now.
    ///
    /// # Errors
    ///
    /// Only when the keys cannot be loaded.
    pub async fn token_check(&self, token: &str) -> Result<Option<Arc<Claims>>, StoreError> {
        let digest: [u8; 32] = Sha256::digest(token.as_bytes()).into();
        let now = self.ports.clock.now().0.div_euclid(1000);
        // A token that was issued under a wrong date must not last until that date.
        let holds = |claims: &Claims| (claims.iat - TOKEN_LIFETIME..claims.exp).contains(&now);
        let known = locked(&self.tokens.checked).get(&digest).cloned();
        if let Some(Checked { kid, claims }) = known {
            let keys = self.keys(Some(&kid), KEYS_REFRESH).await?;
            let live = keys.iter().any(|key| key.kid == kid);
            return Ok(Some(claims).filter(|c| live && holds(c)));
        }
        let Some((kid, claims)) = self
            .jwt_verify(token, ACCESS_TOKEN, &self.settings.audience)
            .await?
        else {
            return Ok(None);
        };
        if !holds(&claims) {
            return Ok(None);
        }
        let claims = Arc::new(claims);
        let mut checked = locked(&self.tokens.checked);
        if checked.len() >= REMEMBERED_TOKENS {
            checked.retain(|_, c| holds(&c.claims));
            if checked.len() >= REMEMBERED_TOKENS {
                checked.clear();
            }
        }
        let kept = Checked {
            kid,
            claims: claims.clone(),
        };
        checked.insert(digest, kept);
        Ok(Some(claims))
    }

    /// The key that signed it, and what it says.
    pub(super) async fn jwt_verify<C: DeserializeOwned + Clone>(
        &self,
        token: &str,
        typ: &str,
        audience: &str,
    ) -> Result<Option<(String, C)>, StoreError> {
        let Ok(header) = jsonwebtoken::decode_header(token) else {
            return Ok(None);
        };
        // RFC 9068 §4: the type tells an access token from any other JWT of the same issuer.
        let of_type = header.typ.as_deref().is_some_and(|t| {
            t.eq_ignore_ascii_case(typ) || t.eq_ignore_ascii_case(&format!("application/{typ}"))
        });
        let Some(kid) = header.kid.filter(|_| of_type && header.alg == Algorithm::EdDSA) else {
            return Ok(None);
        };
        let keys = self.keys(Some(&kid), KEYS_REFRESH).await?;
        let Some(key) = keys.iter().find(|k| k.kid == kid) else {
            return Ok(None);
        };
        let Ok(decoding) = DecodingKey::from_ed_components(&URL_SAFE_NO_PAD.encode(key.public)) else {
            return Ok(None);
        };
        let mut validation = Validation::new(Algorithm::EdDSA);
        if let Some(issuer) = &self.settings.issuer {
            validation.set_issuer(&[issuer]);
        }
        validation.set_audience(&[audience]);
        validation.set_required_spec_claims(&["exp", "iss", "aud", "sub"]);
        // The clock is a port: the caller compares.
        validation.validate_exp = false;
        Ok(jsonwebtoken::decode::<C>(token, &decoding, &validation)
            .ok()
            .map(|data| (kid, data.claims)))
    }

    /// The JWKS (RFC 7517): every live public key.
    ///
    /// # Errors
    ///
    /// When the keys cannot be loaded.
    pub async fn jwks(&self) -> Result<serde_json::Value, StoreError> {
        let keys = self.keys(None, KEYS_REFRESH).await?;
        let keys: Vec<serde_json::Value> = keys
            .iter()
            .map(|k| {
                serde_json::json!({
                    "kty": "OKP", "crv": "Ed25519", "alg": "EdDSA", "use": "sig",
                    "kid": k.kid, "x": URL_SAFE_NO_PAD.encode(k.public),
                })
            })
            .collect();
        Ok(serde_json::json!({ "keys": keys }))
    }

    /// The keys, loaded at first use, again when they are `refresh` old, and when one is wanted that is not among them.
    async fn keys(
        &self,
        wanted: Option<&str>,
        refresh: Duration,
    ) -> Result<Arc<Vec<SigningKey>>, StoreError> {
        let now = self.ports.clock.now();
        let loaded = locked(&self.tokens.keys).clone();
        let mut sought = None;
        if let Some(loaded) = loaded {
            let missing = wanted.is_some_and(|kid| !loaded.keys.iter().any(|k| k.kid == kid));
            // A key may be made right after the others were read, and the first token that it signs must not be refused.
            let seek = missing
                && loaded
                    .sought
                    .is_none_or(|at| now >= at.plus(KEYS_REFRESH_UNKNOWN));
            if now < loaded.at.plus(refresh) && !seek {
                return Ok(loaded.keys);
            }
            sought = if seek { Some(now) } else { loaded.sought };
        }
        let keys = Arc::new(self.ports.keys.load().await?);
        *locked(&self.tokens.keys) = Some(LoadedKeys {
            at: now,
            sought,
            keys: keys.clone(),
        });
        Ok(keys)
    }
}
