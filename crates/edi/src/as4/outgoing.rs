//! Builds the complete request of a message: compress, sign, encrypt.

use storybus_protocol::time::Millis;
use storybus_sender::message::PayloadHash;
use storybus_sender::transport::Outgoing;

use super::profile::{Party, Profile, Purpose};
use super::security::{self, Attachment, ENVELOPE_TYPE, GZIP};
use super::signal::message_info;
use crate::crypto::xml_security;
use crate::decision::Expected;
use crate::error::Error;
use crate::format::gzip;
use crate::format::mime::Entity;
use crate::format::soap::ebms::{PAYLOAD_NAME, Typed};
use crate::format::soap::package::{RELATED, SOAP_XML};
use crate::format::xml::writer::Xml;
use crate::interchange::Standard;
use crate::part::Part;
use crate::protocol::Protocol;
use crate::store::requests::{NewRequest, Signed};
use crate::{names, rule};

pub(crate) fn build(
    profile: &Profile,
    purpose: &Purpose,
    message: Outgoing<'_>,
    file_name: Option<&str>,
    revision: i64,
    now: Millis,
) -> Result<NewRequest, Error> {
    if let Some(fault) = profile.keys.refusal(now) {
        return Err(Error::refused(rule::AS4_CERTIFICATE, fault));
    }
    let failed = |_| Error::refused(rule::AS4_CERTIFICATE, "signing or encryption failed");
    let wire_id = names::message_id(message.key, revision, &profile.domain)?;
    // A wire id may have characters that a URL must escape, and receivers differ in that.
    let unique = PayloadHash::of(wire_id.as_bytes()).to_string();
    let [root_id, payload_id] = ["envelope", "payload"].map(|part| format!("{part}-{unique:.32}@storybus"));
    let url = format!("cid:{payload_id}");

    let (compressed, recipient) = (gzip::compress(message.body), profile.keys.recipient(now));
    let (wrapped_key, encrypted) = xml_security::encrypt(&compressed, recipient).map_err(failed)?;
    let attachment = Attachment {
        url: &url,
        compressed: &compressed,
        wrapped_key: &wrapped_key,
        recipient,
    };
    let header = user_message(profile, purpose, &wire_id, now).child(payload_info(message, file_name, &url));
    let (envelope, references) =
        security::signed(header, Some(&attachment), &profile.keys.identity).map_err(failed)?;

    let part = |content_type, id, body: Vec<u8>| {
        let part = Part::new(content_type, "binary", body);
        part.with("Content-ID", format!("<{id}>")).into_bytes()
    };
    let package = Part::multipart(
        &format!("{RELATED}; type=\"{SOAP_XML}\"; start=\"<{root_id}>\""),
        part(ENVELOPE_TYPE, &root_id, envelope.into()),
        &part("application/octet-stream", &payload_id, encrypted),
    );
    Ok(NewRequest {
        protocol: Protocol::As4,
        content: package.with("MIME-Version", "1.0").into_bytes(),
        signed: Some(Signed::Whole(compressed)),
        expected: Expected {
            wire_id,
            mics: vec![security::joined(references.iter().map(|it| &it.digest))],
            is_signed: true,
            is_async: false,
        },
    })
}

fn user_message(profile: &Profile, purpose: &Purpose, wire_id: &str, now: Millis) -> Xml {
    let party = |name, party: &Party| {
        Xml::new(name)
            .child(typed("eb:PartyId", &party.id))
            .child(Xml::new("eb:Role").text(&party.role))
    };
    let parties = [party("eb:From", &profile.from), party("eb:To", &profile.to)];
    let collaboration = Xml::new("eb:CollaborationInfo")
        .children(profile.agreement.iter().map(|it| typed("eb:AgreementRef", it)))
        .child(typed("eb:Service", &purpose.service))
        .child(Xml::new("eb:Action").text(&purpose.action))
        .child(Xml::new("eb:ConversationId").text(profile.conversation_id.as_deref().unwrap_or(wire_id)));
    let properties = (!profile.properties.is_empty()).then(|| {
        let all = profile.properties.iter();
        Xml::new("eb:MessageProperties")
            .children(all.map(|(name, it)| typed("eb:Property", it).with("name", name)))
    });
    Xml::new("eb:UserMessage")
        .child(message_info(wire_id, None, now))
        .child(Xml::new("eb:PartyInfo").children(parties))
        .child(collaboration)
        .children(properties)
}

fn payload_info(message: Outgoing<'_>, file_name: Option<&str>, url: &str) -> Xml {
    let content_type = message
        .content_type
        .unwrap_or_else(|| Standard::media_type_of(message.body));
    let entity = Entity {
        headers: vec![("content-type".to_owned(), content_type.to_owned())],
        body: &[],
    };
    let property = |name, value: &str| Xml::new("eb:Property").with("name", name).text(value);
    let charset = entity.parameter("content-type", "charset").ok().flatten();
    let properties = Xml::new("eb:PartProperties")
        .child(property("MimeType", &entity.media_type()))
        .children(charset.map(|charset| property("CharacterSet", &charset)))
        .children(file_name.map(|name| property(PAYLOAD_NAME, name)))
        .child(property("CompressionType", GZIP));
    Xml::new("eb:PayloadInfo").child(Xml::new("eb:PartInfo").with("href", url).child(properties))
}

fn typed(name: &'static str, typed: &Typed) -> Xml {
    Xml::new(name).with_any("type", &typed.kind).text(&typed.value)
}
