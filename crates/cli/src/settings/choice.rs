//! Chooses the client of a command that works for every kind of client.

use std::path::Path;

use super::{BusArgs, Given, SECRET, Settings, USUAL_FILE, Who, unusable, variable};
use crate::exit::Failure;
use crate::output::secret::shown_client_id;

/// What to do with the client that the environment variables name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Variables {
    /// Use it, unless another kind of client is asked for.
    Use,
    /// Prefer a credentials file: the variables are what the command is about to set.
    Replace,
}

impl Who {
    /// The first letter of a client id tells its kind.
    fn is_kind_of(self, client_id: &str) -> bool {
        client_id.chars().next() == self.name().chars().next()
    }
}

impl BusArgs {
    /// The settings of the client of this kind, or of the only one.
    pub(crate) fn client(&self, who: Option<Who>, variables: Variables) -> Result<Settings, Failure> {
        let (mut args, mut secret) = (self.clone(), variable(SECRET));
        let has_file = args.credentials_file.is_some() || Path::new(USUAL_FILE).is_file();
        let is_replaced = |id: &mut Given<String>| {
            let is_other = who.is_some_and(|who| !who.is_kind_of(&id.value));
            has_file && !id.is_flag() && (variables == Variables::Replace || is_other)
        };
        if args.client_id.take_if(is_replaced).is_some() {
            args.url.take_if(|url| !url.is_flag());
            secret = None;
        }

        if let Some(who) = who {
            let settings = args.settings(who, secret).map_err(unusable)?;
            if !who.is_kind_of(&settings.client_id) {
                let id = shown_client_id(&settings.client_id);
                let kind = who.name();
                return Err(Failure::unusable(format!(
                    "{id} is no {kind}: leave out \"{kind}\", or give a --credentials-file that has the {kind}"
                )));
            }
            return Ok(settings);
        }

        let mut results =
            [Who::Operator, Who::Producer, Who::Consumer].map(|who| args.settings(who, secret.clone()));
        results.sort_by_key(Result::is_err);
        let [first, others @ ..] = results;
        let first = first.map_err(unusable)?;
        if others
            .iter()
            .flatten()
            .any(|other| other.client_id != first.client_id)
        {
            return Err(Failure::unusable(
                "the credentials file has several clients: name one, as producer, consumer or operator",
            ));
        }
        Ok(first)
    }
}
