//! Mistakes in a path from a flag, a variable or a setting.

use std::path::Path;

/// What libpq, ODBC and .NET call the parts of a connection string.
const CONNECTION_KEYS: [&str; 14] = [
    "data source",
    "database",
    "dbname",
    "host",
    "hostaddr",
    "password",
    "port",
    "pwd",
    "server",
    "service",
    "sslmode",
    "user",
    "user id",
    "username",
];

/// What a value is, if it is not a path but content that may hold a secret, such as `"PEM"`.
#[must_use]
pub fn content_kind(value: &str) -> Option<&'static str> {
    // `docker run --env-file` leaves the quotes in a value.
    let value = value.trim().trim_start_matches(['\u{feff}', '\'', '"']);
    let object = value.strip_prefix('{').map(str::trim_start);
    if value.contains("-----BEGIN") {
        Some("PEM")
    } else if object.is_some_and(|members| members.starts_with(['"', '\'', '\\'])) {
        Some("JSON")
    } else if is_connection_string(value) {
        Some("a connection string")
    } else if value.contains('\n') && value.contains('=') {
        Some("the text of a file")
    } else {
        None
    }
}

/// Whether it begins with `NAME=`, and has a setting of a connection. `data/host=a/outbox.db` is a path.
fn is_connection_string(value: &str) -> bool {
    let value = value.to_ascii_lowercase();
    let Some((before_values, _)) = value.rsplit_once('=') else {
        return false;
    };
    let mut names = before_values.split('=').map(str::trim_end).peekable();
    let is_name = |name: &&str| name.chars().all(|c| c.is_ascii_alphabetic() || "_ ".contains(c));
    let ends_with_key = |text: &str| {
        let mut rests = CONNECTION_KEYS.iter().filter_map(|key| text.strip_suffix(key));
        rests.any(|rest| rest.is_empty() || rest.ends_with([' ', '\t', '\n', ';']))
    };
    let has_password = names
        .clone()
        .any(|name| name.ends_with("password") || name.ends_with("pwd"));
    names.peek().is_some_and(is_name)
        && names.any(ends_with_key)
        && (has_password || !begins_with_folder(&value))
}

/// Whether the text before the first slash looks like a folder named `NAME=VALUE`. This is true of
/// `user=alice/outbox.db`, and false of `host=/run/postgresql`.
fn begins_with_folder(value: &str) -> bool {
    let is_word =
        |word: &str| !word.is_empty() && word.chars().all(|c| c.is_alphanumeric() || "._-".contains(c));
    let folder = value
        .split_once('/')
        .and_then(|(folder, _)| folder.split_once('='));
    folder.is_some_and(|(name, word)| is_word(name) && is_word(word))
}

/// A path for an error or a log. Content that was given in its place is left out.
#[must_use]
pub fn shown(path: &Path) -> String {
    let text = path.to_string_lossy();
    match content_kind(&text) {
        Some(kind) => format!("(not shown: {kind} in place of a path)"),
        None => text.into_owned(),
    }
}

/// Whether creating this path would make a name with CR or LF. A variable from a Windows file or a
/// Kubernetes secret ends with one, and the new name would look like the one that was meant.
#[must_use]
pub fn creates_name_with_line_end(path: &Path) -> bool {
    let missing = path.ancestors().take_while(|part| !part.exists());
    missing
        .filter_map(Path::file_name)
        .any(|name| name.to_string_lossy().contains(['\r', '\n']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn content_is_not_shown() {
        for content in [
            "host=db.example.org dbname=app password=hush",
            "connect_timeout=5 password = 'hush: a/b'",
            "Host=db;Username=app;Password=hush",
            "Driver={PostgreSQL};Pwd=hush",
            "password=hush/a",
            "server=db/main;Pwd=hush",
            "host=db/main sslpassword = hush",
            "host=/run/postgresql dbname=hush",
            "\"user=app password=hush\"\r",
            "{\"client_secret\": \"hush\"}",
            "'{\n  \"client_secret\": \"hush\"}'",
            "Bag Attributes\n-----BEGIN PRIVATE KEY-----\nhush",
            "[[workspaces]]\nsecret = 'hush'",
        ] {
            assert!(!shown(Path::new(content)).contains("hush"), "{content}");
        }
    }

    #[test]
    fn an_unusual_path_is_a_path() {
        for path in [
            "data/host=web1/outbox.db",
            "./host=web1.db",
            "user=alice/date=2026-10-05/outbox.db",
            "user=alice/passwords.db",
            "user=pwd/outbox.db",
            "/mnt/old host=a/outbox.db",
            "env=prod.db",
            "report=2026.db",
            "{{name}}.json",
            "{6F9619FF}/key.pem",
            "outbox.db\r\n",
        ] {
            assert_eq!(shown(Path::new(path)), path);
        }
    }
}
