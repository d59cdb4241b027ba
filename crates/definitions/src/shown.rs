//! Settings as a command prints them. Its output often ends in a pipeline's log.

use storybus_core::ops::admin::push_settings::trust_in_words;
use storybus_core::ops::admin::without_key;

/// The text of a setting without the key in a push URL, and with fingerprints in place of certificates.
#[must_use]
pub fn shown_text(setting: &str, text: &str) -> String {
    match setting {
        "push_url" => without_key(text),
        "push_trust" => trust_in_words(text),
        _ => text.to_owned(),
    }
}
