//! The targets that a search is limited to, as one parameter of a statement.

use storybus_sender::Target;

/// The names between spaces, which no name contains. A set without names stands for all targets.
#[derive(Debug, Default)]
pub(crate) struct TargetSet(String);

impl TargetSet {
    /// A condition that both databases understand.
    pub(crate) fn contains_sql(parameter: &str, column: &str) -> String {
        format!("({parameter} = '' OR replace({parameter}, ' ' || {column} || ' ', '') <> {parameter})")
    }

    pub(crate) fn as_parameter(&self) -> &str {
        &self.0
    }
}

impl<'a> FromIterator<&'a Target> for TargetSet {
    fn from_iter<I: IntoIterator<Item = &'a Target>>(targets: I) -> Self {
        Self(targets.into_iter().map(|target| format!(" {target} ")).collect())
    }
}
