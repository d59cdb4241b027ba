//! Writes a notice in the format of its address.

use serde_json::{Value, json};
use storybus_core::domain::connection::Workspace;
use storybus_core::domain::notice_address::NoticeFormat;
use storybus_protocol::finding::Subject;

use super::observation::NoticeEntry;
use super::recipient::NoticeRecipient;
use super::state::NoticeContent;

/// The most entries of the text, and of each list. Teams takes 28 kB, and Mattermost 16,383 characters.
const MAX_ENTRIES: usize = 20;
/// The most characters of a name in the text.
const LONGEST_NAME: usize = 60;

pub(super) fn body(mut notice: NoticeContent, recipient: &NoticeRecipient, workspace: &Workspace) -> Value {
    for entries in [&mut notice.began, &mut notice.ended, &mut notice.still_open] {
        entries.sort_by_key(NoticeEntry::rank);
    }
    let lines = lines(&notice, recipient, workspace);
    match recipient.address.format {
        NoticeFormat::Json => with_entries(&lines, &notice, workspace),
        NoticeFormat::Teams => adaptive_card(&lines),
    }
}

/// A name without the characters with which a chat mentions people, links or formats text.
fn plain_name(name: &str) -> String {
    let words = name.split(|c: char| !c.is_alphanumeric() && c != '-');
    let plain = Vec::from_iter(words.filter(|word| !word.is_empty())).join(" ");
    match plain.is_empty() {
        true => "unnamed".to_owned(),
        false => plain.chars().take(LONGEST_NAME).collect(),
    }
}

/// The title, and then a line for each entry. Each begins with our own words, so none becomes a list or a heading.
fn lines(notice: &NoticeContent, recipient: &NoticeRecipient, workspace: &Workspace) -> Vec<String> {
    let (name, workspace) = (plain_name(&recipient.name), plain_name(&workspace.name));
    let mut lines = vec![match recipient.subject {
        Subject::Consumer { .. } => format!("storybus: consumer {name} in {workspace}"),
        Subject::Producer { .. } => format!("storybus: producer {name} in {workspace}"),
        _ => format!("storybus: workspace {workspace}"),
    }];
    if notice.is_first {
        lines.push("This address now gets a notice when a problem begins or ends.".to_owned());
    }
    let groups = [
        ("Problem", &notice.began),
        ("Ended", &notice.ended),
        ("Still open", &notice.still_open),
    ];
    let mut room = MAX_ENTRIES;
    for (label, entries) in groups {
        let listed = room.min(entries.len());
        room -= listed;
        lines.extend(
            entries[..listed]
                .iter()
                .map(|entry| match recipient.is_workspace() {
                    true => format!("{label}: {}: {}", plain_name(&entry.name), entry.summary),
                    false => format!("{label}: {}", entry.summary),
                }),
        );
        if listed < entries.len() {
            lines.push(format!("{label}: {} more", entries.len() - listed));
        }
    }
    if !notice.began.is_empty() || !notice.still_open.is_empty() {
        lines.push("The bus's console has the details and the next steps.".to_owned());
    } else if !notice.is_first {
        lines.push("No reported problem is open.".to_owned());
    }
    lines
}

/// Mattermost reads a member `type` as the type of its post and refuses the request, so there is none.
fn with_entries(lines: &[String], notice: &NoticeContent, workspace: &Workspace) -> Value {
    let mut open = [&notice.began[..], &notice.still_open[..]].concat();
    open.sort_by_key(NoticeEntry::rank);
    let mut members = json!({"tenant": workspace.id});
    for (name, entries) in [
        ("began", &notice.began),
        ("ended", &notice.ended),
        ("open", &open),
    ] {
        members[name] = json!(entries[..entries.len().min(MAX_ENTRIES)]);
        if entries.len() > MAX_ENTRIES {
            members[format!("more_{name}")] = json!(entries.len() - MAX_ENTRIES);
        }
    }
    json!({"text": lines.join("\n"), "notice": members})
}

/// Teams cuts a block without `wrap` after one line.
fn adaptive_card(lines: &[String]) -> Value {
    let blocks = lines.iter().enumerate().map(|(index, line)| {
        let weight = if index == 0 { "Bolder" } else { "Default" };
        json!({"type": "TextBlock", "text": line, "wrap": true, "weight": weight})
    });
    let card = json!({
        "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
        "type": "AdaptiveCard",
        "version": "1.2",
        "msteams": {"width": "Full"},
        "body": Vec::from_iter(blocks),
    });
    json!({
        "type": "message",
        "attachments": [{"contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": null, "content": card}],
    })
}
