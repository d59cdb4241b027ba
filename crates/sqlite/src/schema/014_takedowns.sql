-- Version 14. The list of open takedowns. An older program would also drop the routes from a story's state, and
-- take a blank takedown for a story's last snapshot.
CREATE TABLE takedown (
    workspace  INTEGER NOT NULL,           -- workspace_number
    story      BLOB NOT NULL,
    version    BLOB NOT NULL,
    unexamined INTEGER NOT NULL,           -- 0 for nothing, 1 for an archiving, 2 for a takedown
    progress   BLOB                        -- JSON; NULL until it is first examined
) STRICT;
CREATE UNIQUE INDEX takedown_key ON takedown (workspace, story);
CREATE INDEX takedown_unexamined ON takedown (workspace, story) WHERE unexamined > 0;
