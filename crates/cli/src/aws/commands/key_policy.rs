//! What the policy of a KMS key allows a service.

use serde_json::Value;

/// From the worst to the best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum KeyAccess {
    Denied,
    /// It depends on a condition, which only AWS can evaluate.
    Conditional,
    Allowed,
}

pub(super) fn key_access(policy: &Value, service: &str, action: &str) -> KeyAccess {
    let covers_action = |pattern: &Value| match pattern.as_str().and_then(|text| text.strip_suffix('*')) {
        Some(start) => action.starts_with(start),
        None => pattern == action,
    };
    let (mut granted, mut limit) = (KeyAccess::Denied, KeyAccess::Allowed);
    for statement in one_or_many(&policy["Statement"]) {
        let principal = &statement["Principal"];
        let names_service = *principal == "*"
            || principal["AWS"] == "*"
            || one_or_many(&principal["Service"])
                .iter()
                .any(|name| name == service);
        if !names_service || !one_or_many(&statement["Action"]).iter().any(covers_action) {
            continue;
        }
        match (statement["Effect"].as_str(), statement.get("Condition")) {
            (Some("Allow"), None) => granted = KeyAccess::Allowed,
            (Some("Allow"), Some(_)) => granted = granted.max(KeyAccess::Conditional),
            (_, None) => limit = KeyAccess::Denied,
            (_, Some(_)) => limit = limit.min(KeyAccess::Conditional),
        }
    }
    granted.min(limit)
}

fn one_or_many(value: &Value) -> &[Value] {
    value
        .as_array()
        .map_or(std::slice::from_ref(value), Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn conditions_and_denials_count() {
        let allow = json!({"Effect": "Allow", "Principal": {"Service": "sns"}, "Action": "kms:*"});
        let deny = json!({"Effect": "Deny", "Principal": "*", "Action": ["kms:Decrypt"]});
        let conditional = |statement: &Value| {
            let mut statement = statement.clone();
            statement["Condition"] = json!({"ArnEquals": {"aws:SourceArn": "another topic"}});
            statement
        };
        for (statements, expected) in [
            (json!([]), KeyAccess::Denied),
            (json!([allow, conditional(&allow)]), KeyAccess::Allowed),
            (conditional(&allow), KeyAccess::Conditional),
            (json!([allow, conditional(&deny)]), KeyAccess::Conditional),
            (json!([deny, allow]), KeyAccess::Denied),
        ] {
            assert_eq!(
                key_access(&json!({"Statement": statements}), "sns", "kms:Decrypt"),
                expected,
                "{statements}"
            );
        }
    }
}
