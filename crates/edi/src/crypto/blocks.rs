//! AES and 3DES in CBC mode, without padding.

use aws_lc_rs::cipher::{
    self, DecryptingKey, DecryptionContext, EncryptingKey, EncryptionContext, UnboundCipherKey,
};
use aws_lc_rs::error::Unspecified;

use super::algorithm::Cipher;
use super::legacy;

pub(super) fn encrypt_blocks(
    cipher: Cipher,
    key: &[u8],
    iv: &[u8],
    data: &mut [u8],
) -> Result<(), Unspecified> {
    match aes(cipher, key)? {
        Some(aes) => EncryptingKey::cbc(aes)?
            .less_safe_encrypt(data, EncryptionContext::Iv128(iv.try_into()?))
            .map(drop),
        None => legacy::encrypt_3des(key, iv, data),
    }
}

pub(super) fn decrypt_blocks(
    cipher: Cipher,
    key: &[u8],
    iv: &[u8],
    data: &mut [u8],
) -> Result<(), Unspecified> {
    if !data.len().is_multiple_of(cipher.block_length()) {
        return Err(Unspecified);
    }
    match aes(cipher, key)? {
        Some(aes) => DecryptingKey::cbc(aes)?
            .decrypt(data, DecryptionContext::Iv128(iv.try_into()?))
            .map(drop),
        None => legacy::decrypt_3des(key, iv, data),
    }
}

fn aes(cipher: Cipher, key: &[u8]) -> Result<Option<UnboundCipherKey>, Unspecified> {
    let algorithm = match cipher {
        Cipher::TripleDes => return Ok(None),
        Cipher::Aes128 => &cipher::AES_128,
        Cipher::Aes192 => &cipher::AES_192,
        Cipher::Aes256 => &cipher::AES_256,
    };
    UnboundCipherKey::new(algorithm, key).map(Some)
}
