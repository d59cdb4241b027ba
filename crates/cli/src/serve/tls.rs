//! The flags that make a listener serve HTTPS.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use clap::builder::PathBufValueParser;
use storybus_host::listener::Certificate;

use crate::exit::Failure;
use crate::line_ends::WithoutLineEnd;

#[derive(Debug, Args)]
pub(crate) struct TlsArgs {
    /// Serve HTTPS with this PEM file: the certificate, then its chain. A renewal needs no restart
    #[arg(long, value_name = "FILE", requires = "tls_key", value_parser = WithoutLineEnd(PathBufValueParser::new()))]
    tls_cert: Option<PathBuf>,
    /// PEM file with the private key of --tls-cert, without a password
    #[arg(long, value_name = "FILE", requires = "tls_cert", value_parser = WithoutLineEnd(PathBufValueParser::new()))]
    tls_key: Option<PathBuf>,
}

impl TlsArgs {
    /// The certificate for a listener at this address. Warns if other machines would use plain HTTP.
    pub(crate) fn certificate(
        &self,
        address: SocketAddr,
        has_proxy: bool,
    ) -> Result<Option<Certificate>, Failure> {
        if let (Some(chain), Some(key)) = (&self.tls_cert, &self.tls_key) {
            return Certificate::load(chain, key).map(Some).map_err(|error| {
                Failure::unusable(format_args!("cannot use --tls-cert and --tls-key: {error}"))
            });
        }
        if !has_proxy && !address.ip().to_canonical().is_loopback() {
            tracing::warn!(
                %address,
                "plain HTTP can be read on the network: give --tls-cert and --tls-key, or --proxy if a proxy with TLS is in front"
            );
        }
        Ok(None)
    }
}
