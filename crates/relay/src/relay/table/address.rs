//! The URL of a MySQL or MariaDB database, and where its password comes from.

use std::fmt;
use std::path::{Path, PathBuf};

use sqlx::ConnectOptions as _;
use sqlx::mysql::{MySqlConnectOptions, MySqlSslMode};
use storybus_host::text_file;
use storybus_sender::outbox::server::{is_loopback, require_encoded_password, system_certificates};
use url::Url;

const EXAMPLE: &str = "mysql://USER@HOST:3306/DATABASE";
/// The variable that MySQL's own programs read.
const PASSWORD_VARIABLE: &str = "MYSQL_PWD";
const MAX_PEM_BYTES: usize = 4 * 1024 * 1024;

/// Where the table `storybus_outgoing` is. It is shown without its password.
#[derive(Clone)]
pub struct TableAddress {
    /// Without what the files have, which is read for each connection.
    options: MySqlConnectOptions,
    password_file: Option<PathBuf>,
    authority_file: Option<PathBuf>,
    certificate_file: Option<PathBuf>,
    key_file: Option<PathBuf>,
}

impl TableAddress {
    /// Reads the URL, and tries its files.
    ///
    /// # Errors
    ///
    /// What is wrong with it. That never repeats the address, which may have a password.
    pub fn parse(address: &str, password_file: Option<&Path>) -> Result<Self, String> {
        let unreadable = || format!("it is no URL of the form {EXAMPLE}");
        if !address.starts_with("mysql://") && !address.starts_with("mariadb://") {
            return Err(unreadable());
        }
        require_encoded_password(address)?;
        let mut url = Url::parse(address).map_err(|_| unreadable())?;
        let settings = Vec::from_iter(url.query_pairs().into_owned());
        url.set_query(None);
        let mut options = MySqlConnectOptions::from_url(&url)
            .map_err(|_| "its user, password or database is not percent-encoded UTF-8")?;
        if url.username().is_empty() || options.get_database().is_none() {
            return Err(format!("it must name a user and a database, as in {EXAMPLE}"));
        }
        if url.password().is_none()
            && let Ok(password) = std::env::var(PASSWORD_VARIABLE)
        {
            options = options.password(password.trim_end_matches(['\r', '\n']));
        }
        let (mut mode, mut authority_file, mut certificate_file, mut key_file) = (None, None, None, None);
        for (name, value) in settings {
            match name.as_str() {
                "ssl-mode" | "sslmode" => {
                    let unknown =
                        |_| "ssl-mode is verify_identity, verify_ca, required, preferred or disabled";
                    mode = Some(value.parse().map_err(unknown)?);
                }
                "ssl-ca" | "sslca" => authority_file = Some(value.into()),
                "ssl-cert" | "sslcert" => certificate_file = Some(value.into()),
                "ssl-key" | "sslkey" => key_file = Some(value.into()),
                "socket" => options = options.socket(value),
                // sqlx would ignore it, although it may be another driver's demand for TLS.
                other => {
                    return Err(format!(
                        "it has the unknown setting {other:?}: use only ssl-mode, ssl-ca, ssl-cert, ssl-key and socket"
                    ));
                }
            }
        }
        // Without verification, a false server gets the password.
        let default_mode = match is_local(&options) && authority_file.is_none() {
            true => MySqlSslMode::Preferred,
            false => MySqlSslMode::VerifyIdentity,
        };
        let address = Self {
            options: options
                .ssl_mode(mode.unwrap_or(default_mode))
                .disable_statement_logging(),
            password_file: password_file.map(Path::to_owned),
            authority_file,
            certificate_file,
            key_file,
        };
        address.current_options()?;
        Ok(address)
    }

    /// A sentence for people if the server is on another machine, and is not verified.
    #[must_use]
    pub fn warning(&self) -> Option<String> {
        let risk = match self.options.get_ssl_mode() {
            _ if is_local(&self.options) => return None,
            MySqlSslMode::VerifyIdentity => return None,
            MySqlSslMode::Disabled => "is not encrypted",
            MySqlSslMode::Preferred => "may be unencrypted, and its certificate is not verified",
            MySqlSslMode::Required => "is encrypted, but its certificate is not verified",
            MySqlSslMode::VerifyCa => "is encrypted, but its certificate may be another host's",
        };
        Some(format!(
            "the connection to MySQL on {} {risk}: leave ssl-mode out, and add ssl-ca=FILE if its certificate is of your own authority",
            self.options.get_host()
        ))
    }

    /// The options with what the files have now, so that they can be rotated.
    pub(super) fn current_options(&self) -> Result<MySqlConnectOptions, String> {
        let pem =
            |file: &Path| text_file::read_pem(file, MAX_PEM_BYTES).map_err(|error| error.of(file.display()));
        let mut options = self.options.clone();
        if let Some(file) = &self.password_file {
            options =
                options.password(&text_file::read_secret(file).map_err(|error| error.of(file.display()))?);
        }
        if let Some(file) = &self.authority_file {
            options = options.ssl_ca_from_pem(pem(file)?.into_bytes());
        } else if let MySqlSslMode::VerifyCa | MySqlSslMode::VerifyIdentity = options.get_ssl_mode() {
            options = options.ssl_ca_from_pem(system_certificates());
        }
        if let Some(file) = &self.certificate_file {
            options = options.ssl_client_cert_from_pem(pem(file)?);
        }
        if let Some(file) = &self.key_file {
            options = options.ssl_client_key_from_pem(pem(file)?);
        }
        Ok(options)
    }
}

impl fmt::Display for TableAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let options = &self.options;
        let (user, host, port) = (options.get_username(), options.get_host(), options.get_port());
        let database = options.get_database().unwrap_or_default();
        write!(f, "mysql://{user}@{host}:{port}/{database}")?;
        options
            .get_socket()
            .map_or(Ok(()), |path| write!(f, "?socket={}", path.display()))
    }
}

impl fmt::Debug for TableAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

fn is_local(options: &MySqlConnectOptions) -> bool {
    options.get_socket().is_some() || is_loopback(options.get_host())
}
