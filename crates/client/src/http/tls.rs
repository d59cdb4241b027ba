//! Whom TLS trusts apart from this machine's authorities, and our client certificate for a partner.

use std::fmt;
use std::io::{self, Read as _};
use std::path::Path;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, WebPkiServerVerifier, verify_server_name};
use rustls::crypto::{self, WebPkiSupportedAlgorithms, aws_lc_rs};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use storybus_protocol::{given_path, pem};

use super::NoReplyKind;
use crate::ports::Clock;

/// Far more than all public authorities together.
const LONGEST_FILE: u64 = 4 * 1024 * 1024;

/// Authorities that a client trusts for one bus, in addition to those of this machine. A bus's
/// self-signed certificate is its own authority.
///
/// ```no_run
/// use storybus_client::{BusConfig, Producer, http::Authorities};
///
/// let authorities = Authorities::from_file("ca.pem")?;
/// let producer = Producer::with_authorities(BusConfig::from_env()?, &authorities)?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone, Default)]
pub struct Authorities(pub(super) Vec<CertificateDer<'static>>);

impl Authorities {
    /// Reads one or more certificates in PEM.
    pub fn from_pem(pem: &[u8]) -> Result<Self, String> {
        let pem = pem::normalize(pem);
        let certificates: Vec<_> = CertificateDer::pem_slice_iter(pem.as_bytes())
            .collect::<Result<_, _>>()
            .map_err(|_| "its PEM is damaged or incomplete")?;
        match rustls::RootCertStore::empty().add_parsable_certificates(certificates.clone()) {
            (0, 0) => Err("it has no certificate in PEM (BEGIN CERTIFICATE)".to_owned()),
            (_, 0) => Ok(Self(certificates)),
            _ => Err("it has an invalid certificate".to_owned()),
        }
    }

    /// The settings for rustls that trust these and no others: a server whose own certificate is among
    /// them as if it were pinned, and otherwise one whose certificate they have issued.
    pub(super) fn alone(&self) -> Result<ClientConfig, Error> {
        let mut roots = rustls::RootCertStore::empty();
        roots.add_parsable_certificates(self.0.clone());
        let provider = Arc::new(aws_lc_rs::default_provider());
        let issuers = WebPkiServerVerifier::builder_with_provider(roots.into(), provider).build();
        let issuers = issuers.map_err(|error| Error::General(error.to_string()))?;
        let mut config = super::tls_without_certificates()?;
        let verifier = Verifier::new(Trust::PinnedOrIssued(self.0.clone(), issuers));
        config.dangerous().set_certificate_verifier(verifier);
        Ok(config)
    }

    /// Reads them from a file.
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, String> {
        let (path, mut pem) = (path.as_ref(), Vec::new());
        match std::fs::File::open(path).and_then(|file| file.take(LONGEST_FILE).read_to_end(&mut pem)) {
            Ok(read) if read as u64 == LONGEST_FILE => Err("it is too large for certificates".to_owned()),
            Ok(_) => Self::from_pem(&pem),
            Err(error) => Err(error.to_string()),
        }
        .map_err(|why| format!("cannot use {}: {why}", given_path::shown(path)))
    }
}

/// The error of TLS that is the cause of this one.
fn cause<'a>(mut error: &'a (dyn std::error::Error + 'static)) -> Option<&'a Error> {
    loop {
        if let Some(cause) = error.downcast_ref() {
            return Some(cause);
        }
        // The `source` of an I/O error skips the error that it wraps.
        error = match error.downcast_ref::<io::Error>() {
            Some(io) => io.get_ref()?,
            None => error.source()?,
        };
    }
}

/// Why the server ended the handshake, if that is the cause of this error.
pub(super) fn failed_handshake(error: &(dyn std::error::Error + 'static)) -> Option<&'static str> {
    use rustls::AlertDescription as Alert;
    Some(match cause(error)? {
        Error::PeerIncompatible(_)
        | Error::AlertReceived(Alert::ProtocolVersion | Alert::InsufficientSecurity) => {
            "the server offers neither TLS 1.3 nor TLS 1.2 with a modern cipher"
        }
        Error::AlertReceived(Alert::HandshakeFailure) => {
            "the server refused the TLS handshake: it wants a client certificate, or has no modern cipher"
        }
        Error::AlertReceived(Alert::UnrecognisedName) => {
            "the server has no certificate for the URL's host name"
        }
        _ => return None,
    })
}

/// Why the server's certificate was refused, if that is the cause of this error.
pub(super) fn refused_certificate(
    error: &(dyn std::error::Error + 'static),
) -> Option<(NoReplyKind, String)> {
    use CertificateError as Why;
    let Error::InvalidCertificate(why) = cause(error)? else {
        return None;
    };
    let (kind, why) = match why {
        // A renewed self-signed certificate has the name of the trusted one, and another key.
        Why::UnknownIssuer | Why::BadSignature => (
            NoReplyKind::Untrusted,
            "is not from a trusted authority".to_owned(),
        ),
        Why::Expired | Why::ExpiredContext { .. } => (NoReplyKind::Other, "has expired".to_owned()),
        Why::NotValidYet | Why::NotValidYetContext { .. } => (
            NoReplyKind::Other,
            "is not valid yet; check this machine's clock".to_owned(),
        ),
        Why::NotValidForNameContext { expected, .. } => (
            NoReplyKind::Other,
            format!(
                "is not valid for {}; use one of its subjectAltNames in the URL",
                expected.to_str()
            ),
        ),
        Why::Other(other) if matches!(other.0.downcast_ref(), Some(webpki::Error::CaUsedAsEndEntity)) => (
            NoReplyKind::Untrusted,
            "is self-signed, and is not among the trusted ones".to_owned(),
        ),
        Why::ApplicationVerificationFailure => (NoReplyKind::Other, "is not the pinned one".to_owned()),
        Why::Revoked => (NoReplyKind::Other, "is revoked".to_owned()),
        Why::InvalidPurpose | Why::InvalidPurposeContext { .. } => (
            NoReplyKind::Other,
            "is not meant for a server: it lacks the extended key usage serverAuth".to_owned(),
        ),
        _ => (
            NoReplyKind::Other,
            "cannot be verified: it must be X.509 version 3, signed with SHA-256 or better, with an RSA key of at least 2048 bits or an ECDSA or Ed25519 key".to_owned(),
        ),
    };
    Some((kind, format!("the server's certificate {why}")))
}

/// What a partner's TLS needs apart from the authorities that this machine trusts.
#[derive(Clone, Default)]
pub struct Tls {
    pinned: Vec<CertificateDer<'static>>,
    identity: Option<Arc<CertifiedKey>>,
}

impl Tls {
    /// Trusts a server with this certificate (DER), whatever its names, dates and issuer are. Once
    /// one is pinned, no authority counts.
    #[must_use]
    pub fn pin(mut self, certificate: Vec<u8>) -> Self {
        self.pinned.push(certificate.into());
        self
    }

    /// [Pins](Self::pin) each of these certificates.
    #[must_use]
    pub fn pin_all(mut self, certificates: Authorities) -> Self {
        self.pinned.extend(certificates.0);
        self
    }

    /// Presents this chain (DER, our own certificate first) to a server that asks for one.
    pub fn identify(self, chain: Vec<Vec<u8>>, key: Vec<u8>) -> Result<Self, String> {
        let chain = chain.into_iter().map(CertificateDer::from).collect();
        let key = PrivateKeyDer::try_from(key).map_err(|_| "it is no private key without a password")?;
        let identity = CertifiedKey::from_der(chain, key, &aws_lc_rs::default_provider()).map_err(
            |error| match error {
                Error::InconsistentKeys(_) => "it is not the key of the certificate",
                Error::InvalidCertificate(_) => "its certificate is invalid, or older than X.509 version 3",
                _ => "it is no RSA, ECDSA or Ed25519 key",
            },
        )?;
        Ok(Self {
            identity: Some(Arc::new(identity)),
            ..self
        })
    }

    /// The settings for rustls. On a machine without certificates, only pinned servers are trusted.
    pub fn config(&self, clock: &dyn Clock) -> Result<ClientConfig, String> {
        let system = self.pinned.is_empty().then(|| super::tls(clock).ok()).flatten();
        let mut config = system
            .map_or_else(super::tls_without_certificates, Ok)
            .map_err(|error| error.to_string())?;
        if !self.pinned.is_empty() {
            let verifier = Verifier::new(Trust::Pinned(self.pinned.clone()));
            config.dangerous().set_certificate_verifier(verifier);
        }
        if let Some(identity) = &self.identity {
            config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(identity.clone()));
        }
        // A resumed session has the identity of the client that began it.
        config.resumption = Resumption::default();
        Ok(config)
    }
}

/// Without the key.
impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls")
            .field("pinned", &self.pinned.len())
            .finish_non_exhaustive()
    }
}

/// Adds what OpenSSL accepts and rustls does not: a server whose own certificate is among the trusted
/// ones and calls itself an authority, as that of `openssl req -x509` does. `further` are trusted next
/// to those of this machine.
pub(super) fn with_self_signed(
    authorities: Arc<dyn ServerCertVerifier>,
    further: Vec<CertificateDer<'static>>,
) -> Arc<dyn ServerCertVerifier> {
    Verifier::new(Trust::Authorities(authorities, further))
}

#[derive(Debug)]
enum Trust {
    Pinned(Vec<CertificateDer<'static>>),
    PinnedOrIssued(Vec<CertificateDer<'static>>, Arc<dyn ServerCertVerifier>),
    Authorities(Arc<dyn ServerCertVerifier>, Vec<CertificateDer<'static>>),
}

#[derive(Debug)]
struct Verifier {
    trust: Trust,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    fn new(trust: Trust) -> Arc<Self> {
        Arc::new(Self {
            trust,
            algorithms: aws_lc_rs::default_provider().signature_verification_algorithms,
        })
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let is_own = |known: &CertificateDer<'_>| known.as_ref() == own.as_ref();
        let (authorities, further) = match &self.trust {
            Trust::Pinned(pinned) | Trust::PinnedOrIssued(pinned, _) if pinned.iter().any(is_own) => {
                return Ok(ServerCertVerified::assertion());
            }
            Trust::PinnedOrIssued(_, issuers) => {
                return issuers.verify_server_cert(own, intermediates, name, ocsp, now);
            }
            Trust::Pinned(_) => return Err(CertificateError::ApplicationVerificationFailure.into()),
            Trust::Authorities(authorities, further) => (authorities, further),
        };
        match authorities.verify_server_cert(own, intermediates, name, ocsp, now) {
            // webpki has checked the dates before it reports this.
            Err(Error::InvalidCertificate(CertificateError::Other(why)))
                if matches!(why.0.downcast_ref(), Some(webpki::Error::CaUsedAsEndEntity)) =>
            {
                if !further.iter().any(is_own)
                    && !rustls_native_certs::load_native_certs().certs.iter().any(is_own)
                {
                    return Err(CertificateError::UnknownIssuer.into());
                }
                match verify_server_name(&ParsedCertificate::try_from(own)?, name) {
                    // By default it has no subjectAltName. As an authority that the user has named,
                    // it could issue a certificate for any name anyway.
                    Err(Error::InvalidCertificate(CertificateError::NotValidForNameContext {
                        presented,
                        ..
                    })) if presented.is_empty() && further.iter().any(is_own) => {}
                    named => named?,
                }
                Ok(ServerCertVerified::assertion())
            }
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
