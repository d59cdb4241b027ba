//! A trading partner whose settings are validated and whose certificates are read.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::CACHE_CONTROL;
use http::{HeaderName, HeaderValue, Method};
use storybus_client::http::{NoReply, NoReplyKind, Options, Reply, within};
use storybus_protocol::time::Millis;
use storybus_sender::answer::{Answer, Left};
use storybus_sender::message::PayloadHash;
use storybus_sender::ports::Clock;
use storybus_sender::transport::Schedule;
use storybus_sender::transport::connection::{
    ConnectionSettings, CredentialHeaders, OAuth2Client, PartnerCredentials, probe_result,
};
use storybus_sender::transport::rest::Span;
use storybus_sender::{Key, Message, Target};
use url::Url;

use crate::agreement::Agreement;
use crate::checks::Checks;
use crate::config::{PartnerConfig, http_url};
use crate::connection::Connector;
use crate::crypto::certificate::Certificate;
use crate::decision::Rules;
use crate::error::{ConfigError, Error};
use crate::format::mime::Entity;
use crate::store::recipients::OtherCompanies;
use crate::{as2, as4, document_name, http_entity, names, rule};

/// How much longer than its HTTP exchange an attempt may take: it also signs, and writes the database.
const OVERHEAD: Duration = Duration::from_secs(2);

/// Longer than a relay waits for a probe, so that the relay judges a partner that does not answer.
const PROBE_LIMIT: Duration = Duration::from_mins(1);

const HOLD_COPIES: Duration = Duration::from_hours(7 * 24);

/// A trading partner.
pub struct Partner {
    pub(crate) target: Target,
    pub(crate) url: Url,
    pub(crate) schedule: Schedule,
    /// Zero if it does not deduplicate.
    pub(crate) memory: Duration,
    states_memory: bool,
    /// See [`PartnerConfig::recipient_owner`].
    recipient_owner: Option<String>,
    pub(crate) trusts_retry_after: bool,
    /// How often a request that got no valid receipt is sent again.
    pub(crate) resends: i64,
    pub(crate) reuses_control_numbers: bool,
    /// How long the receiver holds equal bytes under a new id. Zero: it does not.
    pub(crate) hold_copies: Duration,
    pub(crate) keeps_file_names: bool,
    pub(crate) content_type: Option<String>,
    pub(crate) checks: Option<Checks>,
    pub(crate) agreement: Agreement,
    credentials: PartnerCredentials,
    connector: Connector,
}

impl Partner {
    /// Validates the settings and reads their key and certificate files, relative to `directory`.
    pub fn new(
        target: Target,
        config: PartnerConfig,
        directory: &Path,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, ConfigError> {
        let url = http_url(&config.url).map_err(|why| ConfigError::new("url", why))?;
        let agreement = Agreement::new(&config, directory)?;
        let connection = config.connection().read(&config.url, directory, clock.clone())?;
        let schedule = schedule(&config, &connection, agreement.receipt_within())?;
        let memory = match connection.dedupes {
            false => Some(Duration::ZERO),
            true => config.memory.map(|span| span.0),
        };
        let is_media_type = |text: &String| text.contains('/') && names::is_printable(text);
        if !config.content_type.as_ref().is_none_or(is_media_type) {
            return Err(ConfigError::new(
                "content_type",
                "give a media type such as application/xml",
            ));
        }
        let connect_timeout = config
            .connect_timeout
            .map_or(Options::default().connect_timeout, |span| span.0);
        Ok(Self {
            hold_copies: config.hold_copies.map_or(HOLD_COPIES, |span| span.0),
            recipient_owner: config.recipient_owner().map(str::to_owned),
            keeps_file_names: config.keep_file_names,
            trusts_retry_after: connection.trust_retry_after,
            credentials: credentials(&config, connection.oauth2)
                .map_err(|why| ConfigError::new("headers", why))?,
            connector: Connector::new(connection.tls.unwrap_or_default(), connect_timeout, clock)?,
            reuses_control_numbers: config.reuses_control_numbers,
            resends: config.retry.resends.map_or(3, i64::from),
            content_type: config.content_type,
            checks: match (config.any_file, config.send_reverted_files) {
                (true, true) => Some(
                    config
                        .edi
                        .unwrap_or_default()
                        .with_any_file()
                        .with_reverted_files(),
                ),
                (true, false) => Some(config.edi.unwrap_or_default().with_any_file()),
                (false, true) => {
                    return Err(ConfigError::new(
                        "send_reverted_files",
                        "it needs any_file = true",
                    ));
                }
                (false, false) => config.edi,
            },
            target,
            url,
            schedule,
            memory: memory.unwrap_or_default(),
            states_memory: memory.is_some(),
            agreement,
        })
    }

    /// Validates what a new AS2 partner needs first, before its certificates exist.
    pub fn check_address(url: &str, from: &str, to: &str) -> Result<(), ConfigError> {
        http_url(url).map_err(|why| ConfigError::new("url", why))?;
        as2::names::check("from", from)?;
        as2::names::check("to", to)
    }

    /// The same for a new AS4 partner, whose service has no type.
    pub fn check_as4_address(
        url: &str,
        [from, to]: [&str; 2],
        service: &str,
        action: &str,
    ) -> Result<(), ConfigError> {
        http_url(url).map_err(|why| ConfigError::new("url", why))?;
        as4::profile::check_address([from, to], service, action)
    }

    /// Its name in the outbox.
    #[must_use]
    pub fn target(&self) -> &Target {
        &self.target
    }

    /// `as2` or `as4`: the table that has its names and keys.
    #[must_use]
    pub fn protocol(&self) -> &'static str {
        self.agreement.protocol().terms().table
    }

    /// The checks of its interchanges. `None`: it takes any payload.
    #[must_use]
    pub fn checks(&self) -> Option<&Checks> {
        self.checks.as_ref()
    }

    /// Whether the settings say that it recognises a repeated message id.
    #[must_use]
    pub fn dedupes(&self) -> bool {
        !self.memory.is_zero()
    }

    /// Whether the settings have `memory` or `dedupes = false`. If not, it counts as a partner that does not
    /// deduplicate.
    #[must_use]
    pub fn states_memory(&self) -> bool {
        self.states_memory
    }

    /// Makes its checks refuse the recipients of other companies. `owners` has each partner that is
    /// configured, with its [`PartnerConfig::recipient_owner`].
    pub fn protect_recipients(&mut self, owners: &[(Target, String)]) {
        if let (Some(own), Some(checks)) = (&self.recipient_owner, &mut self.checks) {
            checks.other_companies = OtherCompanies::new(own, owners);
        }
    }

    /// Whether it sends a message again after 503 with `Retry-After`, although the partner does not deduplicate.
    #[must_use]
    pub fn risks_copies(&self) -> bool {
        self.trusts_retry_after && !self.dedupes()
    }

    /// Whether its receipts arrive in requests of their own.
    #[must_use]
    pub fn sends_receipts_later(&self) -> bool {
        self.agreement.as2().is_some_and(|as2| as2.receipt_url.is_some())
    }

    /// Whether a receiver would take equal keys of the two partners for one message.
    #[must_use]
    pub fn shares_message_ids(&self, other: &Self) -> bool {
        self.agreement.shares_message_ids(&other.agreement)
    }

    /// Our certificate, then the partner's.
    pub fn certificates(&self) -> impl Iterator<Item = &Certificate> {
        self.agreement.keys().certificates()
    }

    /// Names an invalid certificate that a new message would use.
    #[must_use]
    pub fn certificate_fault(&self) -> Option<String> {
        self.agreement.keys().certificate_fault(self.now())
    }

    /// Gets a token, if it has OAuth 2 settings. It sends no message.
    pub async fn check_credentials(&self) -> Result<(), Answer> {
        self.credentials.check().await
    }

    /// Makes a message for this partner, as [`Checks::message`] does. Without checks it needs a key.
    pub fn message(&self, key: Option<Key>, body: Vec<u8>) -> Result<Message, Error> {
        let target = self.target.clone();
        let message = match (&self.checks, key) {
            (Some(checks), key) => checks.message(target, key, body)?,
            (None, Some(key)) => Message {
                target,
                key,
                group: None,
                body,
                content_type: None,
            },
            (None, None) => {
                let detail = format!("give a key: there is no table [partners.{target}.edi] to derive one");
                return Err(Error::refused(rule::KEY_MISMATCH, detail));
            }
        };
        names::message_id(message.key.as_str(), 1, self.agreement.domain())?;
        Ok(message)
    }

    /// Stores a message's file name, as a parameter of its `content_type`. The partner gets the name only
    /// with `keep_file_names`.
    pub fn name_message(&self, message: &mut Message, file_name: &str) -> Result<(), Error> {
        match document_name::join(message.content_type.as_deref(), file_name) {
            Ok(named) => message.content_type = Some(named),
            Err(error) if self.keeps_file_names => return Err(error),
            Err(_) => {}
        }
        Ok(())
    }

    /// Changes with every setting that goes into a stored request.
    pub(crate) fn settings_hash(&self) -> String {
        let agreement = self.agreement.request_settings(self.now());
        let settings = serde_json::json!([agreement, self.content_type, self.keeps_file_names]);
        PayloadHash::of(settings.to_string().as_bytes()).to_string()
    }

    /// Sends `HEAD` to its URL.
    pub(crate) async fn probe(&self) -> Result<(), Answer> {
        // Without credentials, the next attempt sends nothing either, and says why.
        let Ok(CredentialHeaders { mut headers, .. }) = self.credentials.headers().await else {
            return Ok(());
        };
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
        let reply = self
            .connector
            .send(Method::HEAD, &self.url, headers, Bytes::new(), PROBE_LIMIT);
        probe_result(reply.await)
    }

    pub(crate) fn rules(&self) -> Rules {
        Rules {
            requires_mic: self.agreement.requires_mic(),
            dedupes: self.dedupes(),
            resends: self.resends,
        }
    }

    pub(crate) fn clock(&self) -> &dyn Clock {
        &*self.connector.clock
    }

    pub(crate) fn now(&self) -> Millis {
        crate::now(self.clock())
    }

    /// Posts a stored header and body. The configured headers are added now and never stored, since
    /// they hold credentials.
    pub(crate) async fn post(&self, url: &Url, stored: Bytes) -> Result<Reply, NoReply> {
        self.exchange(url, stored).await.map(|(reply, _)| reply)
    }

    /// The same, with the credentials that were sent. If the partner rejects them and there are new
    /// ones, it posts once more.
    pub(crate) async fn exchange(
        &self,
        url: &Url,
        stored: Bytes,
    ) -> Result<(Reply, CredentialHeaders), NoReply> {
        let not_sent = |detail: &str| NoReply {
            kind: NoReplyKind::Other,
            left: Left::Nothing,
            detail: detail.to_owned(),
        };
        let entity = Entity::parse(&stored).map_err(|why| not_sent(why.0))?;
        let (began, limit) = (self.clock().elapsed(), self.schedule.timeout - OVERHEAD);
        // In whole seconds, which the overhead allows for.
        let left = || {
            limit.saturating_sub(Duration::from_secs(
                self.clock().elapsed().saturating_sub(began).as_secs(),
            ))
        };
        let is_own_server = url.origin() == self.url.origin();
        let mut may_renew = is_own_server;
        loop {
            let mut credentials = CredentialHeaders::default();
            if is_own_server {
                credentials = within(self.clock(), left(), self.credentials.headers())
                    .await
                    .ok_or_else(|| not_sent("no OAuth 2 token: the token endpoint does not answer"))?
                    .map_err(|answer| not_sent(&answer.detail.unwrap_or_default()))?;
            }
            let mut headers = http_entity::header_map(&entity);
            headers.extend(credentials.headers.clone());
            let reply = self
                .connector
                .send(Method::POST, url, headers, stored.slice_ref(entity.body), left())
                .await?;
            if !std::mem::take(&mut may_renew) || !self.credentials.renew(&credentials, reply.status).await {
                return Ok((reply, credentials));
            }
        }
    }
}

/// The names and the security settings in one line.
impl fmt::Display for Partner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.agreement.fmt(f)
    }
}

impl fmt::Debug for Partner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Partner").field(&self.target).finish()
    }
}

fn schedule(
    config: &PartnerConfig,
    connection: &ConnectionSettings,
    receipt_within: Duration,
) -> Result<Schedule, ConfigError> {
    let span = |setting, given: Option<Span>, default: Duration, most_minutes| {
        let span = given.map_or(default, |span| span.0);
        if span.is_zero() || span > Duration::from_mins(most_minutes) {
            return Err(ConfigError::new(setting, format!("give 1ms to {most_minutes}m")));
        }
        Ok(span)
    };
    let timeout = connection.timeout.unwrap_or(Duration::from_mins(5));
    let lease = span("lease", config.lease, timeout + Duration::from_secs(30), 60)?;
    if lease < timeout + Duration::from_secs(5) {
        return Err(ConfigError::new("lease", "give at least 5s more than timeout"));
    }
    let retry = &config.retry;
    Ok(Schedule {
        timeout: timeout + OVERHEAD,
        lease,
        first_delay: span("retry.first_delay", retry.first_delay, Duration::from_secs(5), 60)?,
        max_delay: span("retry.max_delay", retry.max_delay, Duration::from_mins(15), 60)?,
        patience: retry.patience.map(|span| span.0),
        pause: span("retry.pause", retry.pause, Duration::from_mins(5), 60)?,
        concurrency: connection.concurrency.unwrap_or(usize::MAX),
        receipt_within,
    })
}

fn credentials(config: &PartnerConfig, oauth2: Option<OAuth2Client>) -> Result<PartnerCredentials, String> {
    const RESERVED: [&str; 11] = [
        "as2-",
        "connection",
        "content-",
        "date",
        "disposition-",
        "expect",
        "host",
        "message-id",
        "mime-",
        "receipt-",
        "transfer-",
    ];
    let mut credentials = PartnerCredentials::new(oauth2);
    for (given, text) in &config.headers {
        let name = HeaderName::try_from(given).map_err(|_| format!("{given:?} is not a header name"))?;
        if RESERVED.iter().any(|start| name.as_str().starts_with(start)) {
            return Err(format!("{given} belongs to the protocol and cannot be set"));
        }
        let value = text
            .read(&|name| std::env::var(name).ok())
            .map_err(|why| format!("{given}: {why}"))?;
        credentials
            .add_header(name, text, value)
            .map_err(|why| format!("{given} {why}"))?;
    }
    Ok(credentials)
}
