//! Values that end with CR or LF, as a variable from a Windows file or a Kubernetes secret does.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use clap::builder::{OsStringValueParser, PossibleValue, TypedValueParser};
use storybus_protocol::given_path;

use crate::exit::Failure;

/// Gives a parser its value without the line end.
#[derive(Clone)]
pub(crate) struct WithoutLineEnd<P>(pub(crate) P);

impl<P: TypedValueParser> TypedValueParser for WithoutLineEnd<P> {
    type Value = P::Value;

    fn parse_ref(
        &self,
        command: &clap::Command,
        arg: Option<&clap::Arg>,
        value: &OsStr,
    ) -> Result<Self::Value, clap::Error> {
        let cut = value.to_str().map(|text| text.trim_end_matches(['\r', '\n']));
        self.0.parse_ref(command, arg, cut.map_or(value, OsStr::new))
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        self.0.possible_values()
    }
}

/// The name of a file that is only read. Only a line end is cut off: a name may have other white space.
pub(crate) fn file_name() -> impl TypedValueParser<Value = PathBuf> {
    WithoutLineEnd(OsStringValueParser::new().map(PathBuf::from))
}

/// Refuses to create a directory for data whose name has a line end. The line end cannot be cut off:
/// earlier releases have created such directories, and they hold data.
pub(crate) fn refuse_new_directory(setting: &str, directory: &Path) -> Result<(), Failure> {
    if !given_path::creates_name_with_line_end(directory) {
        return Ok(());
    }
    Err(Failure::unusable(format_args!(
        "{setting} has a line end, as a variable from a Windows file or a Kubernetes secret may: {directory:?} would be a new \
         directory, without the data of the one that is meant. Remove the line end"
    )))
}
