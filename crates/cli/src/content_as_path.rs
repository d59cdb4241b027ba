//! Keeps a key, credentials or a connection string out of errors and help, if it was given in place of a path.

use std::ffi::OsStr;
use std::path::Path;

use clap::error::{ContextKind, ContextValue};
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};
use storybus_protocol::given_path;

fn kind(value: &OsStr) -> Option<&'static str> {
    given_path::content_kind(&value.to_string_lossy())
}

/// Why an argument cannot be used, if it wants a path and has content. A path that exists is used.
pub(crate) fn fault(argument: &Arg, matches: &ArgMatches) -> Option<String> {
    let names = argument.get_value_names()?;
    if !names.iter().any(|name| name == "FILE" || name.ends_with("DIR")) {
        return None;
    }
    let id = argument.get_id().as_str();
    let mut values = matches.try_get_raw(id).ok()??;
    let kind = values.find_map(|value| kind(value).filter(|_| !Path::new(value).exists()))?;
    let setting = match (matches.value_source(id), argument.get_env()) {
        (Some(ValueSource::EnvVariable), Some(variable)) => variable.display().to_string(),
        _ => argument.to_string(),
    };
    Some(format!(
        "{setting} takes a path, but its value is {kind}, which is not shown because it may hold a secret. \
         Save it in a file, and give the path of that file"
    ))
}

/// The help shows the value of each variable. This hides those that have content.
pub(crate) fn hidden_in_help(command: Command) -> Command {
    command
        .mut_args(|argument| {
            let value = argument.get_env().and_then(std::env::var_os);
            match value.as_deref().and_then(kind) {
                Some(_) => argument.hide_env_values(true),
                None => argument,
            }
        })
        .mut_subcommands(hidden_in_help)
}

/// clap quotes an argument that it does not expect, and PEM looks like a flag.
pub(crate) fn hide_in_error(error: &mut clap::Error) {
    for place in [ContextKind::InvalidArg, ContextKind::InvalidSubcommand] {
        if let Some(ContextValue::String(word)) = error.get(place)
            && given_path::content_kind(word).is_some()
        {
            let shown = given_path::shown(Path::new(word));
            error.insert(place, ContextValue::String(shown));
            // The tip repeats it.
            error.remove(ContextKind::Suggested);
        }
    }
}
