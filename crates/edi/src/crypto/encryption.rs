//! CMS enveloped data (RFC 5652, 6): a random content key, encrypted with the recipient's RSA key.

use aws_lc_rs::encoding::AsDer as _;
use aws_lc_rs::error::Unspecified;
use aws_lc_rs::rsa::{self, OaepPrivateDecryptingKey, Pkcs1PrivateDecryptingKey, Pkcs1PublicEncryptingKey};
use aws_lc_rs::{hmac, rand};

use super::algorithm::{Cipher, Digest, RSA, RSA_OAEP};
use super::blocks::{decrypt_blocks, encrypt_blocks};
use super::certificate::Certificate;
use super::identity::Identity;
use crate::format::ber::{
    CONTEXT, IMPLICIT, INTEGER, NULL, OCTETS, OID, Reader, SEQUENCE, SET, der, der_in_place, identified,
};
use crate::format::cms::{self, Envelope, Recipient};
use crate::format::{Malformed, Parsed};

/// The one reason for every failure that depends on a key or on the plain text.
pub(crate) const UNDECRYPTABLE: Malformed = Malformed("the message cannot be decrypted");

pub(crate) fn encrypt(
    mut data: Vec<u8>,
    recipient: &Certificate,
    cipher: Cipher,
) -> Result<Vec<u8>, Unspecified> {
    let (mut key, mut iv) = (vec![0; cipher.key_length()], vec![0; cipher.block_length()]);
    rand::fill(&mut key)?;
    rand::fill(&mut iv)?;
    let padding = iv.len() - data.len() % iv.len();
    data.resize(data.len() + padding, padding as u8);
    if cipher == Cipher::TripleDes {
        // Each byte of a DES key has odd parity (RFC 3370, 4.2.1).
        key.iter_mut()
            .for_each(|byte| *byte ^= u8::from(byte.count_ones().is_multiple_of(2)));
    }
    encrypt_blocks(cipher, &key, &iv, &mut data)?;
    let mut wrapped = vec![0; recipient.key.key_size_bytes()];
    let wrapped = Pkcs1PublicEncryptingKey::new(recipient.key.clone())?.encrypt(&key, &mut wrapped)?;
    let version = der(INTEGER, &[&[0]]);
    let info = der(
        SEQUENCE,
        &[
            &version,
            &recipient.issuer_and_serial(),
            &identified(RSA, NULL),
            &der(OCTETS, &[wrapped]),
        ],
    );
    let algorithm = identified(cipher.oid(), &der(OCTETS, &[&iv]));
    der_in_place(IMPLICIT, &[], &mut data);
    der_in_place(SEQUENCE, &[&der(OID, &[cms::DATA]), &algorithm], &mut data);
    der_in_place(SEQUENCE, &[&version, &der(SET, &[&info])], &mut data);
    der_in_place(CONTEXT, &[], &mut data);
    der_in_place(SEQUENCE, &[&der(OID, &[cms::ENVELOPED])], &mut data);
    Ok(data)
}

pub(crate) struct Decrypted {
    pub(crate) content: Vec<u8>,
    /// Reporting bad padding lets an attacker decrypt a captured message. So callers ignore it
    /// where a signature proves the content.
    pub(crate) is_padded: bool,
}

pub(crate) fn decrypt(
    envelope: Envelope<'_>,
    identities: &[&Identity],
    allows_3des: bool,
) -> Parsed<Decrypted> {
    let cipher =
        Cipher::with_oid(envelope.cipher).ok_or(Malformed("the cipher is not supported; use AES-CBC"))?;
    if cipher == Cipher::TripleDes && !allows_3des {
        return Err(Malformed(
            "the message uses 3DES, and the setting as2.accept lacks \"3des\"",
        ));
    }
    let ours = envelope.recipients.iter().find_map(|recipient| {
        let identity = identities
            .iter()
            .find(|identity| identity.certificate.has_id(recipient.id))?;
        Some((recipient, identity))
    });
    let (recipient, identity) =
        ours.ok_or(Malformed("the message is encrypted for an unknown certificate"))?;
    let mut content = envelope.encrypted.into_owned();
    content_key(recipient, identity, cipher)
        .and_then(|key| decrypt_blocks(cipher, &key, envelope.iv, &mut content))
        .map_err(|_| UNDECRYPTABLE)?;
    let last = content.last().copied().unwrap_or(0);
    let padding = vec![last; usize::from(last)];
    let is_padded = (1..=cipher.block_length()).contains(&padding.len()) && content.ends_with(&padding);
    if is_padded {
        content.truncate(content.len() - padding.len());
    }
    Ok(Decrypted { content, is_padded })
}

/// An invalid key yields an unpredictable one instead of an error, against Bleichenbacher's attack
/// (RFC 3218, 2.3). It is derived, so that repeating a message does not reveal the substitution.
fn content_key(
    recipient: &Recipient<'_>,
    identity: &Identity,
    cipher: Cipher,
) -> Result<Vec<u8>, Unspecified> {
    let (wrapped, private) = (&*recipient.encrypted_key, identity.decrypting.clone());
    let secret = hmac::Key::new(hmac::HMAC_SHA256, private.as_der()?.as_ref());
    let substitute = hmac::sign(&secret, wrapped);
    let mut buffer = vec![0; private.key_size_bytes()];
    let key = match recipient.algorithm.oid {
        RSA => Pkcs1PrivateDecryptingKey::new(private)?.decrypt(wrapped, &mut buffer),
        RSA_OAEP => {
            let scheme = oaep(recipient.algorithm.parameters).ok_or(Unspecified)?;
            OaepPrivateDecryptingKey::new(private)?.decrypt(scheme, wrapped, &mut buffer, None)
        }
        _ => return Err(Unspecified),
    };
    Ok(match key {
        Ok(key) if key.len() == cipher.key_length() => key.to_vec(),
        _ => substitute.as_ref()[..cipher.key_length()].to_vec(),
    })
}

/// Without parameters, OAEP uses SHA-1 (RFC 3560, 3).
fn oaep(mut parameters: Reader<'_>) -> Option<&'static rsa::OaepAlgorithm> {
    let digest = match parameters
        .enter(SEQUENCE)
        .and_then(|mut all| all.enter(CONTEXT)?.algorithm())
    {
        Ok(algorithm) => Digest::with_oid(algorithm.oid)?,
        Err(_) => Digest::Sha1,
    };
    Some(match digest {
        Digest::Sha1 => &rsa::OAEP_SHA1_MGF1SHA1,
        Digest::Sha256 => &rsa::OAEP_SHA256_MGF1SHA256,
        Digest::Sha384 => &rsa::OAEP_SHA384_MGF1SHA384,
        Digest::Sha512 => &rsa::OAEP_SHA512_MGF1SHA512,
    })
}
