//! Says what to do when the TLS of a connection to PostgreSQL fails.
//!
//! sqlx passes the errors of rustls on inside others, and the program that uses this crate chooses the
//! TLS library. So they are recognised by their text.

use std::path::PathBuf;

use super::rotation::is_pipe_or_device;

/// A part of an error's text, and the advice for it. The first one that matches counts.
const ADVICE: [(&str, &str); 13] = [
    ("UnknownIssuer", AUTHORITY),
    // Another trusted authority has the same name.
    ("BadSignature", AUTHORITY),
    (
        "UnsupportedCertVersion",
        "a certificate has X.509 version 1, which psql takes and this program does not: issue it again with \
         a subjectAltName, which makes it version 3",
    ),
    (
        "CaUsedAsEndEntity",
        "the server's certificate is marked as an authority, which psql takes and this program does not: \
         issue it again with basicConstraints=CA:FALSE and a subjectAltName",
    ),
    (
        "not valid for any names",
        "the server's certificate names no host, as that of Cloud SQL: add sslmode=verify-ca to the address, which \
         checks only that the authority in sslrootcert has issued it",
    ),
    (
        "not valid for name",
        "the server's certificate is for another host: use a name from its subjectAltName in the address, \
         or issue it again with this name there. If its authority issues certificates only for this server, \
         sslmode=verify-ca is enough",
    ),
    (
        "certificate expired",
        "the server's certificate has expired: renew it, or correct this machine's clock",
    ),
    (
        "not valid yet",
        "the server's certificate is not valid yet: correct the clock of this machine or of its authority",
    ),
    (
        "invalid peer certificate",
        "the server's certificate cannot be used: check it, and the authority in sslrootcert",
    ),
    (
        "does not support TLS",
        "the server offers no TLS, which sslmode demands, by default for every other machine: set ssl = on \
         there, or add sslmode=disable to the address if you trust the network",
    ),
    (
        ", no encryption",
        "the server does not let this user in without TLS: add sslmode=verify-full to the address, or an \
         entry to its pg_hba.conf",
    ),
    ("valid client certificate", CLIENT_CERTIFICATE),
    ("received fatal alert", CLIENT_CERTIFICATE),
];
const AUTHORITY: &str = "no trusted authority has issued the server's certificate: add sslrootcert=FILE to \
                         the address, with the certificate of that authority";
const UNVERIFIED: &str = "If you trust the network, sslmode=require encrypts without verifying the server";
const CLIENT_CERTIFICATE: &str = "the server has refused the TLS connection: check that sslcert and sslkey \
                                  name a certificate that it trusts, and read its log";
const SETTINGS: &str =
    "TLS cannot be set up: check that sslrootcert, sslcert and sslkey name the right PEM files";

/// The failure with its advice, or `None` if TLS is not the cause. `files` has the settings that name a file.
pub(super) fn explain(error: &sqlx::Error, files: &[(String, PathBuf)]) -> Option<String> {
    if let sqlx::Error::Io(failed) = error {
        for (setting, file) in files.iter().filter(|(_, file)| !is_pipe_or_device(file)) {
            if std::fs::read(file).is_err_and(|why| why.kind() == failed.kind()) {
                return Some(format!(
                    "cannot read {}: {failed}; correct {setting}, or let this user read that file",
                    file.display()
                ));
            }
        }
    }
    let text = match error {
        sqlx::Error::Database(said) => said.message().to_owned(),
        other => other.to_string(),
    };
    match (ADVICE.iter().find(|(part, _)| text.contains(part)), error) {
        (Some((_, advice)), _) if text.contains("invalid peer certificate") => {
            Some(format!("{advice}. {UNVERIFIED} ({text})"))
        }
        (Some((_, advice)), _) => Some(format!("{advice} ({text})")),
        (None, sqlx::Error::Tls(_) | sqlx::Error::Configuration(_)) => Some(format!("{SETTINGS} ({text})")),
        (None, _) => None,
    }
}
