//! Tips for a command line that cannot be parsed.

use std::ffi::OsString;

use clap::Command;
use clap::error::{ContextKind, Error, ErrorKind};

use crate::output::json::plain;
use crate::output::quoted;

/// A better tip than clap's own, if there is one. `words` begin with the program's name.
pub(crate) fn after(error: &Error, root: &Command, words: &[OsString]) -> Option<String> {
    let words: Vec<_> = words.iter().skip(1).map(|word| word.to_string_lossy()).collect();
    let first = words.first()?;
    let unknown = error.get(ContextKind::InvalidSubcommand).map(ToString::to_string);
    let Some(noun) = root.find_subcommand(first.as_ref()) else {
        return instead_of(first).map(str::to_owned);
    };
    let name = noun.get_name();
    match error.kind() {
        ErrorKind::MissingRequiredArgument if name == "receive" && words.len() == 1 => {
            Some("this command is for EDI. To receive messages from the bus, use storybus pull".to_owned())
        }
        // In `queue purg NAME`, clap reads `purg` as the consumer and rejects `NAME`.
        ErrorKind::UnknownArgument => {
            let verb = meant(noun, words.get(1)?)?;
            Some(format!("did you mean storybus {name} {verb}?"))
        }
        ErrorKind::InvalidSubcommand => {
            let unknown = unknown?;
            if let Some(verb) = meant(noun, &unknown) {
                return Some(format!("did you mean storybus {name} {verb}?"));
            }
            // `stories ID` lacks its verb. If another argument follows, the word is a mistyped verb instead.
            let next = words.iter().skip_while(|word| **word != unknown).nth(1);
            if next.is_some_and(|word| !word.starts_with('-')) {
                return None;
            }
            let verb = ["list", "show"].into_iter().find(|verb| {
                let verb = noun.find_subcommand(verb);
                verb.is_some_and(|verb| verb.get_positionals().next().is_some())
            })?;
            let argument = quoted(&plain(&unknown));
            Some(format!("did you mean storybus {name} {verb} {argument}?"))
        }
        _ => None,
    }
}

/// The verb of this noun that `word` abbreviates, or for which it is a common synonym.
fn meant<'a>(noun: &'a Command, word: &str) -> Option<&'a str> {
    if noun.find_subcommand(word).is_some() {
        return None;
    }
    let start = match word {
        "add" | "new" => "create",
        "remove" | "rm" => "delete",
        "ls" => "list",
        "describe" | "get" => "show",
        _ if word.len() >= 3 => word,
        _ => return None,
    };
    let mut verbs = noun.get_subcommands().map(Command::get_name);
    verbs.find(|verb| verb.starts_with(start))
}

/// What to type instead of a command that other tools have.
fn instead_of(word: &str) -> Option<&'static str> {
    Some(match word {
        "login" | "logout" | "auth" | "configure" => {
            "there is no login: each command takes credentials from flags, variables, a file or a profile. See storybus help connection"
        }
        "dlq" => "did you mean storybus dead-letters list CONSUMER?",
        "resend" => {
            "did you mean storybus replay CONSUMER --message ID --wait? For a message in an outbox, use storybus outbox resend"
        }
        "search" | "find" => "did you mean storybus message list, or storybus stories list?",
        "version" => "did you mean storybus --version?",
        "health" | "healthcheck" => "did you mean storybus ping?",
        "import" => "did you mean storybus apply FILE?",
        "start" | "run" => "did you mean storybus serve?",
        "consume" | "subscribe" => "did you mean storybus pull?",
        "tenants" => "did you mean storybus workspaces?",
        "validate" => "did you mean storybus publish --dry-run FILE?",
        _ => return None,
    })
}
