//! The certificate that a listener presents, and its renewal.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError as Invalid, Error, RootCertStore, ServerConfig};
use storybus_protocol::health::BusHealth;
use storybus_protocol::time::Millis;
use tokio::time::{Instant, sleep_until};
use tokio_rustls::TlsAcceptor;

use crate::text_file;

/// How often the files are read. Their content is compared, because a swapped link changes no time
/// of the path and ends a watch by inotify.
const LOOK_AGAIN: Duration = Duration::from_secs(1);
/// Far more than any chain.
const LONGEST: usize = 1024 * 1024;
/// A certificate is expiring in the last fifth of its lifetime, because ACME clients renew it before
/// the last third. One that lasts long has this time.
const LONGEST_WARNING: Duration = Duration::from_secs(30 * 24 * 3600);
/// How often the log repeats that, or a failed renewal.
const WARN_AGAIN: Duration = Duration::from_secs(6 * 3600);
/// Later than any date that X.509 can state.
const END_OF_TIME: Duration = Duration::from_secs(1 << 40);

/// A certificate chain and its key, from PEM files. A listener loads them again when they change.
#[derive(Clone)]
pub struct Certificate(Arc<Shared>);

struct Shared {
    chain_file: PathBuf,
    key_file: PathBuf,
    loaded: Mutex<Loaded>,
    has_failed_renewal: AtomicBool,
}

/// Why a certificate cannot be used. The text names the file, and never quotes it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct CertificateError(String);

/// The content of both files.
#[derive(Clone, PartialEq, Eq)]
struct Pem {
    chain: String,
    key: String,
}

struct Loaded {
    pem: Pem,
    own: CertificateDer<'static>,
    /// Of the certificate in the chain that expires first.
    validity: Option<Validity>,
    /// Has its own sessions, so that no client resumes one of an earlier certificate.
    acceptor: TlsAcceptor,
}

/// Seconds since 1970. The first to end is the least.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Validity {
    not_after: u64,
    not_before: u64,
}

impl Validity {
    fn from_certificate(certificate: &CertificateDer<'_>) -> Option<Self> {
        let fault_at = |time| match verify_against_itself(certificate, UnixTime::since_unix_epoch(time)) {
            Err(Error::InvalidCertificate(fault)) => Some(fault),
            _ => None,
        };
        let Invalid::ExpiredContext { not_after, .. } = fault_at(END_OF_TIME)? else {
            return None;
        };
        let not_before = match fault_at(Duration::ZERO) {
            Some(Invalid::NotValidYetContext { not_before, .. }) => not_before.as_secs(),
            _ => 0,
        };
        Some(Self {
            not_after: not_after.as_secs(),
            not_before,
        })
    }

    fn is_ending(self) -> bool {
        let lifetime = self.not_after.saturating_sub(self.not_before);
        UnixTime::now().as_secs() + LONGEST_WARNING.as_secs().min(lifetime / 5) >= self.not_after
    }
}

/// rustls has no accessors for dates and issuers, but its verifier reports on both, dates first.
fn verify_against_itself(certificate: &CertificateDer<'_>, at: UnixTime) -> Result<(), Error> {
    let mut roots = RootCertStore::empty();
    roots.add(certificate.clone())?;
    let algorithms = aws_lc_rs::default_provider().signature_verification_algorithms;
    let parsed = ParsedCertificate::try_from(certificate)?;
    verify_server_cert_signed_by_trust_anchor(&parsed, &roots, &[], at, algorithms.all)
}

impl Certificate {
    /// Reads the chain (the server's certificate first) and the key. Both may be in one file.
    ///
    /// # Errors
    ///
    /// A file is unreadable or damaged, or the key belongs to another certificate.
    pub fn load(chain_file: &Path, key_file: &Path) -> Result<Self, CertificateError> {
        let loaded = Loaded::new(Pem::read(chain_file, key_file)?, chain_file, key_file)?;
        // The listener starts all the same, because the renewal needs no restart.
        if let Err(error) = loaded.check_dates(chain_file) {
            tracing::warn!("clients will refuse to connect: {error}");
        }
        Ok(Self(Arc::new(Shared {
            chain_file: chain_file.to_owned(),
            key_file: key_file.to_owned(),
            loaded: Mutex::new(loaded),
            has_failed_renewal: AtomicBool::new(false),
        })))
    }

    /// Whether it names this host or IP address.
    #[must_use]
    pub fn is_for(&self, host: &str) -> bool {
        let loaded = self.loaded();
        match (
            ParsedCertificate::try_from(&loaded.own),
            ServerName::try_from(host),
        ) {
            (Ok(own), Ok(host)) => verify_server_name(&own, &host).is_ok(),
            _ => false,
        }
    }

    /// The file that clients must trust, if no authority has issued the certificate.
    #[must_use]
    pub fn self_signed_file(&self) -> Option<&Path> {
        let verified = verify_against_itself(&self.loaded().own, UnixTime::now());
        let has_issuer = verified == Err(Invalid::UnknownIssuer.into());
        (!has_issuer).then_some(&self.0.chain_file)
    }

    /// When the chain that is loaded now expires, and whether that is soon.
    #[must_use]
    pub fn health(&self) -> BusHealth {
        let mut health = BusHealth::default();
        if let Some(validity) = self.loaded().validity {
            health.certificate_expires_at = i64::try_from(validity.not_after * 1000).ok().map(Millis);
            health.certificate_expiring = validity.is_ending();
        }
        health
    }

    /// Whether the files have changed to something that cannot be used. The earlier certificate is
    /// served, but only until this process ends.
    #[must_use]
    pub fn has_failed_renewal(&self) -> bool {
        self.0.has_failed_renewal.load(Ordering::Relaxed)
    }

    pub(super) fn acceptor(&self) -> TlsAcceptor {
        self.loaded().acceptor.clone()
    }

    fn loaded(&self) -> MutexGuard<'_, Loaded> {
        self.0.loaded.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Loads each renewal, and warns when one is overdue. Never returns.
    pub(super) async fn follow_renewals(&self) {
        let (mut previous, mut logged) = (None, None);
        let (mut next_warning, mut next_error) = (Instant::now(), Instant::now());
        loop {
            sleep_until(Instant::now() + LOOK_AGAIN).await;
            let health = self.health();
            if health.certificate_expiring && Instant::now() >= next_warning {
                next_warning = Instant::now() + WARN_AGAIN;
                tracing::warn!(
                    file = %self.0.chain_file.display(),
                    valid_until = health.certificate_expires_at.map(Millis::to_rfc3339),
                    "the TLS certificate needs renewal"
                );
            }
            let files = self.0.clone();
            let read = tokio::task::spawn_blocking(move || Pem::read(&files.chain_file, &files.key_file));
            let Ok(found) = read.await else { continue };
            // Wait until the files rest: a chain can be valid before its last part is written.
            if previous.replace(found.clone()).as_ref() != Some(&found) {
                continue;
            }
            let renewed = found.clone().and_then(|pem| self.renew(pem));
            self.0
                .has_failed_renewal
                .store(renewed.is_err(), Ordering::Relaxed);
            match renewed {
                Ok(()) => logged = None,
                Err(_) if logged.as_ref() == Some(&found) && Instant::now() < next_error => {}
                Err(error) => {
                    tracing::error!(%error, "cannot load the new TLS certificate, so the earlier one stays; correct the files before the next start");
                    next_error = Instant::now() + WARN_AGAIN;
                    logged = Some(found);
                }
            }
        }
    }

    fn renew(&self, pem: Pem) -> Result<(), CertificateError> {
        if self.loaded().pem == pem {
            return Ok(());
        }
        let chain_file = &self.0.chain_file;
        let renewed = Loaded::new(pem, chain_file, &self.0.key_file)?;
        renewed.check_dates(chain_file)?;
        *self.loaded() = renewed;
        tracing::info!(file = %chain_file.display(), "loaded the new TLS certificate");
        Ok(())
    }
}

/// Without the key.
impl std::fmt::Debug for Certificate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Certificate").field(&self.0.chain_file).finish()
    }
}

fn fault(file: &Path, why: impl std::fmt::Display) -> CertificateError {
    CertificateError(format!("{}: {why}", file.display()))
}

impl Pem {
    fn read(chain_file: &Path, key_file: &Path) -> Result<Self, CertificateError> {
        let read = |file: &Path| {
            // A pipe gives its content once, and opening it again would block.
            if file.metadata().is_ok_and(|file| !file.is_file()) {
                return Err(fault(file, "it is not a regular file"));
            }
            match text_file::read_pem(file, LONGEST) {
                Ok(pem) => Ok(pem),
                Err(text_file::TextError::Encoding { .. } | text_file::TextError::Utf16) => Err(fault(
                    file,
                    "it is not PEM; convert a DER or PKCS #12 file with openssl",
                )),
                Err(error) => Err(CertificateError(error.of(file.display()))),
            }
        };
        Ok(Self {
            chain: read(chain_file)?,
            key: read(key_file)?,
        })
    }
}

impl Loaded {
    fn new(pem: Pem, chain_file: &Path, key_file: &Path) -> Result<Self, CertificateError> {
        let chain: Vec<_> = CertificateDer::pem_slice_iter(pem.chain.as_bytes())
            .collect::<Result<_, _>>()
            .map_err(|_| fault(chain_file, "its PEM is damaged or incomplete"))?;
        let own = chain.first().cloned();
        let own = own.ok_or_else(|| fault(chain_file, "it has no certificate (BEGIN CERTIFICATE)"))?;
        let validity = chain.iter().filter_map(Validity::from_certificate).min();
        let key = PrivateKeyDer::from_pem_slice(pem.key.as_bytes()).map_err(|_| {
            let why = match pem.key.contains("ENCRYPTED") {
                true => "the key has a password; remove it with openssl pkey",
                false => "it has no complete private key (BEGIN PRIVATE KEY)",
            };
            fault(key_file, why)
        })?;
        let mut config = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()
            .and_then(|builder| builder.with_no_client_auth().with_single_cert(chain, key))
            .map_err(|error| match error {
                Error::InconsistentKeys(_) => fault(
                    key_file,
                    format_args!("it is not the key of the first certificate in {}", chain_file.display()),
                ),
                Error::InvalidCertificate(_) => fault(
                    chain_file,
                    "the certificate is invalid, or older than X.509 version 3; issue it with a subjectAltName",
                ),
                _ => fault(key_file, "use an ECDSA or Ed25519 key, or RSA with at least 2,048 bits"),
            })?;
        config.alpn_protocols = vec![b"http/1.1".to_vec(), b"http/1.0".to_vec()];
        Ok(Self {
            pem,
            own,
            validity,
            acceptor: Arc::new(config).into(),
        })
    }

    fn check_dates(&self, file: &Path) -> Result<(), CertificateError> {
        match verify_against_itself(&self.own, UnixTime::now()) {
            Err(Error::InvalidCertificate(Invalid::Expired | Invalid::ExpiredContext { .. })) => {
                Err(fault(file, "the certificate has expired; renew it"))
            }
            Err(Error::InvalidCertificate(Invalid::NotValidYet | Invalid::NotValidYetContext { .. })) => {
                Err(fault(
                    file,
                    "the certificate is not valid yet; check this machine's clock",
                ))
            }
            _ => Ok(()),
        }
    }
}
