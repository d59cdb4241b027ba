//! What the addresses of all database servers have in common.

use std::net::IpAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// Checks that the user and the password of a URL end at its only `@`. Otherwise a part of the password would be
/// taken for the host, and be shown.
pub fn require_encoded_password(address: &str) -> Result<(), &'static str> {
    let rest = address.split_once(':').unwrap_or_default().1;
    let mut parts = rest.split('@');
    let (user, host, more) = (parts.next().unwrap_or_default(), parts.next(), parts.next());
    let user = user.trim_start_matches('/');
    if more.is_none() && !rest.contains('#') && (host.is_none() || !user.contains(['/', '?'])) {
        return Ok(());
    }
    Err(
        "it has a second @, or a /, ? or # before the @: percent-encode the password (@ is %40, / is %2F, ? is %3F, # is %23)",
    )
}

/// Whether this host is the machine itself.
#[must_use]
pub fn is_loopback(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost") || address.is_ok_and(|ip| ip.is_loopback())
}

/// The certificates that this machine trusts, as PEM. sqlx by itself knows only those that it was built with.
#[must_use]
pub fn system_certificates() -> Vec<u8> {
    let mut pem = String::new();
    for certificate in rustls_native_certs::load_native_certs().certs {
        let text = STANDARD.encode(&certificate);
        pem.push_str(&format!(
            "-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n"
        ));
    }
    pem.into_bytes()
}
