//! Reads `.pfx` and `.p12` files (RFC 7292), also in the BER of Java's key stores.
//!
//! The file's MAC is not verified. The operator has put the file there, and a wrong password shows
//! in the decrypted content.

use std::num::NonZeroU32;

use aws_lc_rs::pbkdf2;

use super::algorithm::{Cipher, Digest};
use super::blocks::decrypt_blocks;
use super::legacy;
use crate::format::ber::{Algorithm, CONTEXT, INTEGER, OCTETS, OID, Reader, SEQUENCE};
use crate::format::{Malformed, Parsed, cms};

// Object identifiers below 1.2.840.113549, encoded. One more byte tells which bag, scheme or HMAC.
const BAG: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01";
const PKCS12_SCHEME: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x01";
const HMAC: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x02";
const PBES2: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x05\x0d";

/// For all parts of a file. Tools use up to 600,000 for one.
const MAX_ITERATIONS: u32 = 5_000_000;

const PASSWORD: Malformed =
    Malformed("its password is missing or wrong; write { file = \"PATH\", password = { env = \"NAME\" } }");
const UNSUPPORTED: Malformed = Malformed("its encryption is not supported; export it with AES or 3DES");

/// Reads one file.
pub(super) struct Archive<'a> {
    password: Option<&'a str>,
    iterations_left: u32,
    pub(super) certificates: Vec<Vec<u8>>,
    /// In PKCS #8.
    pub(super) keys: Vec<Vec<u8>>,
}

pub(super) fn is_archive(bytes: &[u8]) -> bool {
    let version = Reader(bytes)
        .enter(SEQUENCE)
        .and_then(|mut all| all.take(INTEGER));
    version.is_ok_and(|version| version.content == [3])
}

impl<'a> Archive<'a> {
    /// An empty password and none at all give different keys, and tools write both. OpenSSL tries both too.
    pub(super) fn read(bytes: &[u8], password: &'a str) -> Parsed<Self> {
        match Self::read_with(bytes, Some(password)) {
            Err(error) if password.is_empty() && error.0 == PASSWORD.0 => Self::read_with(bytes, None),
            read => read,
        }
    }

    fn read_with(bytes: &[u8], password: Option<&'a str>) -> Parsed<Self> {
        let mut archive = Self {
            password,
            iterations_left: MAX_ITERATIONS,
            certificates: Vec::new(),
            keys: Vec::new(),
        };
        let mut file = Reader(bytes).enter(SEQUENCE)?;
        let _version = file.take(INTEGER)?;
        let safes = archive.content(file.enter(SEQUENCE)?)?;
        let mut safes = Reader(&safes).enter(SEQUENCE)?;
        while !safes.is_empty() {
            let bags = archive.content(safes.enter(SEQUENCE)?)?;
            let mut bags = Reader(&bags).enter(SEQUENCE)?;
            while !bags.is_empty() {
                archive.bag(bags.enter(SEQUENCE)?)?;
            }
        }
        Ok(archive)
    }

    /// Of a `ContentInfo` with plain or encrypted data.
    fn content(&mut self, mut info: Reader<'_>) -> Parsed<Vec<u8>> {
        let (kind, mut content) = (info.take(OID)?.content, info.enter(CONTEXT)?);
        if kind == cms::DATA {
            return Ok(content.any()?.octets()?.into_owned());
        }
        let mut data = content.enter(SEQUENCE)?;
        let _version = data.take(INTEGER)?;
        let mut encrypted = data.enter(SEQUENCE)?;
        let _kind = encrypted.take(OID)?;
        self.decrypt(encrypted)
    }

    fn bag(&mut self, mut bag: Reader<'_>) -> Parsed<()> {
        let (kind, mut value) = (bag.take(OID)?.content, bag.enter(CONTEXT)?);
        match kind.strip_prefix(BAG) {
            Some([1]) => self.keys.push(value.any()?.raw.to_vec()),
            Some([2]) => {
                let key = self.decrypt(value.enter(SEQUENCE)?)?;
                self.keys.push(key);
            }
            Some([3]) => {
                let mut certificate = value.enter(SEQUENCE)?;
                let _kind = certificate.take(OID)?;
                self.certificates
                    .push(certificate.enter(CONTEXT)?.any()?.octets()?.into_owned());
            }
            _ => {}
        }
        Ok(())
    }

    /// Decrypts what follows an algorithm. The result is one ASN.1 sequence.
    fn decrypt(&mut self, mut encrypted: Reader<'_>) -> Parsed<Vec<u8>> {
        let Algorithm { oid, mut parameters } = encrypted.algorithm()?;
        let (parameters, mut data) = (
            parameters.enter(SEQUENCE)?,
            encrypted.any()?.octets()?.into_owned(),
        );
        match oid.strip_prefix(PKCS12_SCHEME) {
            Some([scheme]) => self.decrypt_pkcs12(*scheme, parameters, &mut data)?,
            _ if oid == PBES2 => self.decrypt_pbes2(parameters, &mut data)?,
            _ => return Err(UNSUPPORTED),
        }
        let length = Reader(&data).take(SEQUENCE).map_err(|_| PASSWORD)?.raw.len();
        let padding = data.split_off(length);
        match !padding.is_empty() && padding.iter().all(|byte| usize::from(*byte) == padding.len()) {
            true => Ok(data),
            false => Err(PASSWORD),
        }
    }

    /// RFC 8018, 6.2.
    fn decrypt_pbes2(&mut self, mut parameters: Reader<'_>, data: &mut [u8]) -> Parsed<()> {
        let mut derivation = parameters.algorithm()?.parameters.enter(SEQUENCE)?;
        let (salt, iterations) = self.salt_and_iterations(&mut derivation)?;
        let _key_length = derivation.optional(INTEGER)?;
        let hmac = match derivation
            .algorithm()
            .ok()
            .map(|hmac| hmac.oid.strip_prefix(HMAC))
        {
            None | Some(Some([7])) => pbkdf2::PBKDF2_HMAC_SHA1,
            Some(Some([9])) => pbkdf2::PBKDF2_HMAC_SHA256,
            Some(Some([10])) => pbkdf2::PBKDF2_HMAC_SHA384,
            Some(Some([11])) => pbkdf2::PBKDF2_HMAC_SHA512,
            _ => return Err(UNSUPPORTED),
        };
        let mut scheme = parameters.algorithm()?;
        let cipher = Cipher::with_oid(scheme.oid).ok_or(UNSUPPORTED)?;
        let mut key = vec![0; cipher.key_length()];
        pbkdf2::derive(
            hmac,
            iterations,
            salt,
            self.password.unwrap_or_default().as_bytes(),
            &mut key,
        );
        decrypt_blocks(cipher, &key, scheme.parameters.take(OCTETS)?.content, data).map_err(|_| PASSWORD)
    }

    /// The schemes of RFC 7292, appendix C, which Windows and older tools write.
    fn decrypt_pkcs12(&mut self, scheme: u8, mut parameters: Reader<'_>, data: &mut [u8]) -> Parsed<()> {
        let (salt, iterations) = self.salt_and_iterations(&mut parameters)?;
        let derive = |purpose, length| derive(self.password, salt, iterations, purpose, length);
        match scheme {
            3 => decrypt_blocks(Cipher::TripleDes, &derive(1, 24), &derive(2, 8), data),
            5 => legacy::decrypt_rc2(&derive(1, 16), &derive(2, 8), data),
            6 => legacy::decrypt_rc2(&derive(1, 5), &derive(2, 8), data),
            _ => return Err(UNSUPPORTED),
        }
        .map_err(|_| PASSWORD)
    }

    fn salt_and_iterations<'p>(&mut self, parameters: &mut Reader<'p>) -> Parsed<(&'p [u8], NonZeroU32)> {
        const TOO_MANY: Malformed = Malformed("it needs more than 5 million iterations to derive its keys");
        let salt = parameters.take(OCTETS)?.content;
        let digits = parameters.take(INTEGER)?.content.iter();
        let count = digits.fold(0_u32, |sum, digit| {
            sum.saturating_mul(256).saturating_add((*digit).into())
        });
        self.iterations_left = self.iterations_left.checked_sub(count).ok_or(TOO_MANY)?;
        Ok((salt, NonZeroU32::new(count).ok_or(UNSUPPORTED)?))
    }
}

/// RFC 7292, appendix B.2, with SHA-1. `purpose` is 1 for a key, and 2 for an IV.
fn derive(
    password: Option<&str>,
    salt: &[u8],
    iterations: NonZeroU32,
    purpose: u8,
    length: usize,
) -> Vec<u8> {
    const BLOCK: usize = 64;
    let fill = |bytes: &[u8]| -> Vec<u8> {
        let length = bytes.len().next_multiple_of(BLOCK);
        bytes.iter().copied().cycle().take(length).collect()
    };
    let password: Vec<u8> = password
        .into_iter()
        .flat_map(|text| text.encode_utf16().chain([0]))
        .flat_map(u16::to_be_bytes)
        .collect();
    let (mut input, mut output) = ([fill(salt), fill(&password)].concat(), Vec::new());
    while output.len() < length {
        let first = Digest::Sha1.of(&[&[purpose; BLOCK], &input[..]].concat());
        let hash = (1..iterations.get()).fold(first, |hash, _| Digest::Sha1.of(hash.as_ref()));
        output.extend_from_slice(hash.as_ref());
        let addend = fill(hash.as_ref());
        for block in input.chunks_mut(BLOCK) {
            let mut carry = 1;
            for (byte, add) in block.iter_mut().zip(&addend).rev() {
                [carry, *byte] = (u16::from(*byte) + u16::from(*add) + u16::from(carry)).to_be_bytes();
            }
        }
    }
    output.truncate(length);
    output
}
