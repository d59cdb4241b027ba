//! Which parameters the template has, and what it allows. SAM drops a misspelt name without a word.

use std::collections::HashMap;

use storybus_core::domain::networks::Networks;

const TEMPLATE: &str = include_str!("../../../../../template.yaml");
/// Only the bundle's `module.yaml` has these.
const OF_MODULE: [&str; 2] = ["Prefix", "CodeBucket"];

/// The properties of a parameter, such as `MinValue`.
type Properties = HashMap<&'static str, &'static str>;

/// Reads the section `Parameters`, which has one property on each line.
fn declared() -> Vec<(&'static str, Properties)> {
    let section = TEMPLATE.lines().skip_while(|line| *line != "Parameters:").skip(1);
    let mut all: Vec<(_, Properties)> = Vec::new();
    for line in section.take_while(|line| line.is_empty() || line.starts_with(' ')) {
        let text = line.trim_start();
        match (line.len() - text.len(), text.split_once(':'), all.last_mut()) {
            (2, Some((name, _)), _) => all.push((name, Properties::new())),
            (4, Some((key, value)), Some((_, properties))) => drop(properties.insert(key, value.trim())),
            _ => {}
        }
    }
    all
}

/// Why the template refuses this value, or has no such parameter.
pub(super) fn fault(name: &str, value: &str) -> Option<String> {
    let all = declared();
    let Some((_, properties)) = all.iter().find(|(known, _)| *known == name) else {
        let names: Vec<_> = all.iter().map(|(name, _)| *name).collect();
        return (!OF_MODULE.contains(&name)).then(|| {
            format!(
                "this release has no parameter {name}, and SAM would ignore it. It has {}.",
                names.join(", ")
            )
        });
    };
    if let Some(list) = properties.get("AllowedValues") {
        let list = list.replace(['[', ']', '"'], "");
        let is_allowed = list.split(", ").any(|allowed| allowed == value);
        return (!is_allowed).then(|| format!("{name} must be one of {list}"));
    }
    if properties.get("Type") != Some(&"Number") {
        return unusable_text(name, value);
    }
    let limit = |key| properties.get(key).and_then(|text| text.parse::<u64>().ok());
    let (least, most) = (limit("MinValue").unwrap_or(0), limit("MaxValue"));
    // API Gateway takes a fraction as a rate. Nothing else does.
    let whole = match value.split_once('.') {
        Some((whole, fraction)) if name == "ThrottleRate" && fraction.parse::<u64>().is_ok() => whole,
        _ => value,
    };
    match (whole.parse(), most) {
        (Ok(number), _) if (least..=most.unwrap_or(u64::MAX)).contains(&number) => None,
        (_, Some(most)) => Some(format!("{name} must be a whole number from {least} to {most}")),
        (_, None) => Some(format!("{name} must be a whole number")),
    }
}

/// Why the functions could not start with this value.
fn unusable_text(name: &str, value: &str) -> Option<String> {
    match name {
        _ if value.is_empty() => None,
        "PushAllow" => value
            .parse::<Networks>()
            .err()
            .map(|why| format!("{name}: {why}")),
        // CloudFormation replaces a dynamic reference before a function sees it.
        "AlarmTopicArn" if !value.starts_with("arn:") && !value.starts_with("{{resolve:") => {
            Some(format!("{name} must be the ARN of a topic, not its name"))
        }
        "EndpointUrl" if !value.contains("://") || value.ends_with('/') => {
            Some(format!("{name} must be a URL without a slash at its end"))
        }
        _ => None,
    }
}

/// Why these values cannot be deployed. `value` gives what a parameter will have, unless that is empty.
pub(super) fn conflicts<'a>(value: impl Fn(&str) -> Option<&'a str>) -> impl Iterator<Item = &'static str> {
    let rules = [
        (
            value("DomainName").is_some() && value("CertificateArn").is_none(),
            "DomainName needs CertificateArn",
        ),
        (
            value("ExistingTables") == Some("true") && value("DataOnDeletion") == Some("Delete"),
            "ExistingTables=true needs DataOnDeletion=Retain. Delete such tables yourself, after the stack.",
        ),
        (
            matches!(value("PushConcurrency"), Some("1" | "2" | "3" | "4")),
            "PushConcurrency must be 0, or at least 5: Lambda refuses a push consumer that may use more than is reserved",
        ),
        (
            value("AlarmEmail").is_none() && value("AlarmTopicArn").is_none(),
            "alarms need a recipient: set AlarmEmail or AlarmTopicArn, or AlarmEmail=none to notify no one",
        ),
        (
            value("AlarmEmail").is_some_and(|address| address != "none" && !address.contains('@')),
            "AlarmEmail must be an email address, or none",
        ),
        (
            value("ReaderAccounts").is_some_and(|list| !list.split(',').all(is_account)),
            "ReaderAccounts must be AWS account ids of twelve digits, separated by commas",
        ),
    ];
    (rules.into_iter()).filter_map(|(is_broken, rule)| is_broken.then_some(rule))
}

fn is_account(text: &str) -> bool {
    let id = text.trim_matches(' ');
    id.len() == 12 && id.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_default_of_the_template_is_allowed() {
        let all = declared();
        assert!(all.len() > 25, "{}", all.len());
        for (name, properties) in all {
            assert_eq!(fault(name, properties["Default"].trim_matches('"')), None);
        }
    }

    #[test]
    fn wrong_names_and_values_are_explained() {
        for (name, value, why) in [
            ("ArchivDays", "9", "no parameter ArchivDays"),
            ("archivedays", "9", "ArchiveDays, "),
            ("ArchiveDays", "0", "from 1 to 365"),
            ("ArchiveDays", "366", "from 1 to 365"),
            ("ArchiveDays", "1.5", "from 1 to 365"),
            ("PullConcurrency", "-1", "whole number"),
            ("ThrottleBurst", "", "whole number"),
            ("ExistingTables", "yes", "one of true, false"),
            ("LogRetentionDays", "2", "one of 1, 3, 5"),
            ("Release", "Foo", "AllAtOnce"),
            ("PushAllow", "::1, 10.0.0.0/33", "10.0.0.0/33 is not a network"),
            ("AlarmTopicArn", "alarms", "not its name"),
            ("EndpointUrl", "http://127.0.0.1:4566/", "without a slash"),
        ] {
            let fault = fault(name, value).unwrap_or_default();
            assert!(fault.contains(why), "{name}={value}: {fault}");
        }
        for (name, value) in [
            ("ArchiveDays", "365"),
            ("ThrottleRate", "0.5"),
            ("Prefix", "bus"),
            ("PushAllow", "10.0.0.0/32, fd00::/64,"),
        ] {
            assert_eq!(fault(name, value), None);
        }
    }

    #[test]
    fn alarms_need_a_recipient_or_an_explicit_none() {
        for (name, value, count) in [
            ("ArchiveDays", "9", 1),
            ("AlarmEmail", "None", 1),
            ("AlarmEmail", "none", 0),
            ("AlarmEmail", "desk@example.org", 0),
            ("AlarmTopicArn", "arn:aws:sns:eu-west-1:111122223333:desk", 0),
        ] {
            let found = conflicts(|asked| (asked == name).then_some(value));
            assert_eq!(found.count(), count, "{name}={value}");
        }
    }

    #[test]
    fn values_must_fit_each_other() {
        let count = |values: &[(&str, &'static str)]| {
            conflicts(|name| {
                values
                    .iter()
                    .chain(&[("AlarmEmail", "none")])
                    .find(|(key, _)| *key == name)
                    .map(|(_, value)| *value)
            })
            .count()
        };
        assert_eq!(count(&[("DomainName", "bus.example"), ("AlarmEmail", "desk")]), 2);
        assert_eq!(
            count(&[("DomainName", "bus.example"), ("CertificateArn", "arn")]),
            0
        );
        assert_eq!(
            count(&[("ExistingTables", "true"), ("DataOnDeletion", "Delete")]),
            1
        );
        assert_eq!(count(&[("DataOnDeletion", "Delete")]), 0);
        assert_eq!(count(&[("ReaderAccounts", "011122223333, 444455556666")]), 0);
        assert_eq!(count(&[("ReaderAccounts", "1111-2222-3333")]), 1);
    }
}
