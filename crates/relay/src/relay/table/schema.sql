-- The table from which `storybus relay --from-table` takes messages, for MySQL 8.0.16, MariaDB 10.6 or later.
-- Running this again changes nothing. Enqueue in the transaction of your own write:
--
--     INSERT INTO storybus_outgoing (target, message_key, order_group, payload) VALUES (?, ?, ?, ?)
--
-- Lock the story with SELECT ... FOR UPDATE before that, or its messages may be sent out of order.
CREATE TABLE IF NOT EXISTS storybus_outgoing (
    id BIGINT NOT NULL AUTO_INCREMENT PRIMARY KEY,
    -- Binary, because text columns may ignore letter case and final blanks. Each has a spare byte, so that
    -- a value which the server has truncated fails its check.
    target VARBINARY(101) NOT NULL CHECK (LENGTH(target) BETWEEN 1 AND 100),
    message_key VARBINARY(256) NOT NULL CHECK (LENGTH(message_key) BETWEEN 1 AND 255),
    order_group VARBINARY(256) CHECK (LENGTH(order_group) BETWEEN 1 AND 255),
    content_type VARBINARY(256) CHECK (LENGTH(content_type) BETWEEN 1 AND 255),
    -- The relay writes these. Times are milliseconds since 1970.
    state VARCHAR(12) NOT NULL DEFAULT 'new',
    taken_at BIGINT,
    finished_at BIGINT,
    may_have_arrived BOOL,
    last_status INT,
    last_rule TEXT,
    last_detail TEXT,
    payload LONGBLOB NOT NULL CHECK (LENGTH(payload) <= 16777216),
    -- The optional W3C trace context. An invalid one is ignored.
    traceparent LONGBLOB,
    tracestate LONGBLOB,
    UNIQUE KEY storybus_outgoing_key (target, message_key),
    KEY storybus_outgoing_state (state, id)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARSET=utf8mb4;

-- A table of an earlier release lacks the last two columns. MySQL has no ADD COLUMN IF NOT EXISTS.
SET @storybus_upgrade = IF(EXISTS (SELECT 1 FROM information_schema.columns
        WHERE table_schema = DATABASE() AND table_name = 'storybus_outgoing' AND column_name = 'traceparent'),
    'DO 0', 'ALTER TABLE storybus_outgoing ADD COLUMN traceparent LONGBLOB, ADD COLUMN tracestate LONGBLOB');
PREPARE storybus_upgrade FROM @storybus_upgrade;
EXECUTE storybus_upgrade;
DEALLOCATE PREPARE storybus_upgrade;

-- Which outbox has the messages of the unfinished rows. The relay writes its one row.
CREATE TABLE IF NOT EXISTS storybus_outgoing_owner (
    id INT NOT NULL PRIMARY KEY,
    outbox VARBINARY(36) NOT NULL,
    generation VARBINARY(255) NOT NULL DEFAULT ''
) ENGINE=InnoDB;

-- Saves a story with one INSERT, after you have written its own row in the same transaction:
--
--     INSERT INTO storybus_saves (story_id, originating_system, payload) VALUES (?, ?, ?)
--
-- The payload is the story's present state as JSON in UTF-8. The relay builds the snapshot.
CREATE TABLE IF NOT EXISTS storybus_saves (
    id BIGINT NOT NULL AUTO_INCREMENT PRIMARY KEY,
    -- The outbox knows a row by this key, because a restored table gives its ids to other rows.
    save_key VARBINARY(37) NOT NULL DEFAULT (UUID()) CHECK (LENGTH(save_key) = 36),
    target VARBINARY(101) NOT NULL DEFAULT 'bus' CHECK (LENGTH(target) BETWEEN 1 AND 100),
    story_id VARBINARY(1001) NOT NULL CHECK (LENGTH(story_id) BETWEEN 1 AND 1000),
    -- With another type, the payload is an event of the story.
    message_type VARBINARY(256) NOT NULL DEFAULT 'story.context' CHECK (LENGTH(message_type) <= 255),
    originating_system VARBINARY(4097) NOT NULL CHECK (LENGTH(originating_system) <= 4096),
    topic VARBINARY(1001) CHECK (LENGTH(topic) <= 1000),
    traceparent LONGBLOB,
    tracestate LONGBLOB,
    created_at BIGINT NOT NULL DEFAULT (TIMESTAMPDIFF(MICROSECOND, '1970-01-01 00:00:00', UTC_TIMESTAMP(3)) DIV 1000),
    -- The relay writes these, and sets the payload of a finished row to NULL.
    state VARCHAR(12) NOT NULL DEFAULT 'new',
    message_id VARCHAR(36),
    finished_at BIGINT,
    last_rule TEXT,
    last_detail TEXT,
    payload LONGBLOB CHECK (LENGTH(payload) <= 16777216),
    UNIQUE KEY storybus_saves_key (save_key),
    KEY storybus_saves_state (state, id),
    KEY storybus_saves_story (story_id, id),
    KEY storybus_saves_finished (finished_at)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARSET=utf8mb4;
