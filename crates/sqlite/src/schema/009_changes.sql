-- Version 9. Stories by their last change.

CREATE INDEX snapshot_change ON snapshot (workspace, message);
