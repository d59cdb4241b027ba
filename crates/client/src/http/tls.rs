//! TLS with one partner: its pinned certificates, and our client certificate.

use std::fmt;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_name};
use rustls::crypto::{self, WebPkiSupportedAlgorithms, aws_lc_rs};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, SignatureScheme};

use crate::ports::Clock;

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
            Trust::Pinned(pinned) if pinned.iter().any(is_own) => return Ok(ServerCertVerified::assertion()),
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
                verify_server_name(&ParsedCertificate::try_from(own)?, name)?;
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
