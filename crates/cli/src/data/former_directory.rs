//! Refuses the data directory of an earlier package, which the service no longer reads.

use std::path::Path;

use crate::exit::Failure;

/// Where systemd kept the data of the package up to release 0.5.
const FORMER_STATE_DIRECTORY: &str = "var/lib/private";

/// Refuses a directory below `/var/lib/private` if the service has its data elsewhere.
pub(crate) fn refuse_former_data_directory(data: &Path) -> Result<(), Failure> {
    let data = std::path::absolute(data).unwrap_or_else(|_| data.to_owned());
    let (Some(parent), Some(name)) = (data.parent(), data.file_name()) else {
        return Ok(());
    };
    let present = parent.with_file_name(name);
    // With DynamicUser, that is a link into the private directory.
    let leads_here = present
        .read_link()
        .is_ok_and(|to| to.ends_with(Path::new("private").join(name)));
    if !parent.ends_with(FORMER_STATE_DIRECTORY) || !present.is_dir() || leads_here {
        return Ok(());
    }
    Err(Failure::unusable(format!(
        "the service does not read {}: since release 0.6 its data is in {}. Nothing was changed\n  \
         to do: give that directory, with the commands of today's docs/operating.md",
        data.display(),
        present.display()
    )))
}
