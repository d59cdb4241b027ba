//! What two AS4 parties have agreed on. The specification calls it a processing mode.

use std::fmt;
use std::path::Path;

use storybus_sender::message::PayloadHash;

use crate::config::{As4Config, TypedConfig};
use crate::crypto::keys::Keys;
use crate::error::ConfigError;
use crate::format::soap::ebms::Typed;
use crate::format::soap::uri;
use crate::names::{self, file_name};

/// The ebCore type of party ids that no registry has issued.
const UNREGISTERED: &str = "urn:oasis:names:tc:ebcore:partyid-type:unregistered";
const MAX_TEXT: usize = 1024;
const MAX_PROPERTIES: usize = 32;

pub(crate) struct Profile {
    /// We, also when we receive.
    pub(crate) from: Party,
    /// The partner.
    pub(crate) to: Party,
    pub(crate) purpose: Purpose,
    pub(super) agreement: Option<Typed>,
    /// `None`: each message is a conversation of its own.
    pub(super) conversation_id: Option<String>,
    pub(super) properties: Vec<(String, Typed)>,
    pub(crate) domain: String,
    pub(crate) keys: Keys,
}

pub(crate) struct Party {
    pub(crate) id: Typed,
    /// In the messages that we send.
    pub(super) role: String,
}

pub(crate) struct Purpose {
    pub(super) service: Typed,
    pub(super) action: String,
}

impl Purpose {
    fn new(service: &TypedConfig, action: &str) -> Result<Self, ConfigError> {
        let purpose = Self {
            service: identifier("service", typed("service", service)?)?,
            action: text("action", action)?,
        };
        if purpose.is(uri::TEST_SERVICE, uri::TEST_ACTION) {
            return Err(invalid(
                "action",
                "partners discard what is sent to the test service; use `storybus partners check --send-test` for it",
            ));
        }
        Ok(purpose)
    }

    /// A receiver answers it with a receipt and delivers nothing.
    pub(crate) fn test() -> Self {
        Self {
            service: Typed {
                value: uri::TEST_SERVICE.to_owned(),
                kind: String::new(),
            },
            action: uri::TEST_ACTION.to_owned(),
        }
    }

    pub(crate) fn is(&self, service: &str, action: &str) -> bool {
        self.service.value == service && self.action == action
    }
}

impl Profile {
    pub(crate) fn new(config: &As4Config, directory: &Path) -> Result<Self, ConfigError> {
        let from = party(
            "from",
            &config.from,
            &config.from_type,
            config.from_role.as_deref().unwrap_or(uri::INITIATOR),
        )?;
        let to = party(
            "to",
            &config.to,
            &config.to_type,
            config.to_role.as_deref().unwrap_or(uri::RESPONDER),
        )?;
        let purpose = Purpose::new(&config.service, &config.action)?;
        if config.properties.len() > MAX_PROPERTIES {
            return Err(invalid("properties", "give at most 32"));
        }
        let properties = config
            .properties
            .iter()
            .map(|(name, value)| Ok((text("properties", name)?, typed("properties", value)?)));
        let conversation_id = config.conversation_id.as_deref();
        Ok(Self {
            agreement: config
                .agreement
                .as_ref()
                .map(|it| typed("agreement", it))
                .transpose()?,
            conversation_id: conversation_id
                .map(|it| text_or_empty("conversation_id", it))
                .transpose()?,
            properties: properties.collect::<Result<_, _>>()?,
            domain: match &config.domain {
                Some(domain) => names::domain("as4.domain", domain)?,
                None => default_domain(&from.id, &to.id, &purpose),
            },
            keys: Keys::read("as4", &config.key_files(), directory)?,
            from,
            to,
            purpose,
        })
    }

    pub(crate) fn request_settings(&self) -> serde_json::Value {
        let typed = |it: &Typed| [it.value.clone(), it.kind.clone()];
        let parties = [&self.from, &self.to].map(|party| (typed(&party.id), &party.role));
        let properties = self.properties.iter().map(|(name, value)| (name, typed(value)));
        serde_json::json!([
            parties,
            typed(&self.purpose.service),
            self.purpose.action,
            self.agreement.as_ref().map(typed),
            self.conversation_id,
            properties.collect::<Vec<_>>(),
        ])
    }
}

impl fmt::Display for Profile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (from, to) = (&self.from.id.value, &self.to.id.value);
        let (service, action) = (&self.purpose.service.value, &self.purpose.action);
        write!(f, "AS4 from {from} to {to}, service {service}, action {action}")
    }
}

pub(crate) fn check_address([from, to]: [&str; 2], service: &str, action: &str) -> Result<(), ConfigError> {
    text("from", from)?;
    text("to", to)?;
    Purpose::new(&TypedConfig::Plain(service.to_owned()), action).map(drop)
}

/// Party ids are often long URNs with equal beginnings, so a hash of all values tells them apart.
fn default_domain(from: &Typed, to: &Typed, purpose: &Purpose) -> String {
    let all = [
        &from.kind,
        &from.value,
        &to.kind,
        &to.value,
        &purpose.service.value,
        &purpose.action,
    ];
    let hash = PayloadHash::of(all.map(String::as_str).join("\n").as_bytes()).to_string();
    format!(
        "{:.24}.{:.24}.{hash:.12}.storybus",
        file_name(&to.value),
        file_name(&from.value)
    )
}

fn party(setting: &str, id: &str, kind: &Option<String>, role: &str) -> Result<Party, ConfigError> {
    let id = Typed {
        value: text(setting, id)?,
        kind: text_or_empty(
            &format!("{setting}_type"),
            kind.as_deref().unwrap_or(UNREGISTERED),
        )?,
    };
    Ok(Party {
        id: identifier(setting, id)?,
        role: text(&format!("{setting}_role"), role)?,
    })
}

fn typed(setting: &str, config: &TypedConfig) -> Result<Typed, ConfigError> {
    let (value, kind) = match config {
        TypedConfig::Plain(value) => (value, ""),
        TypedConfig::Typed { value, r#type } => (value, r#type.as_str()),
    };
    Ok(Typed {
        value: text(setting, value)?,
        kind: text_or_empty(setting, kind)?,
    })
}

/// ebMS requires a party id or a service without a type to be a URI.
fn identifier(setting: &str, id: Typed) -> Result<Typed, ConfigError> {
    if id.kind.is_empty() && !id.value.contains(':') {
        return Err(invalid(
            setting,
            "without a type it must be a URI, such as urn:example:billing",
        ));
    }
    Ok(id)
}

/// A text that XML carries unchanged, and that a receiver does not trim.
fn text(setting: &str, text: &str) -> Result<String, ConfigError> {
    let is_odd = |char: char| char.is_control() || matches!(char, '\u{fffe}' | '\u{ffff}');
    if (1..=MAX_TEXT).contains(&text.len()) && text.trim() == text && !text.contains(is_odd) {
        return Ok(text.to_owned());
    }
    Err(invalid(
        setting,
        "give 1 to 1,024 bytes, without control characters or spaces at the ends",
    ))
}

fn text_or_empty(setting: &str, given: &str) -> Result<String, ConfigError> {
    if given.is_empty() {
        Ok(String::new())
    } else {
        text(setting, given)
    }
}

fn invalid(setting: &str, why: &str) -> ConfigError {
    ConfigError::new(format!("as4.{setting}"), why)
}
