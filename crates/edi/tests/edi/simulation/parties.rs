//! Turns drawn settings into our transport and into the partner's receiver.

use std::path::Path;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use storybus_edi::receiver::Receiver;
use storybus_edi::{ConnectionConfig, Partner, SelfSigned, now};
use storybus_sender::Target;
use storybus_sender::ports::{Clock, SystemClock};
use storybus_sender::transport::RestTransport;

use super::scenario::{Dice, Protocol, Scenario, Settings};
use crate::support::acme;

const AS4_PURPOSE: &str = "as4.service = 'urn:example:billing'\nas4.action = 'invoice'\n";

pub(crate) fn write_keys(directory: &Path) {
    static KEYS: LazyLock<[(&str, SelfSigned); 4]> = LazyLock::new(|| {
        let generate = |name| SelfSigned::generate(name, now(&SystemClock), Duration::from_hours(30 * 24));
        ["hub", "hub2", "acme", "acme2"].map(|name| (name, generate(name).unwrap()))
    });
    for (name, pair) in &*KEYS {
        std::fs::write(directory.join(format!("{name}.key")), pair.key.expose()).unwrap();
        std::fs::write(directory.join(format!("{name}.crt")), &pair.certificate).unwrap();
    }
}

fn table(scenario: &Scenario, settings: &Settings, url: &str) -> String {
    let mut text = format!("url = '{url}'\ndedupes = {}\n", scenario.dedupes);
    // These have their own dice, so that each seed keeps its events.
    let dice = Dice::new(scenario.seed.rotate_left(32));
    if dice.one_in(2) || scenario.dedupes {
        text += &format!("memory = '{}s'\n", scenario.memory.as_secs());
    }
    if scenario.protocol != Protocol::Rest {
        let (any_file, any_recipient) = (dice.one_in(3), dice.one_in(3));
        text += &format!("any_file = {any_file}\nany_recipient = {any_recipient}\n");
    }
    for (name, value) in settings {
        if !matches!(*value, "" | "renewed") {
            text += &format!("{name} = {value}\n");
        }
    }
    text
}

fn names_and_keys(protocol: Protocol, lines: &[&str]) -> String {
    let (table, purpose) = match protocol {
        Protocol::As4 => ("as4", AS4_PURPOSE),
        Protocol::As2 | Protocol::Rest => ("as2", ""),
    };
    let lines: Vec<_> = lines.iter().map(|line| format!("{table}.{line}\n")).collect();
    lines.concat() + purpose
}

pub(super) fn rest_transport(
    scenario: &Scenario,
    settings: &Settings,
    url: &str,
    clock: Arc<dyn Clock>,
) -> RestTransport {
    let all: toml::Table = table(scenario, settings, url).parse().unwrap();
    let (shared, own): (toml::Table, toml::Table) = all
        .into_iter()
        .partition(|(name, _)| ConnectionConfig::SETTINGS.contains(&name.as_str()));
    let shared: ConnectionConfig = shared.try_into().unwrap();
    let connection = shared.read(url, Path::new(""), clock.clone()).unwrap();
    RestTransport::with_connection(own.try_into().unwrap(), connection, clock).unwrap()
}

pub(super) fn edi_partner(
    scenario: &Scenario,
    settings: &Settings,
    url: &str,
    directory: &Path,
    clock: Arc<dyn Clock>,
) -> Arc<Partner> {
    let file = |party: &str, renewal| match settings.contains_key(renewal) {
        true => format!("{party}2"),
        false => party.to_owned(),
    };
    let ours = file("hub", "own certificate");
    let theirs = file("acme", "partner's certificate");
    let lines = [
        "from = 'hub'",
        "to = 'acme'",
        &format!("key.file = '{ours}.key'"),
        &format!("certificate = '{ours}.crt'"),
        "partner_certificates = ['acme.crt', 'acme2.crt']",
        &format!("encryption_certificate = '{theirs}.crt'"),
    ];
    let text = table(scenario, settings, url) + &names_and_keys(scenario.protocol, &lines);
    let mut partner = Partner::new(acme(), toml::from_str(&text).unwrap(), directory, clock).unwrap();
    partner.protect_recipients(&[(
        storybus_sender::Target::new("globex").unwrap(),
        "globex".to_owned(),
    )]);
    Arc::new(partner)
}

/// It takes whatever the hub may be set to send.
pub(super) fn receiver(protocol: Protocol, directory: &Path, has_old_key: bool) -> Receiver {
    let mut lines = vec![
        "from = 'acme'",
        "to = 'hub'",
        "key.file = 'acme2.key'",
        "certificate = 'acme2.crt'",
        "partner_certificates = ['hub.crt', 'hub2.crt']",
    ];
    if has_old_key {
        lines.push("other_keys = [{ key.file = 'acme.key', certificate = 'acme.crt' }]");
    }
    if protocol != Protocol::As4 {
        lines.push("accept = ['3des', 'unsigned', 'unencrypted']");
    }
    let text = format!(
        "url = 'http://127.0.0.1:9/'\n{}",
        names_and_keys(protocol, &lines)
    );
    let config = toml::from_str(&text).unwrap();
    let hub = Partner::new(
        Target::new("hub").unwrap(),
        config,
        directory,
        Arc::new(SystemClock),
    );
    Receiver::new(&[Arc::new(hub.unwrap())]).unwrap()
}
