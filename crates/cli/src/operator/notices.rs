//! The flags for notices, which workspaces, producers and consumers share.

use clap::Args;
use storybus_protocol::admin::NoticeSettings;

use super::push::read_setting;
use crate::exit::Failure;
use crate::output::Cell;
use crate::setting_flags::ResettableText;

#[derive(Debug, Args)]
pub(super) struct NoticeFlags {
    /// Post a notice when a problem begins or ends: a file with the address, or - for the standard input; an empty value ('') ends the notices
    #[arg(long = "notice-url-file", value_name = "FILE")]
    notice_url: Option<ResettableText>,
    /// Format of the notices; initially json, which Slack and Mattermost take
    #[arg(long, value_name = "FORMAT", value_parser = ["json", "teams"])]
    notice_format: Option<String>,
    /// Sign the notices: a file with a secret (whsec_…), or - for the standard input; an empty value ('') removes it
    #[arg(long = "notice-secret-file", value_name = "FILE")]
    notice_secret: Option<ResettableText>,
}

/// A member of a request. `Some(None)` resets the setting.
type Member = Option<Option<String>>;

impl NoticeFlags {
    pub(super) fn url(&self) -> Result<Member, Failure> {
        read_line("--notice-url-file", self.notice_url.as_deref())
    }

    pub(super) fn format(&self) -> Member {
        self.notice_format.clone().map(Some)
    }

    pub(super) fn secret(&self) -> Result<Member, Failure> {
        read_line("--notice-secret-file", self.notice_secret.as_deref())
    }
}

fn read_line(flag: &str, file: Option<&str>) -> Result<Member, Failure> {
    // An error about a missing file would repeat the secret.
    if file.is_some_and(|file| file.contains("://") || file.starts_with("whsec_")) {
        return Err(Failure::unusable(format!(
            "{flag}: give the name of a file that has the value, or - to read it from the standard input"
        )));
    }
    let text = read_setting(flag, file)?;
    Ok(text.map(|text| text.map(|text| text.trim().to_owned())))
}

/// The line of `show`, if there is an address.
pub(super) fn field(settings: &NoticeSettings) -> Option<(&'static str, Cell)> {
    settings.in_words().map(|words| ("notices", Cell::new(words)))
}
