//! A pinned certificate is public, so a server must also prove that it has the key.

use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConnection, ServerConfig, ServerConnection, SupportedProtocolVersion};
use storybus_client::http::Tls;
use storybus_sender::ports::SystemClock;

use crate::fixture::Fixture;
use crate::support::Database;

/// Whether a client that has pinned the certificate accepts a server that shows it, and signs with this key.
fn connects(certificate: &Path, key: &Path, version: &'static SupportedProtocolVersion) -> bool {
    let certificate = CertificateDer::from_pem_file(certificate).unwrap();
    let pinned = Tls::default()
        .pin(certificate.to_vec())
        .config(&SystemClock)
        .unwrap();
    let provider = pinned.crypto_provider().clone();
    let key = PrivateKeyDer::from_pem_file(key).unwrap();
    let key = provider.key_provider.load_private_key(key).unwrap();
    let identity = SingleCertAndKey::from(CertifiedKey::new(vec![certificate], key));
    let config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[version])
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(identity));
    let mut server = ServerConnection::new(Arc::new(config)).unwrap();
    let mut client = ClientConnection::new(Arc::new(pinned), "localhost".try_into().unwrap()).unwrap();
    let (mut ours, mut theirs) = UnixStream::pair().unwrap();
    std::thread::spawn(move || server.complete_io(&mut theirs));
    client.complete_io(&mut ours).is_ok()
}

#[tokio::test]
async fn a_server_needs_the_key_of_the_pinned_certificate() {
    let fixture = Fixture::new(Database::new(None).await, "").await;
    let file = |name: &str| fixture.database.directory.path().join(name);
    for version in [&TLS12, &TLS13] {
        assert!(connects(&file("acme.crt"), &file("acme.key"), version));
        assert!(!connects(&file("acme.crt"), &file("hub.key"), version));
    }
}
