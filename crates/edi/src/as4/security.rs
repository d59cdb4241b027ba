//! WS-Security: builds the envelope with its signature and encryption, and verifies a signature.

use aws_lc_rs::error::Unspecified;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use storybus_protocol::time::Millis;

use crate::crypto::algorithm::Digest;
use crate::crypto::certificate::Certificate;
use crate::crypto::identity::Identity;
use crate::crypto::keys::Keys;
use crate::crypto::signature::{EXPIRED_SIGNER, UNKNOWN_SIGNER, Unverified};
use crate::crypto::xml_security;
use crate::format::soap::signature::{Reference, Signature, Target};
use crate::format::soap::uri;
use crate::format::xml::canonical;
use crate::format::xml::writer::Xml;

pub(super) const GZIP: &str = "application/gzip";
pub(super) const ENVELOPE_TYPE: &str = "application/soap+xml; charset=UTF-8";

/// An attachment that is compressed and encrypted.
pub(super) struct Attachment<'a> {
    pub(super) url: &'a str,
    pub(super) compressed: &'a [u8],
    pub(super) wrapped_key: &'a [u8],
    pub(super) recipient: &'a Certificate,
}

/// The envelope around a user message or a signal, and the references of its signature.
pub(super) fn signed(
    message: Xml,
    attachment: Option<&Attachment<'_>>,
    signer: &Identity,
) -> Result<(String, Vec<Reference>), Unspecified> {
    let (messaging, body) = (messaging(message), identified("env:Body", "body"));
    let reference = |uri: &str, content: &[u8]| Reference {
        uri: uri.to_owned(),
        inclusive: Vec::new(),
        digest: sha256(content),
    };
    let mut references = vec![
        reference("#messaging", &canonical(&messaging)?),
        reference("#body", &canonical(&body)?),
    ];
    references.extend(attachment.map(|it| reference(it.url, it.compressed)));
    let info = Xml::new("ds:SignedInfo")
        .with("xmlns:ds", uri::DS)
        .child(method("ds:CanonicalizationMethod", uri::EXCLUSIVE))
        .child(method("ds:SignatureMethod", uri::RSA_SHA256))
        .children(references.iter().map(reference_element));
    let value = xml_security::sign(signer, &canonical(&info)?)?;
    let signature = Xml::new("ds:Signature")
        .child(info)
        .child(binary("ds:SignatureValue", &value))
        .child(key_info(token_reference("#signer", uri::X509)));
    // Receivers work from the top down, so the encryption comes before the signature.
    let security = Xml::new("wsse:Security")
        .with("xmlns:wsse", uri::WSSE)
        .with("xmlns:wsu", uri::WSU)
        .with("xmlns:ds", uri::DS)
        .with("env:mustUnderstand", "true")
        .children(attachment.into_iter().flat_map(encryption))
        .child(token("signer", &signer.certificate))
        .child(signature);
    Ok((envelope([security, messaging], body), references))
}

pub(super) fn unsigned(signal: Xml) -> String {
    envelope([messaging(signal)], Xml::new("env:Body"))
}

/// Verifies the signature and the digests of its elements. Those of attachments need their content.
///
/// Every pinned certificate is tried. The message's own token is not signed, so it is ignored.
pub(super) fn verify<'k>(
    signature: &Signature,
    keys: &'k Keys,
    now: Millis,
) -> Result<&'k Certificate, Unverified> {
    let has_signed =
        |it: &&Certificate| xml_security::has_signed(it, &signature.signed_info, &signature.value);
    let signer = keys
        .preferred(now)
        .into_iter()
        .find(has_signed)
        .ok_or(UNKNOWN_SIGNER)?;
    if keys.reject_expired && !signer.is_valid(now) {
        return Err(EXPIRED_SIGNER);
    }
    for (reference, target) in &signature.references {
        if matches!(target, Target::Element(content) if sha256(content) != reference.digest) {
            return Err(Unverified::Altered);
        }
    }
    Ok(signer)
}

/// Digests as one text that does not depend on their order. It is stored in place of a MIC.
pub(super) fn joined<'a>(digests: impl IntoIterator<Item = &'a Vec<u8>>) -> String {
    let mut texts: Vec<String> = digests.into_iter().map(|it| STANDARD.encode(it)).collect();
    texts.sort_unstable();
    texts.join(",")
}

pub(super) fn sha256(content: &[u8]) -> Vec<u8> {
    Digest::Sha256.of(content).as_ref().to_vec()
}

pub(super) fn reference_element(reference: &Reference) -> Xml {
    let algorithm = match reference.uri.starts_with("cid:") {
        true => uri::CONTENT_SIGNATURE,
        false => uri::EXCLUSIVE,
    };
    let prefixes = (!reference.inclusive.is_empty()).then(|| {
        Xml::new("ec:InclusiveNamespaces")
            .with("xmlns:ec", uri::EXCLUSIVE)
            .with("PrefixList", &reference.inclusive.join(" "))
    });
    Xml::new("ds:Reference")
        .with("URI", &reference.uri)
        .child(Xml::new("ds:Transforms").child(method("ds:Transform", algorithm).children(prefixes)))
        .child(method("ds:DigestMethod", uri::SHA256))
        .child(binary("ds:DigestValue", &reference.digest))
}

fn envelope<const N: usize>(blocks: [Xml; N], body: Xml) -> String {
    let envelope = Xml::new("env:Envelope")
        .with("xmlns:env", uri::SOAP)
        .child(Xml::new("env:Header").children(blocks))
        .child(body);
    format!("<?xml version=\"1.0\" encoding=\"UTF-8\"?>{}", envelope.render())
}

fn messaging(message: Xml) -> Xml {
    identified("eb:Messaging", "messaging")
        .with("xmlns:eb", uri::EB)
        .with("env:mustUnderstand", "true")
        .child(message)
}

/// A signed element declares its own namespaces, so it has the same canonical form alone as in place.
fn identified(name: &'static str, id: &str) -> Xml {
    Xml::new(name)
        .with("xmlns:env", uri::SOAP)
        .with("xmlns:wsu", uri::WSU)
        .with("wsu:Id", id)
}

fn canonical(element: &Xml) -> Result<Vec<u8>, Unspecified> {
    canonical::document(element.render().as_bytes(), usize::MAX).map_err(|_| Unspecified)
}

fn encryption(attachment: &Attachment<'_>) -> [Xml; 3] {
    let oaep = method("xenc:EncryptionMethod", uri::RSA_OAEP)
        .child(method("ds:DigestMethod", uri::SHA256))
        .child(method("xenc11:MGF", uri::MGF1_SHA256).with("xmlns:xenc11", uri::XENC11));
    let key = Xml::new("xenc:EncryptedKey")
        .with("xmlns:xenc", uri::XENC)
        .with("Id", "key")
        .child(oaep)
        .child(key_info(token_reference("#recipient", uri::X509)))
        .child(Xml::new("xenc:CipherData").child(binary("xenc:CipherValue", attachment.wrapped_key)))
        .child(Xml::new("xenc:ReferenceList").child(Xml::new("xenc:DataReference").with("URI", "#data")));
    let to_key = token_reference("#key", "")
        .with("xmlns:wsse11", uri::WSSE11)
        .with("wsse11:TokenType", uri::ENCRYPTED_KEY);
    let cipher = Xml::new("xenc:CipherReference")
        .with("URI", attachment.url)
        .child(Xml::new("xenc:Transforms").child(method("ds:Transform", uri::CIPHERTEXT)));
    let data = Xml::new("xenc:EncryptedData")
        .with("xmlns:xenc", uri::XENC)
        .with("Id", "data")
        .with("MimeType", GZIP)
        .with("Type", uri::CONTENT_ONLY)
        .child(method("xenc:EncryptionMethod", uri::AES128_GCM))
        .child(key_info(to_key))
        .child(Xml::new("xenc:CipherData").child(cipher));
    [token("recipient", attachment.recipient), key, data]
}

fn token(id: &str, certificate: &Certificate) -> Xml {
    binary("wsse:BinarySecurityToken", &certificate.der)
        .with("EncodingType", uri::BASE64)
        .with("ValueType", uri::X509)
        .with("wsu:Id", id)
}

fn token_reference(url: &str, value_type: &str) -> Xml {
    let reference = Xml::new("wsse:Reference")
        .with("URI", url)
        .with_any("ValueType", value_type);
    Xml::new("wsse:SecurityTokenReference").child(reference)
}

fn key_info(reference: Xml) -> Xml {
    Xml::new("ds:KeyInfo").child(reference)
}

fn method(name: &'static str, algorithm: &str) -> Xml {
    Xml::new(name).with("Algorithm", algorithm)
}

fn binary(name: &'static str, bytes: &[u8]) -> Xml {
    Xml::new(name).text(&STANDARD.encode(bytes))
}
