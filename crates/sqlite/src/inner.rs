//! What the ports share: the writer, the readers and the state in memory.

use std::sync::Arc;

use crate::notes::Notes;
use crate::reader::Reader;
use crate::recent_stories::RecentStories;
use crate::registry::Registry;
use crate::time::EngineClock;
use crate::writer::Writer;

/// One for each open store; every port holds it.
pub(crate) struct Inner {
    pub(crate) registry: Arc<Registry>,
    pub(crate) clock: Arc<EngineClock>,
    pub(crate) notes: Arc<Notes>,
    pub(crate) recent_stories: RecentStories,
    pub(crate) writer: Writer,
    /// For short reads that a publish or a receive waits for.
    pub(crate) reader: Reader,
    /// For reads that may take long, by operators and jobs.
    pub(crate) history: Reader,
}
