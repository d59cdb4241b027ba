//! The file name of an outgoing document. The outbox has it as the parameter `name` of the message's
//! media type, so a plain `INSERT` can give one.

use storybus_client::text::percent_encoded;
use storybus_sender::message::MAX_CONTENT_TYPE;
use storybus_sender::transport::Outgoing;

use crate::error::Error;
use crate::format::file_name;
use crate::format::mime::Entity;
use crate::{names, rule};

/// Leaves the media type to the partner's settings and the content.
const ANY_TYPE: &str = "*/*";

/// A MIME parameter, in the extended form of RFC 2231 where quotes do not suffice.
pub(crate) fn parameter(name: &str, value: &str) -> String {
    match names::is_printable(value) && !value.contains(['"', '\\']) && !value.contains("=?") {
        true => format!("{name}=\"{value}\""),
        false => format!("{name}*=UTF-8''{}", percent_encoded(value)),
    }
}

pub(crate) fn join(content_type: Option<&str>, name: &str) -> Result<String, Error> {
    let joined = format!(
        "{}; {}",
        content_type.unwrap_or(ANY_TYPE),
        parameter("name", name)
    );
    match joined.len().saturating_sub(MAX_CONTENT_TYPE) {
        0 => Ok(joined),
        over => Err(Error::refused(
            rule::NAME_TOO_LONG,
            format!(
                "the file's name is {over} bytes too long in its encoded form, where each byte outside of ASCII \
                 takes three; rename the file"
            ),
        )),
    }
}

/// The name of the file that a message with this `content_type` was made from.
#[must_use]
pub fn file_name_in(content_type: Option<&str>) -> Option<String> {
    file_name::read(&Entity {
        headers: vec![("content-type".to_owned(), content_type?.to_owned())],
        body: &[],
    })
}

/// The message's own media type and file name. A key such as `prices.csv` is a file name, too.
pub(crate) fn split(message: Outgoing<'_>, keeps_names: bool) -> (Option<&str>, Option<String>) {
    let is_plain = |part: &str| !part.is_empty() && names::file_name(part) == part;
    let has_extension = message
        .key
        .rsplit_once('.')
        .is_some_and(|(_, end)| end.starts_with(char::is_alphabetic));
    let name = file_name_in(message.content_type)
        .map(|name| name.replace(['/', '\\'], "_"))
        .or_else(|| (has_extension && message.key.split('.').all(is_plain)).then(|| message.key.to_owned()));
    (
        message.content_type.filter(|it| !it.starts_with(ANY_TYPE)),
        name.filter(|_| keeps_names),
    )
}
