//! The shell commands that an operator hands to the vendor of a new client.
//!
//! They have no comments, because an interactive zsh takes `#` for a command.

use crate::type_pattern::TypePattern;

/// The variable for the id of a client's workspace, which most of its routes have in their path.
pub const WORKSPACE: &str = "STORYBUS_WORKSPACE";

/// A command that shows that a client works. It changes nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FirstCommand(String);

impl FirstCommand {
    /// Checks the first of the `examples` that the producer may publish. If there is none, it only logs in.
    #[must_use]
    pub fn for_producer<'a>(
        system_ids: &[String],
        message_types: &[TypePattern],
        mut examples: impl Iterator<Item = &'a str>,
    ) -> Self {
        // Terminals and browsers alter other characters when they copy or paste.
        let is_typable = |id: &&String| {
            id.chars()
                .all(|c| c == ' ' || c.is_ascii_graphic() || c.is_alphanumeric())
        };
        let granted = examples.find(|name| message_types.iter().any(|grant| grant.matches(name)));
        Self(match (granted, system_ids.iter().find(is_typable)) {
            (Some(message_type), Some(system_id)) => format!(
                "storybus example {message_type} --system-id={} | storybus publish --dry-run -",
                quoted(system_id)
            ),
            _ => "storybus token >/dev/null && echo 'The login works.'".to_owned(),
        })
    }

    /// Shows the consumer's queue. A receive would count against a real message, and hold back its story.
    #[must_use]
    pub fn for_consumer() -> Self {
        Self("storybus queue".to_owned())
    }

    /// Shows the state of the bus.
    #[must_use]
    pub fn for_operator() -> Self {
        Self("storybus status".to_owned())
    }

    /// The command, after the lines that set these variables.
    #[must_use]
    pub fn with_variables(&self, variables: &[(&str, &str)]) -> String {
        let lines = variables.iter().map(|(name, value)| export(name, value));
        lines.chain([format!("{}\n", self.0)]).collect()
    }
}

/// The variables that every client needs.
#[must_use]
pub fn variables<'a>(url: &'a str, client_id: &'a str, secret: &'a str) -> Vec<(&'static str, &'a str)> {
    vec![
        ("STORYBUS_URL", url),
        ("STORYBUS_CLIENT_ID", client_id),
        ("STORYBUS_CLIENT_SECRET", secret),
    ]
}

/// The line that sets a variable in a POSIX shell. The semicolon keeps lines apart in `eval $(…)` without quotes.
#[must_use]
pub fn export(name: &str, value: &str) -> String {
    format!("export {name}={};\n", quoted(value))
}

fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}
