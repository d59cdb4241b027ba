//! SHA-1 signatures and 3DES, for partners whose configuration names them. RC2 for old key files.

use aws_lc_rs::encoding::AsDer as _;
use aws_lc_rs::error::Unspecified;
use aws_lc_rs::rsa::KeyPair;
use cbc::cipher::array::Array;
use cbc::cipher::{BlockModeDecrypt as _, BlockModeEncrypt as _, InnerIvInit as _, KeyIvInit as _};
use crypto_bigint::modular::{FixedMontyForm, FixedMontyParams};
use crypto_bigint::{Odd, U2048, U4096, Uint};
use des::TdesEde3;
use rc2::Rc2;

use super::algorithm::Digest;
use crate::format::Parsed;
use crate::format::ber::{INTEGER, OCTETS, Reader, SEQUENCE, der};

/// RSASSA-PKCS1-v1_5 (RFC 8017, 8.2.1) with keys of up to 4096 bits.
pub(super) fn sign_sha1(key: &KeyPair, message: &[u8]) -> Result<Vec<u8>, Unspecified> {
    let digest = der(OCTETS, &[Digest::Sha1.of(message).as_ref()]);
    let info = der(SEQUENCE, &[&Digest::Sha1.identifier(), &digest]);
    let padding = vec![0xff; key.public_modulus_len() - info.len() - 3];
    let block = [&[0, 1], &padding[..], &[0], &info].concat();
    let pkcs8 = key.as_der()?;
    let (modulus, exponent) = private_numbers(pkcs8.as_ref()).map_err(|_| Unspecified)?;
    match block.len() {
        ..=256 => power::<{ U2048::LIMBS }>(&block, exponent, modulus).ok_or(Unspecified),
        257..=512 => power::<{ U4096::LIMBS }>(&block, exponent, modulus).ok_or(Unspecified),
        _ => Err(Unspecified),
    }
}

fn private_numbers(pkcs8: &[u8]) -> Parsed<(&[u8], &[u8])> {
    let mut info = Reader(pkcs8).enter(SEQUENCE)?;
    let _version_and_algorithm = (info.take(INTEGER)?, info.algorithm()?);
    let mut key = info.enter(OCTETS)?.enter(SEQUENCE)?;
    let [_version, modulus, _public_exponent, exponent] = [(); 4].map(|()| key.take(INTEGER));
    Ok((modulus?.content, exponent?.content))
}

/// Modular exponentiation in constant time. The result is as long as the base.
fn power<const LIMBS: usize>(base: &[u8], exponent: &[u8], modulus: &[u8]) -> Option<Vec<u8>> {
    let width = Uint::<LIMBS>::BYTES;
    let number = |bytes: &[u8]| {
        let padded = [&vec![0; width], bytes].concat();
        Uint::<LIMBS>::from_be_slice(&padded[bytes.len()..])
    };
    let modulus = FixedMontyParams::new(Odd::new(number(modulus)).into_option()?);
    let power = FixedMontyForm::new(&number(base), &modulus).pow(&number(exponent));
    Some(power.retrieve().to_be_bytes()[width - base.len()..].to_vec())
}

/// Encrypts whole blocks in CBC mode.
pub(super) fn encrypt_3des(key: &[u8], iv: &[u8], data: &mut [u8]) -> Result<(), Unspecified> {
    let mut cipher = cbc::Encryptor::<TdesEde3>::new_from_slices(key, iv).map_err(|_| Unspecified)?;
    cipher.encrypt_blocks(Array::slice_as_chunks_mut(data).0);
    Ok(())
}

/// Decrypts whole blocks in CBC mode.
pub(super) fn decrypt_3des(key: &[u8], iv: &[u8], data: &mut [u8]) -> Result<(), Unspecified> {
    let mut cipher = cbc::Decryptor::<TdesEde3>::new_from_slices(key, iv).map_err(|_| Unspecified)?;
    cipher.decrypt_blocks(Array::slice_as_chunks_mut(data).0);
    Ok(())
}

/// The same with RC2, whose effective length is that of the key.
pub(super) fn decrypt_rc2(key: &[u8], iv: &[u8], data: &mut [u8]) -> Result<(), Unspecified> {
    let rc2 = Rc2::new_with_eff_key_len(key, key.len() * 8);
    let mut cipher = cbc::Decryptor::inner_iv_slice_init(rc2, iv).map_err(|_| Unspecified)?;
    cipher.decrypt_blocks(Array::slice_as_chunks_mut(data).0);
    Ok(())
}
