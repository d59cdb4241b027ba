//! Certificates: whom the connections to PostgreSQL and to a bus trust, and who needs none.

use std::io::{ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ServerConfig, ServerConnection, Stream};

use super::{as_producer, bare, files};
use crate::bus::Home;
use crate::client::snapshot;
use crate::verbs::{told, with_bus};

/// The authority, and a certificate of it for `localhost`. Both are for these tests alone, and valid for a hundred years.
const AUTHORITY: &str = include_str!("tls/ca.pem");
const CERTIFICATE: &str = include_str!("tls/server.pem");
const KEY: &str = include_str!("tls/server.key");

/// A server that takes one connection with TLS after this beginning: what the client says once it trusts it. `None`: it did not.
fn server(begin: fn(&mut TcpStream) -> std::io::Result<()>) -> (u16, thread::JoinHandle<Option<String>>) {
    server_with(CERTIFICATE, begin)
}

/// The same with another certificate of [`KEY`], which may be one that rustls cannot read.
fn server_with(
    certificate: &str,
    begin: fn(&mut TcpStream) -> std::io::Result<()>,
) -> (u16, thread::JoinHandle<Option<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let key = PrivateKeyDer::from_pem_slice(KEY.as_bytes()).unwrap();
    let identity = CertifiedKey::new(
        vec![CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap()],
        provider.key_provider.load_private_key(key).unwrap(),
    );
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(identity)));
    let served = thread::spawn(move || {
        let (mut client, _) = listener.accept().unwrap();
        client.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        begin(&mut client)
            .and_then(|()| first_words(&mut client, config))
            .ok()
    });
    (port, served)
}

/// How PostgreSQL begins.
fn postgres(client: &mut TcpStream) -> std::io::Result<()> {
    let mut wish = [0; 8];
    client.read_exact(&mut wish)?;
    assert_eq!(wish, [0, 0, 0, 8, 4, 210, 22, 47], "SSLRequest");
    client.write_all(b"S")
}

fn first_words(client: &mut TcpStream, config: ServerConfig) -> std::io::Result<String> {
    let mut tls = ServerConnection::new(Arc::new(config)).unwrap();
    let mut stream = Stream::new(&mut tls, client);
    let mut said = [0; 200];
    // A client that does not trust it says so, or nothing.
    let length = stream.read(&mut said)?;
    if length == 0 {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    Ok(String::from_utf8_lossy(&said[..length]).into_owned())
}

#[test]
fn only_the_right_server_hears_of_the_outbox() {
    let home = Home::new();
    std::fs::write(home.path("ca.pem"), AUTHORITY).unwrap();
    for (host, settings, system, trusts) in [
        ("localhost", "sslmode=verify-full&sslrootcert=ca.pem", false, true),
        ("localhost", "sslmode=verify-full", true, true),
        ("localhost", "sslrootcert=system", true, true),
        ("localhost", "sslmode=verify-full", false, false),
        (
            "127.0.0.1",
            "sslmode=verify-full&sslrootcert=ca.pem",
            false,
            false,
        ),
        ("127.0.0.1", "sslmode=verify-ca&sslrootcert=ca.pem", false, true),
    ] {
        let (port, served) = server(postgres);
        let address = format!("postgres://desk:hunter2@{host}:{port}/planning?{settings}");
        let mut command = bare(&home, &["outbox", "list"]);
        command.env("STORYBUS_OUTBOX", address).env_remove("SSL_CERT_DIR");
        if system {
            // In place of the certificates that come with the machine.
            command.env("SSL_CERT_FILE", home.path("ca.pem"));
        }
        let (code, out, err) = told(&command.output().unwrap());
        let said = served.join().unwrap();
        assert_eq!(said.is_some(), trusts, "{host} {settings}: {out}{err}");
        if let Some(said) = said {
            assert!(said.contains("desk") && said.contains("planning"), "{said:?}");
        }
        assert!(code == 1 && !err.contains("hunter2"), "{code} {err}");
        let advice = if host == "localhost" {
            "add sslrootcert=FILE"
        } else {
            "for another host"
        };
        assert_eq!(err.contains(advice), !trusts, "{err}");
        assert_eq!(err.contains("user and password"), trusts, "{err}");
    }
}

#[test]
fn a_certificate_that_only_psql_takes_has_its_own_advice() {
    let home = Home::new();
    for (certificate, mode, advice) in [
        (include_str!("tls/version-1.pem"), "require", "X.509 version 1"),
        (
            include_str!("tls/self-signed-authority.pem"),
            "verify-full",
            "CA:FALSE",
        ),
        (
            include_str!("tls/no-host.pem"),
            "verify-full",
            "add sslmode=verify-ca",
        ),
    ] {
        std::fs::write(home.path("own.pem"), certificate).unwrap();
        let (port, served) = server_with(certificate, postgres);
        let address = format!("postgres://desk@localhost:{port}/planning?sslmode={mode}&sslrootcert=own.pem");
        let (_, _, err) = told(
            &bare(&home, &["outbox", "list", "--outbox", &address])
                .output()
                .unwrap(),
        );
        assert!(served.join().unwrap().is_none() && err.contains(advice), "{err}");
    }
}

#[test]
fn a_file_of_tls_that_cannot_be_used_is_named() {
    let home = Home::new();
    std::fs::write(home.path("ca.pem"), AUTHORITY).unwrap();
    for (settings, variable, advice) in [
        ("sslrootcert=gone.pem", "ca.pem", "cannot read gone.pem"),
        ("", "gone.pem", "correct PGSSLROOTCERT"),
        ("sslcert=ca.pem&sslkey=gone.key", "ca.pem", "correct sslkey"),
        (
            "sslcert=ca.pem&sslkey=ca.pem",
            "ca.pem",
            "name the right PEM files",
        ),
    ] {
        let (port, _served) = server(postgres);
        let address = format!("postgres://desk@localhost:{port}/planning?sslmode=verify-full&{settings}");
        let mut command = bare(&home, &["outbox", "list", "--outbox", &address]);
        let (code, _, err) = told(&command.env("PGSSLROOTCERT", variable).output().unwrap());
        assert!(
            code == 1 && err.contains(advice) && !err.contains("password"),
            "{code} {err}"
        );
    }
}

#[test]
fn a_secret_is_sent_only_to_a_bus_with_a_trusted_certificate() {
    let home = Home::new();
    let names = files(&home, &[snapshot("s", 1)]);
    // The server's own certificate is no authority.
    for (trusted, trusts) in [(AUTHORITY, true), (CERTIFICATE, false)] {
        std::fs::write(home.path("trusted.pem"), trusted).unwrap();
        let (port, served) = server(|_| Ok(()));
        let mut command = bare(&home, &["publish", "--patience", "0"]);
        command
            .args(&names)
            .env("STORYBUS_URL", format!("https://localhost:{port}/v1/"))
            .env("STORYBUS_CLIENT_ID", "p1")
            .env("STORYBUS_CLIENT_SECRET", "hunter2")
            .env("SSL_CERT_FILE", home.path("trusted.pem"))
            .env_remove("SSL_CERT_DIR");
        let (code, out, err) = told(&command.output().unwrap());
        let said = served.join().unwrap();
        assert_eq!((code, said.is_some()), (4, trusts), "{out}{err}");
        if let Some(said) = said {
            assert!(said.starts_with("POST /v1/oauth/token HTTP/1.1"), "{said}");
        }
        assert_eq!(out.contains("certificate"), !trusts, "{out}");
    }
}

#[test]
fn a_bus_without_tls_needs_no_certificates_on_this_machine() {
    let (home, _bus) = with_bus(&["--demo"]);
    std::fs::write(home.path("none.pem"), "").unwrap();
    std::fs::create_dir(home.path("none")).unwrap();
    let mut command = as_producer(&home, &["send"]);
    command
        .args(files(&home, &[snapshot("s", 1)]))
        .env("SSL_CERT_FILE", home.path("none.pem"))
        .env("SSL_CERT_DIR", home.path("none"));
    let (code, out, err) = told(&command.output().unwrap());
    assert_eq!(code, 0, "{out}{err}");
}

#[test]
fn the_variables_for_postgres_may_have_line_ends_and_its_authorities_may_be_joined() {
    let home = Home::new();
    let other = include_str!("tls/self-signed-authority.pem");
    std::fs::write(
        home.path("joined.pem"),
        format!("{}\u{feff}{AUTHORITY}", other.trim_end()),
    )
    .unwrap();
    std::fs::write(home.path("other.pem"), other).unwrap();
    let damaged = format!("{KEY}{}", &AUTHORITY[..100]);
    std::fs::write(home.path("damaged.pem"), damaged).unwrap();
    for (root, trusts) in [
        ("joined.pem\r\n", true),
        (AUTHORITY, true),
        ("other.pem\n", false),
        ("damaged.pem", false),
    ] {
        let (port, served) = server(postgres);
        let address = format!("postgres://desk@localhost:{port}/planning");
        let mut command = bare(&home, &["outbox", "list", "--outbox", &address]);
        command
            .env("PGSSLMODE", "verify-full\r")
            .env("PGSSLROOTCERT", root);
        let (_, _, err) = told(&command.output().unwrap());
        assert_eq!(served.join().unwrap().is_some(), trusts, "{root:?}: {err}");
        assert!(!err.contains("-----"), "{err}");
    }
}
