//! The URL of a PostgreSQL database, with the settings that libpq knows.

use std::path::{Path, PathBuf};
use std::str::FromStr as _;
use std::time::Duration;

use sqlx::ConnectOptions as _;
use sqlx::postgres::{PgConnectOptions, PgSslMode};
use storybus_protocol::pem;
use url::Url;

use super::server::{is_loopback, require_encoded_password, system_certificates};
use super::{OutboxError, bad};

/// How long connecting to PostgreSQL may take, unless the address says otherwise.
const CONNECT: Duration = Duration::from_secs(10);

/// The settings in a PostgreSQL URL that sqlx knows.
const KNOWN: [&str; 17] = [
    "application_name",
    "dbname",
    "host",
    "hostaddr",
    "options",
    "password",
    "port",
    "ssl-ca",
    "ssl-cert",
    "ssl-key",
    "ssl-mode",
    "ssl-root-cert",
    "sslcert",
    "sslkey",
    "sslmode",
    "sslrootcert",
    "user",
];
/// What other programs call the schema. Ignored, it would put the table elsewhere.
const SCHEMA: [&str; 4] = ["schema", "currentschema", "search_path", "searchpath"];

/// The settings that name a file for TLS: their spellings in a URL, and their variable.
const TLS_FILES: [(&[&str], &str); 3] = [
    (ROOT, "PGSSLROOTCERT"),
    (&["sslcert", "ssl-cert"], "PGSSLCERT"),
    (&["sslkey", "ssl-key"], "PGSSLKEY"),
];
const ROOT: &[&str] = &["sslrootcert", "ssl-root-cert", "ssl-ca"];

/// The other settings whose variable means the same with a line end. sqlx would silently take its default
/// for a port or a mode that it cannot read: another server, or one that is not verified.
const SERVER: [(&[&str], &str); 4] = [
    (&["host"], "PGHOST"),
    (&["hostaddr"], "PGHOSTADDR"),
    (&["port"], "PGPORT"),
    (SSL_MODE, "PGSSLMODE"),
];
const SSL_MODE: &[&str] = &["sslmode", "ssl-mode"];
/// The variables in which a line end counts. A role or a database that was created from the same
/// Kubernetes secret has it too.
const VERBATIM: [&str; 4] = ["PGUSER", "PGPASSWORD", "PGDATABASE", "PGPASSFILE"];

/// What a URL, the environment and the password file say at this moment.
pub(in crate::outbox) struct Settings {
    pub(in crate::outbox) options: PgConnectOptions,
    /// How long connecting may take.
    pub(in crate::outbox) connect: Duration,
    /// The files for TLS, each with the setting or variable that names it.
    pub(in crate::outbox) tls_files: Vec<(String, PathBuf)>,
    pub(super) warnings: Vec<String>,
}

/// Reads the URL of a PostgreSQL database.
pub(in crate::outbox) fn parse(address: &str) -> Result<Settings, OutboxError> {
    require_encoded_password(address).map_err(bad)?;
    let unreadable = || bad("it cannot be read as the URL of a PostgreSQL database");
    let mut url = Url::parse(address).map_err(|_| unreadable())?;
    let mut given: Vec<(String, String)> = url.query_pairs().into_owned().collect();
    given.extend(variables_without_line_ends(&url, &given));
    let verbatim = VERBATIM
        .into_iter()
        .filter(|name| before_line_end(name).is_some());
    let mut warnings: Vec<String> = verbatim
        .map(|name| format!("{name} ends with a line end (CR or LF), which counts as a part of its value"))
        .collect();
    let mut connect = CONNECT;
    let mut passed = Vec::new();
    let mut system_roots = false;
    for (name, value) in given {
        match name.as_str() {
            "connect_timeout" => {
                let seconds = value
                    .parse()
                    .map_err(|_| bad("connect_timeout is a number of seconds"))?;
                // As in libpq, 0 is no limit of the caller's.
                connect = if seconds == 0 {
                    CONNECT
                } else {
                    Duration::from_secs(seconds)
                };
            }
            // As in libpq: the system's certificates, and nothing less than their verification.
            "sslrootcert" if value == "system" => system_roots = true,
            known if KNOWN.contains(&known) || known.starts_with("options[") => passed.push((name, value)),
            other if SCHEMA.contains(&other.to_ascii_lowercase().as_str()) => {
                return Err(bad(format!(
                    "{other} is no setting of a connection to PostgreSQL, and the table would be in another schema: give \
                     options=-c%20search_path%3D{value} instead, or set the role's search_path (ALTER ROLE … SET search_path), which works behind PgBouncer too"
                )));
            }
            other => warnings.push(format!("{other} in the outbox's address has no effect")),
        }
    }
    url.set_query(None);
    if !passed.is_empty() {
        url.query_pairs_mut().extend_pairs(&passed);
    }
    let mut options = PgConnectOptions::from_str(url.as_str()).map_err(|_| unreadable())?;
    if let Some(address) = address_without_host(&url, &passed) {
        options = options.host(&address);
    }
    options = with_normalized_pem(options, &passed);
    let root = passed.iter().any(|(name, _)| ROOT.contains(&name.as_str()));
    let of_environment = std::env::var_os("PGSSLROOTCERT").filter(|_| !root && !system_roots);
    system_roots |= of_environment.as_ref().is_some_and(|root| root == "system");
    if system_roots || !(is_local(&options) || names_ssl_mode(&passed)) {
        options = options.ssl_mode(PgSslMode::VerifyFull);
    }
    let verified = matches!(
        options.get_ssl_mode(),
        PgSslMode::VerifyCa | PgSslMode::VerifyFull
    );
    let own_root = root || of_environment.is_some();
    if verified && (system_roots || !own_root) {
        options = options.ssl_root_cert_from_pem(system_certificates());
    }
    warnings.extend(unverified(&options));
    let options = options
        .application_name("storybus")
        // PgBouncer refuses what it does not know, and nothing here reads a float.
        .extra_float_digits(None)
        .disable_statement_logging();
    Ok(Settings {
        options,
        connect,
        tls_files: tls_files(&passed),
        warnings,
    })
}

/// The address with the user and without the password.
pub(super) fn name(options: &PgConnectOptions) -> String {
    format!(
        "postgres://{}@{}:{}/{}",
        options.get_username(),
        // For a socket, sqlx leaves PGHOST here as it is.
        options.get_host().trim_end(),
        options.get_port(),
        options.get_database().unwrap_or_default()
    )
}

/// The value of a variable without its line end, if it has one.
fn before_line_end(variable: &str) -> Option<String> {
    let value = std::env::var(variable).ok()?;
    let cut = value.trim_end_matches(['\r', '\n']);
    (cut != value).then(|| cut.to_owned())
}

/// The variables that have a line end, as settings of the URL. What the URL has itself goes first.
fn variables_without_line_ends(url: &Url, given: &[(String, String)]) -> Vec<(String, String)> {
    let is_in_url = |names: &[&str]| match names[0] {
        "host" if url.host_str().is_some_and(|host| !host.is_empty()) => true,
        "port" if url.port().is_some() => true,
        _ => given.iter().any(|(name, _)| names.contains(&name.as_str())),
    };
    let open = SERVER
        .iter()
        .chain(&TLS_FILES)
        .filter(|(names, _)| !is_in_url(names));
    open.filter_map(|(names, variable)| Some((names[0].to_owned(), before_line_end(variable)?)))
        .filter(|(_, value)| !value.is_empty())
        .collect()
}

/// The value of one of [`TLS_FILES`], with the setting or variable that gives it.
fn tls_setting(
    settings: &[(String, String)],
    (names, variable): &(&[&str], &str),
) -> Option<(String, String)> {
    let given = settings
        .iter()
        .rev()
        .find(|(name, _)| names.contains(&name.as_str()));
    given
        .cloned()
        .or_else(|| Some(((*variable).to_owned(), std::env::var(variable).ok()?)))
}

/// Reads the certificates and the key for sqlx, which would miss those of a joined file. A pipe, or a
/// file that cannot be read, is left to sqlx.
fn with_normalized_pem(mut options: PgConnectOptions, settings: &[(String, String)]) -> PgConnectOptions {
    let [root, certificate, key] = TLS_FILES.map(|file| {
        let content = match tls_setting(settings, &file)?.1 {
            text if text.contains("-----BEGIN") => text.into_bytes(),
            path if Path::new(&path).is_file() => std::fs::read(path).ok()?,
            _ => return None,
        };
        Some(pem::normalize(&content))
    });
    if let Some(root) = root {
        options = options.ssl_root_cert_from_pem(root.into_bytes());
    }
    if let Some(certificate) = certificate {
        options = options.ssl_client_cert_from_pem(certificate);
    }
    if let Some(key) = key {
        options = options.ssl_client_key_from_pem(key);
    }
    options
}

fn tls_files(settings: &[(String, String)]) -> Vec<(String, PathBuf)> {
    let named = TLS_FILES.iter().filter_map(|file| tls_setting(settings, file));
    // sqlx also takes the PEM text itself, which may be a private key.
    let files = named.filter(|(_, value)| value != "system" && !value.contains("-----"));
    files.map(|(name, value)| (name, value.into())).collect()
}

/// The IP address that takes the place of a host, as in libpq. sqlx would go on to its default host, which is this machine.
fn address_without_host(url: &Url, settings: &[(String, String)]) -> Option<String> {
    let setting = |wanted: &str| settings.iter().rev().find(|(name, _)| name == wanted);
    let has_host = url.host_str().is_some_and(|host| !host.is_empty())
        || setting("host").is_some()
        || std::env::var_os("PGHOST").is_some();
    let address = || match setting("hostaddr") {
        Some((_, address)) => Some(address.clone()),
        None => std::env::var("PGHOSTADDR").ok(),
    };
    if has_host { None } else { address() }
}

/// Whether the URL or the environment chooses a mode. sqlx takes `prefer` otherwise, with which a false
/// server gets the password.
fn names_ssl_mode(settings: &[(String, String)]) -> bool {
    settings.iter().any(|(name, _)| SSL_MODE.contains(&name.as_str()))
        || std::env::var("PGSSLMODE").is_ok_and(|mode| PgSslMode::from_str(&mode).is_ok())
}

fn is_local(options: &PgConnectOptions) -> bool {
    let host = options.get_host();
    options.get_socket().is_some() || host.starts_with('/') || is_loopback(host)
}

/// What is to be said of a connection over a network whose other end is not verified.
fn unverified(options: &PgConnectOptions) -> Option<String> {
    let host = options.get_host();
    let risk = match options.get_ssl_mode() {
        _ if is_local(options) => return None,
        PgSslMode::VerifyFull => return None,
        PgSslMode::Disable | PgSslMode::Allow => "is not encrypted",
        PgSslMode::Prefer => "may be unencrypted, and its certificate is not verified",
        PgSslMode::Require => "is encrypted, but its certificate is not verified",
        PgSslMode::VerifyCa => "is encrypted, but its certificate may be another host's",
    };
    Some(format!(
        "the connection to the outbox's database on {host} {risk}: use sslmode=verify-full, and sslrootcert=FILE if its certificate is \
         of your own authority"
    ))
}
