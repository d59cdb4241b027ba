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
    UNIQUE KEY storybus_outgoing_key (target, message_key),
    KEY storybus_outgoing_state (state, id)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARSET=utf8mb4;

-- Which outbox has the messages of the unfinished rows. The relay writes its one row.
CREATE TABLE IF NOT EXISTS storybus_outgoing_owner (
    id INT NOT NULL PRIMARY KEY,
    outbox VARBINARY(36) NOT NULL,
    generation VARBINARY(255) NOT NULL DEFAULT ''
) ENGINE=InnoDB;
