//! The settings of notices, which workspaces, producers and consumers share.

use storybus_core::domain::notice_address::{NoticeAddress, NoticeFormat};

use crate::form::{Field, Input};

pub(super) fn fact(address: Option<&NoticeAddress>) -> Option<(&'static str, String)> {
    Some(("Notices to", address?.settings("").in_words()?))
}

pub(crate) fn fields(old: Option<&NoticeAddress>) -> [Field; 3] {
    let shown = old.map(|old| old.settings("")).unwrap_or_default();
    let revision = old.map_or(0, |old| old.revision);
    let formats = [
        (NoticeFormat::Json, "JSON, also for Slack and Mattermost"),
        (NoticeFormat::Teams, "Microsoft Teams"),
    ];
    let formats = formats.map(|(format, label)| (format.name().to_owned(), label.to_owned()));
    let format = old.map(|old| old.format).unwrap_or_default();
    [
        Field::text("notice_url", "Address for notices", shown.notice_url.as_deref())
            .with_revision(revision)
            .help("The bus posts there when a problem begins or ends. Only its host is shown again. Empty: no notices."),
        Field::new("notice_format", "Format of notices", Input::Select(formats.into()), [format.name()]),
        Field::text("notice_secret", "Secret that signs notices", shown.notice_secret.as_deref())
            .with_revision(revision)
            .help("Optional: whsec_ and 24 to 64 bytes in base64. It is never shown again."),
    ]
}
