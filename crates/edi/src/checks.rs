//! What the sender verifies in an interchange before it is sent.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::Deserialize;
use storybus_sender::message::PayloadHash;
use storybus_sender::transport::rest::Span;
use storybus_sender::{Key, Message, Target};

use crate::error::{ConfigError, Error};
use crate::interchange::element::{Element, is_document_number};
use crate::interchange::{
    APPLICATION_ADVICE, Interchange, NAMES, ORDER, Reference, Standard, is_interchange,
};
use crate::rule;
use crate::store::recipients::OtherCompanies;

/// The references that acknowledgments name, and the numbers of documents. They are unique by default.
pub(crate) fn is_identifying(name: &str) -> bool {
    matches!(name, "UNB.0020" | "ISA13" | "GS06" | ORDER) || is_document_number(name)
}

/// The table `[partners.NAME.edi]`: the template of the key, the unique references, and how soon an
/// acknowledgment is due. It needs no certificates, so an application can have its own copy.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Checks {
    key: Option<Template>,
    unique: Option<Vec<Name>>,
    ack: Option<Ack>,
    #[serde(skip)]
    any_file: bool,
    #[serde(skip)]
    pub(crate) sends_reverted_files: bool,
    #[serde(skip)]
    pub(crate) other_companies: OtherCompanies,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
struct Ack {
    within: Span,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(try_from = "String")]
struct Name(String);

impl TryFrom<String> for Name {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        let is_qualified =
            matches!(name.split_once('.'), Some(("RFF" | "REF", code)) if (1..=3).contains(&code.len()));
        if is_qualified || NAMES.contains(&name.as_str()) || Element::named(&name).is_some() {
            return Ok(Self(name));
        }
        Err(format!(
            "{name:?} is not a reference; use {}, RFF or REF with a qualifier, such as RFF.ON, or a \
             segment with the position of an element, such as B302 or DOC02-1",
            NAMES.join(", ")
        ))
    }
}

/// The element that a name stands for, unless every interchange has it as a reference anyway.
fn element(name: &str) -> Option<Element<'_>> {
    Element::named(name).filter(|_| name == "BIG02" || !NAMES.contains(&name))
}

/// Text, then pairs of a reference and the text after it.
#[derive(Debug, Clone, Deserialize)]
#[serde(try_from = "String")]
struct Template(String, Vec<(Name, String)>);

impl TryFrom<String> for Template {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        const FORM: &str =
            "a key template has references in braces and no spaces, such as \"invoice-{BGM.1004}\"";
        let (start, rest) = text
            .split_once('{')
            .filter(|_| Key::new(text.as_str()).is_ok())
            .ok_or(FORM)?;
        let pairs = rest.split('{').map(|part| {
            let (name, after) = part.split_once('}').ok_or(FORM)?;
            Ok((Name::try_from(name.to_owned())?, after.to_owned()))
        });
        Ok(Self(start.to_owned(), pairs.collect::<Result<_, String>>()?))
    }
}

impl Checks {
    /// Sets the template that every key must follow, such as `invoice-{BGM.1004}`.
    pub fn with_key(self, template: &str) -> Result<Self, ConfigError> {
        let key = Template::try_from(template.to_owned()).map_err(|why| ConfigError::new("edi.key", why))?;
        Ok(Self {
            key: Some(key),
            ..self
        })
    }

    /// Lets files of other formats pass, such as XML and CSV. Interchanges keep their checks.
    #[must_use]
    pub fn with_any_file(self) -> Self {
        Self {
            any_file: true,
            ..self
        }
    }

    /// Sends a file of [another format](Self::with_any_file) that returns to earlier content, under a new key.
    /// Otherwise such a file is refused, because a copied invoice looks the same.
    #[must_use]
    pub fn with_reverted_files(self) -> Self {
        Self {
            sends_reverted_files: true,
            ..self
        }
    }

    /// Whether these bytes are sent as they are, because they are no interchange.
    #[must_use]
    pub fn is_other_format(&self, body: &[u8]) -> bool {
        self.any_file && !is_interchange(body)
    }

    /// How to send an interchange whose key is taken, if that key is only its control number.
    #[must_use]
    pub fn key_advice(&self, message: &Message) -> Option<String> {
        let interchange = Interchange::parse(&message.body).ok()?;
        let template = match interchange.standard {
            Standard::Edifact => "{UNB.0004}-{UNB.0020}",
            Standard::X12 => "{ISA06}-{ISA13}",
        };
        (self.key.is_none() && key_part(&interchange.control) == message.key.as_str()).then(|| {
            format!(
                "If you send to {} for several companies, and each counts its own interchanges, set \
                 edi.key = \"{template}\" in the partner's entry",
                message.target
            )
        })
    }

    /// Verifies an interchange and makes it a message. Without a `key` the template gives one, and
    /// without a template the key is the interchange's control number. That of [another
    /// format](Self::with_any_file) derives from the content.
    pub fn message(&self, target: Target, key: Option<Key>, body: Vec<u8>) -> Result<Message, Error> {
        let key = match (self.is_other_format(&body), key) {
            (false, key) => self.verify(&target, key.as_ref().map(Key::as_str), &body)?.1,
            (true, Some(key)) => key,
            (true, None) => Key::new(content_key(&PayloadHash::of(&body)))
                .map_err(|invalid| Error::Enqueue(invalid.into()))?,
        };
        Ok(Message {
            target,
            key,
            group: None,
            body,
            content_type: None,
        })
    }

    pub(crate) fn verify(
        &self,
        target: &Target,
        key: Option<&str>,
        body: &[u8],
    ) -> Result<(Interchange, Key), Error> {
        let refused =
            |rule, fault: String| Error::refused(rule, format!("the interchange for {target} {fault}"));
        let in_key = self
            .key
            .iter()
            .flat_map(|template| &template.1)
            .map(|(name, _)| name);
        let names = self.unique.iter().flatten().chain(in_key);
        let wanted: Vec<_> = names.filter_map(|name| element(&name.0)).collect();
        let mut interchange = Interchange::parse_with(body, &wanted)
            .map_err(|error| refused(rule::MALFORMED, format!("is invalid: {error}")))?;
        // A number that the settings name is unique also in a correction.
        if self.unique.is_some() {
            for reference in &mut interchange.references {
                reference.series.truncate(reference.original_series().len());
            }
        }
        let key = self
            .key(&interchange, key)
            .map_err(|fault| refused(rule::KEY_MISMATCH, fault))?;
        if let Some(Reference { name, value, .. }) = self.repeated_document(&interchange) {
            return Err(refused(
                rule::REFERENCE_REUSED,
                format!("has {name} {value} twice"),
            ));
        }
        Ok((interchange, key))
    }

    /// Other references may repeat within an interchange, such as an order number in each line item.
    fn repeated_document<'a>(&self, interchange: &'a Interchange) -> Option<&'a Reference> {
        let mut seen = BTreeSet::new();
        interchange
            .references
            .iter()
            .filter(|it| matches!(it.name.as_str(), "BGM.1004" | ORDER) || element(&it.name).is_some())
            .filter(|it| self.is_unique(&it.name))
            .find(|it| !seen.insert(*it))
    }

    fn key(&self, interchange: &Interchange, given: Option<&str>) -> Result<Key, String> {
        let key = match &self.key {
            None => given.map_or_else(|| key_part(&interchange.control), str::to_owned),
            Some(Template(start, pairs)) => {
                pairs.iter().try_fold(start.clone(), |key, (Name(name), after)| {
                    match interchange.reference(name) {
                        Some(value) => Ok(key + &key_part(value) + after),
                        None => Err(format!("has no {name}, which the template edi.key needs")),
                    }
                })?
            }
        };
        match given {
            Some(given) if given != key => Err(format!(
                "has the key {given}, but the template edi.key gives {key}"
            )),
            _ => Key::new(key).map_err(|error| format!("gives no valid key: {error}")),
        }
    }

    /// Whether the setting `unique` replaces the default.
    pub(crate) fn names_unique_references(&self) -> bool {
        self.unique.is_some()
    }

    pub(crate) fn is_unique(&self, name: &str) -> bool {
        match &self.unique {
            Some(names) => names.iter().any(|unique| unique.0 == name),
            None => is_identifying(name),
        }
    }

    /// An acknowledgment is not acknowledged itself, but for an 824, which gets a 997.
    pub(crate) fn ack_within(&self, interchange: &Interchange) -> Option<Duration> {
        self.ack
            .as_ref()
            .filter(|_| {
                interchange
                    .acknowledgments
                    .iter()
                    .all(|it| it.kind == APPLICATION_ADVICE)
            })
            .map(|ack| ack.within.0)
    }
}

/// The key of a file that is no interchange.
pub(crate) fn content_key(hash: &PayloadHash) -> String {
    format!("file-{:.32}", hash.to_string())
}

/// A reference may have spaces and other characters that a key may not.
fn key_part(value: &str) -> String {
    let encode = |byte: u8| match byte.is_ascii_graphic() && byte != b'%' {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    value.bytes().map(encode).collect()
}
