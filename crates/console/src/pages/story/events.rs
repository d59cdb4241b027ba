//! What a message other than a snapshot says has happened.

use std::collections::HashMap;

use serde_json::Value;
use storybus_protocol::admin::{OpenItem, bare_id};

use super::words::{self, entries, text_at};
use crate::text;

/// A sentence: each of its parts is the console's own words, followed by a name from the message.
pub(super) type Sentence = Vec<(String, Option<String>)>;

/// What the messages of a story refer to by id.
pub(super) struct Cast<'a> {
    assets: HashMap<&'a str, &'a Value>,
    /// The asset and the destination of each link.
    links: HashMap<&'a str, (&'a str, &'a str)>,
    /// The link of each telling.
    tellings: HashMap<&'a str, &'a str>,
}

impl<'a> Cast<'a> {
    pub(super) fn of(
        snapshot: &'a Value,
        payloads: impl Iterator<Item = &'a Value>,
        open: &'a [OpenItem],
    ) -> Self {
        let (mut links, mut tellings) = (HashMap::new(), HashMap::new());
        // An open link may be older than the page.
        links.extend(open.iter().filter_map(|it| {
            Some((
                it.link_id.as_deref()?,
                (it.subject.as_deref()?, it.party.as_deref()?),
            ))
        }));
        let link = |asset: &'a Value, link: &'a Value| {
            let target = (text_at(asset, "/asset_id")?, text_at(link, "/destination_id")?);
            Some((text_at(link, "/link_id")?, target))
        };
        for asset in entries(snapshot, "assets") {
            links.extend(
                entries(asset, "usage")
                    .iter()
                    .filter_map(|usage| link(asset, usage)),
            );
        }
        for payload in payloads {
            links.extend(link(payload, payload));
            tellings.extend(text_at(payload, "/telling_id").zip(text_at(payload, "/link_id")));
        }
        Self {
            assets: (entries(snapshot, "assets").iter())
                .filter_map(|asset| Some((bare_id(text_at(asset, "/asset_id")?), asset)))
                .collect(),
            links,
            tellings,
        }
    }

    /// The name of an asset, or its id if the last snapshot does not have it.
    fn asset(&self, id: &str) -> String {
        (self.assets.get(bare_id(id))).map_or_else(|| text::cut(id, 80), |asset| words::name(asset))
    }

    /// The names of a link's asset and destination.
    fn link(&self, id: &str) -> Option<(String, String)> {
        let (asset, destination) = self.links.get(id)?;
        Some((self.asset(asset), text::cut(destination, 80)))
    }

    /// The name of the asset that a reference to an asset, a link or a telling is about.
    pub(super) fn asset_of(&self, id: &str) -> String {
        let link = self.tellings.get(id).copied().unwrap_or(id);
        self.link(link).map_or_else(|| self.asset(id), |(asset, _)| asset)
    }

    /// An id, followed by those of the link and the asset that it belongs to, as far as they are known.
    pub(super) fn lineage<'b>(&'b self, id: &'b str) -> Vec<&'b str> {
        let link = self.tellings.get(id).copied();
        let asset = self.links.get(link.unwrap_or(id)).map(|(asset, _)| *asset);
        [Some(id), link, asset].into_iter().flatten().collect()
    }

    /// The destination of a link or a telling.
    pub(super) fn destination_of(&self, id: &str) -> Option<String> {
        let link = self.tellings.get(id).copied().unwrap_or(id);
        self.link(link).map(|(_, destination)| destination)
    }

    /// Empty for a type that SOM does not define.
    pub(super) fn sentence(&self, message_type: &str, payload: &Value) -> Sentence {
        let at = |pointer| text_at(payload, pointer).map(|text| text::cut(text, 300));
        let term = |pointer| text::term(text_at(payload, pointer).unwrap_or("unknown")).to_lowercase();
        let own = |words: &str| (words.to_owned(), None);
        let named = |words: &str, name: Option<String>| name.map(|name| (words.to_owned(), Some(name)));
        let asset = text_at(payload, "/asset_id").map(|id| self.asset(id));
        let link = text_at(payload, "/link_id").and_then(|id| self.link(id));
        let telling = |verb: &str| match link.clone() {
            Some((asset, destination)) => vec![
                named("", Some(asset)),
                named(&format!(" {verb} on "), Some(destination)),
            ],
            None => vec![
                named("The asset of link ", at("/link_id")),
                Some(own(&format!(" {verb}"))),
            ],
        };
        let gate = term("/compliance_gate_status");
        let parts = match message_type {
            "telling.started" => telling("went out"),
            "telling.exposed" => telling("reached its audience"),
            "telling.ended" => telling("stopped running"),
            "link.committed" => vec![
                named("", asset),
                named(" was committed to ", at("/destination_id")),
                named(" by ", at("/committed_by")),
                Some(own(&format!("; its gate is {gate}"))),
            ],
            "link.gate_changed" => vec![
                named("", asset),
                named(&format!(" is now {gate} for "), at("/destination_id")),
            ],
            "link.withdrawn" => vec![
                named("", asset),
                named(" was withdrawn from ", at("/destination_id")),
                named(" by ", at("/withdrawn/withdrawn_by")),
                named(": ", at("/withdrawn/reason")),
            ],
            "delivery.media_available" => vec![
                named("Media for ", asset),
                Some(own(" arrived")),
                named(" in ", at("/arrived_in")),
            ],
            "skill.warning.raised" => vec![
                named("", at("/skill_id")),
                Some(own(match text_at(payload, "/severity") {
                    Some("hold") => " asks for a hold",
                    Some("inform") => " notes",
                    _ => " warns",
                })),
                named(": ", at("/detail")),
            ],
            "system.audit" => vec![
                named("", text_at(payload, "/target/id").map(|id| self.asset_of(id))),
                Some(own(&format!(" was {}", term("/action")))),
                named(" by ", at("/actor/actor_id")),
                named(": ", at("/reason")),
            ],
            _ => Vec::new(),
        };
        parts.into_iter().flatten().collect()
    }
}

/// What a message of this type is called.
pub(super) fn title(message_type: &str) -> String {
    match message_type {
        "telling.started" => "Telling started",
        "telling.exposed" => "Telling exposed",
        "telling.ended" => "Telling ended",
        "link.committed" => "Asset committed",
        "link.gate_changed" => "Gate changed",
        "link.withdrawn" => "Asset withdrawn",
        "delivery.media_available" => "Media arrived",
        "skill.warning.raised" => "Warning",
        "system.audit" => "Decision",
        other => return text::cut(other, 100),
    }
    .to_owned()
}
