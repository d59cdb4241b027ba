//! The algorithms of eDelivery AS4 1.15: RSA with SHA-256, and AES-128-GCM with a key under RSA-OAEP.

use aws_lc_rs::aead::{AES_128_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::error::Unspecified;
use aws_lc_rs::rand;
use aws_lc_rs::rsa::{OAEP_SHA256_MGF1SHA256, OaepPrivateDecryptingKey, OaepPublicEncryptingKey};
use aws_lc_rs::signature::{RSA_PKCS1_2048_8192_SHA256, UnparsedPublicKey};

use super::algorithm::Digest;
use super::certificate::Certificate;
use super::identity::{self, Identity};

type ContentKey = [u8; 16];

pub(crate) fn sign(signer: &Identity, message: &[u8]) -> Result<Vec<u8>, Unspecified> {
    identity::sign(&signer.signing, Digest::Sha256, message)
}

pub(crate) fn has_signed(certificate: &Certificate, message: &[u8], signature: &[u8]) -> bool {
    let key = UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA256, &certificate.fields.public_key);
    key.verify(message, signature).is_ok()
}

/// The encrypted content key; and the nonce, cipher text and tag in one piece (XML Encryption 1.1, 5.2.4).
pub(crate) fn encrypt(content: &[u8], recipient: &Certificate) -> Result<(Vec<u8>, Vec<u8>), Unspecified> {
    let (key, nonce) = (random::<16>()?, random::<NONCE_LEN>()?);
    let mut sealed = [&nonce, content].concat();
    let nonce = Nonce::assume_unique_for_key(nonce);
    let tag = gcm(&key)?.seal_in_place_separate_tag(nonce, Aad::empty(), &mut sealed[NONCE_LEN..])?;
    sealed.extend_from_slice(tag.as_ref());
    let public = OaepPublicEncryptingKey::new(recipient.key.clone())?;
    let mut wrapped = vec![0; public.ciphertext_size()];
    let wrapped = public.encrypt(&OAEP_SHA256_MGF1SHA256, &key, &mut wrapped, None)?;
    Ok((wrapped.to_vec(), sealed))
}

/// Tries each identity, so it does not matter how the message names the certificate. A bad key takes
/// the same path as a bad tag: telling them apart would allow Manger's attack on OAEP.
pub(crate) fn decrypt<'a>(
    wrapped: &[u8],
    sealed: &[u8],
    identities: impl Iterator<Item = &'a Identity>,
) -> Result<Vec<u8>, Unspecified> {
    let (nonce, encrypted) = sealed.split_first_chunk().ok_or(Unspecified)?;
    let key = identities.fold(random()?, |key, identity| {
        unwrap_key(wrapped, identity).unwrap_or(key)
    });
    let (mut content, nonce) = (encrypted.to_vec(), Nonce::assume_unique_for_key(*nonce));
    let length = gcm(&key)?.open_in_place(nonce, Aad::empty(), &mut content)?.len();
    content.truncate(length);
    Ok(content)
}

fn unwrap_key(wrapped: &[u8], identity: &Identity) -> Option<ContentKey> {
    let private = OaepPrivateDecryptingKey::new(identity.decrypting.clone()).ok()?;
    let mut buffer = vec![0; private.min_output_size()];
    let key = private.decrypt(&OAEP_SHA256_MGF1SHA256, wrapped, &mut buffer, None);
    ContentKey::try_from(&*key.ok()?).ok()
}

fn gcm(key: &ContentKey) -> Result<LessSafeKey, Unspecified> {
    UnboundKey::new(&AES_128_GCM, key).map(LessSafeKey::new)
}

fn random<const N: usize>() -> Result<[u8; N], Unspecified> {
    let mut bytes = [0; N];
    rand::fill(&mut bytes).map(|()| bytes)
}
