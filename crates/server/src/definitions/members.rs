//! Settings as the operations of the core take them.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use storybus_core::ops::admin::{
    ConsumerMembers, OperatorMembers, ProducerMembers, RateMembers, TenantMembers,
};

use super::registry::Settings;

/// The members of a struct.
pub(crate) fn settings_of(value: &impl Serialize) -> Settings {
    match serde_json::to_value(value) {
        Ok(Value::Object(settings)) => settings,
        _ => Settings::new(),
    }
}

/// The types were checked when the file was read.
fn get<T: DeserializeOwned>(settings: &Settings, name: &str) -> Option<T> {
    T::deserialize(settings.get(name)?).ok()
}

pub(crate) fn workspace(settings: &Settings) -> TenantMembers {
    TenantMembers {
        name: get(settings, "name"),
        strict_message_types: get(settings, "strict_message_types"),
    }
}

pub(crate) fn producer(settings: &Settings) -> ProducerMembers {
    let rate = |rate: &Value| {
        Some(RateMembers {
            per_second: rate["per_second"].as_i64()?,
            burst: rate["burst"].as_i64()?,
        })
    };
    ProducerMembers {
        name: get(settings, "name"),
        system_ids: get(settings, "system_ids"),
        message_types: get(settings, "message_types"),
        role_arn: get(settings, "role_arn"),
        rate: settings.get("rate").map(rate),
        disabled: get(settings, "disabled"),
    }
}

pub(crate) fn consumer(settings: &Settings) -> ConsumerMembers {
    ConsumerMembers {
        name: get(settings, "name"),
        message_types: get(settings, "message_types"),
        topic_prefixes: get(settings, "topic_prefixes"),
        sources: get(settings, "sources"),
        max_receives: get(settings, "max_receives"),
        visibility_seconds: get(settings, "visibility_seconds"),
        reader_role_arn: get(settings, "reader_role_arn"),
        push_url: get(settings, "push_url"),
        disabled: get(settings, "disabled"),
        paused: get(settings, "paused"),
    }
}

pub(crate) fn operator(settings: &Settings) -> OperatorMembers {
    OperatorMembers {
        role: get(settings, "role"),
        tenants: get(settings, "tenants"),
        name: get(settings, "name"),
        role_arn: get(settings, "role_arn"),
        disabled: get(settings, "disabled"),
    }
}
