//! Reads the certificates and keys in a file, in the forms that partners and authorities mail them:
//! PEM, DER or bare base64, of a certificate, a chain, PKCS #7 or PKCS #12.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use storybus_protocol::{given_path, pem};
use storybus_sender::transport::rest::HeaderText;

use super::pkcs12::{self, Archive};
use crate::config::{CertificateFile, KeyFile};
use crate::format::ber::{Reader, SEQUENCE};
use crate::format::x509::{self, Fields};
use crate::format::{cms, mime};

/// Far more than any key or chain of certificates.
const MAX_FILE: u64 = 1024 * 1024;

/// A certificate in DER.
#[derive(Debug, Clone)]
pub(crate) struct Entry {
    pub(crate) der: Vec<u8>,
    pub(crate) fields: Fields,
}

pub(crate) struct Bundle {
    pub(crate) path: PathBuf,
    pub(crate) certificates: Vec<Entry>,
    /// All other content in DER, such as private keys.
    pub(crate) keys: Vec<Vec<u8>>,
    /// PKCS #7 and PKCS #12 have their certificates in any order.
    is_ordered: bool,
}

impl Bundle {
    pub(crate) fn of_certificate(file: &CertificateFile, directory: &Path) -> Result<Self, String> {
        Self::with_password(file, directory, None)
    }

    /// The key's file, and that of its certificate. One password serves both.
    pub(crate) fn of_key(
        KeyFile::At { file, password }: &KeyFile,
        certificate: &CertificateFile,
        directory: &Path,
    ) -> Result<(Self, Self), String> {
        let certificates = Self::with_password(certificate, directory, password.as_ref())?;
        Ok((Self::read(directory, file, password.as_ref())?, certificates))
    }

    fn with_password(
        file: &CertificateFile,
        directory: &Path,
        default: Option<&HeaderText>,
    ) -> Result<Self, String> {
        let bundle = match file {
            CertificateFile::Path(file) => Self::read(directory, file, default)?,
            CertificateFile::At { file, password } => {
                Self::read(directory, file, password.as_ref().or(default))?
            }
        };
        if bundle.certificates.is_empty() {
            let name = bundle.path.display();
            return Err(format!(
                "{name} is not an X.509 certificate as PEM, DER, base64, .p7b or .pfx"
            ));
        }
        Ok(bundle)
    }

    fn read(directory: &Path, file: &Path, password: Option<&HeaderText>) -> Result<Self, String> {
        let (path, mut bytes) = (directory.join(file), Vec::new());
        let failed = |why: &dyn std::fmt::Display| format!("cannot read {}: {why}", given_path::shown(&path));
        File::open(&path)
            .and_then(|file| file.take(MAX_FILE).read_to_end(&mut bytes))
            .map_err(|error| failed(&error))?;
        let (mut items, mut is_ordered) = (Vec::new(), false);
        for item in decode(&bytes) {
            if pkcs12::is_archive(&item) {
                let password = password.map(|text| text.read(&|name| std::env::var(name).ok()));
                let password = password.transpose().map_err(|why| failed(&why))?;
                let password = password.as_ref().map_or("", |(text, _)| text);
                let archive = Archive::read(&item, password).map_err(|why| failed(&why.0))?;
                items.extend(archive.certificates.into_iter().chain(archive.keys));
            } else if let Ok(certificates) = cms::certificates(&item) {
                items.extend(certificates.into_iter().map(<[u8]>::to_vec));
            } else {
                items.push(item);
                is_ordered = true;
            }
        }
        let (mut certificates, mut keys) = (Vec::<Entry>::new(), Vec::new());
        for mut der in items {
            // OpenSSL's TRUSTED CERTIFICATE has more after the certificate.
            der.truncate(Reader(&der).any().map_or(0, |value| value.raw.len()));
            match x509::parse(&der) {
                Ok(_) if certificates.iter().any(|known| known.der == der) => {}
                Ok(fields) => certificates.push(Entry { der, fields }),
                Err(_) => keys.push(der),
            }
        }
        Ok(Self {
            path,
            certificates,
            keys,
            is_ordered,
        })
    }

    /// A certificate, followed by those of the file that have issued it, as TLS sends them.
    pub(crate) fn chain_of(&self, own: &Entry) -> Vec<Vec<u8>> {
        let issuer = |it: &&Entry| {
            let mut all = self.certificates.iter().filter(|_| !it.fields.is_self_issued());
            all.find(|other| other.fields.subject == it.fields.issuer)
        };
        let chain = std::iter::successors(Some(own), issuer).take(self.certificates.len());
        chain.map(|it| it.der.clone()).collect()
    }

    /// The certificates that are no authority of a chain, in the order of the file. Never empty.
    pub(crate) fn leaves(&self) -> Result<Vec<&Entry>, String> {
        let all = &self.certificates;
        let has_issued = |one: &Fields| {
            let mut others = all.iter().map(|other| &other.fields);
            others.any(|other| other.issuer == one.subject && !other.is_self_issued())
        };
        let mut leaves: Vec<&Entry> = all
            .iter()
            .filter(|it| !it.fields.only_issues && !has_issued(&it.fields))
            .collect();
        // A self-signed certificate may call itself an authority. Next to an issued one it is a
        // root, unless the file begins with it: that is where the partner's own belongs.
        if all.iter().any(|it| !it.fields.is_self_issued()) && all.len() > 1 {
            let is_own =
                |it: &Entry| self.is_ordered && it.der == all[0].der && !it.fields.has_authority_usage;
            leaves.retain(|it| !it.fields.is_authority || is_own(it));
        }
        if leaves.is_empty() {
            return Err(format!(
                "{} has only certificates of authorities; ask for the certificate that they have issued",
                self.path.display()
            ));
        }
        Ok(leaves)
    }
}

/// The DER values in a file.
fn decode(bytes: &[u8]) -> Vec<Vec<u8>> {
    // A long sequence begins with bytes that no text has.
    if matches!(bytes, [SEQUENCE, 0x80..=0x84, ..]) {
        return vec![bytes.to_vec()];
    }
    let text = pem::normalize(bytes);
    let blocks: Vec<&str> = match text.contains("-----BEGIN") {
        true => text
            .split("-----BEGIN")
            .skip(1)
            .filter_map(|block| block.split("-----").nth(1))
            .collect(),
        false => vec![&text],
    };
    blocks
        .iter()
        .filter_map(|block| mime::base64(block.as_bytes()).ok())
        .collect()
}
