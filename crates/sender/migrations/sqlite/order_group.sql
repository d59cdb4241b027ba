-- Running this again changes nothing.

-- A row for the bus that has no order_group gets its envelope's correlation_id. Otherwise a story's
-- messages could overtake each other. A payload without such an id is left to the bus, which refuses it.
DROP TRIGGER IF EXISTS sender_log_correlate;
CREATE TRIGGER sender_log_correlate AFTER INSERT ON sender_log
WHEN NEW.order_group IS NULL AND NEW.target = 'bus' AND NEW.turn = 'new' AND json_valid(CAST(NEW.payload AS TEXT))
BEGIN
    UPDATE sender_log SET order_group = lower(json_extract(CAST(payload AS TEXT), '$.correlation_id'))
    WHERE id = NEW.id AND EXISTS (
        SELECT 1 FROM (SELECT json_extract(CAST(NEW.payload AS TEXT), '$.correlation_id') AS found)
        WHERE length(CAST(found AS BLOB)) = 36 AND length(found) = 36 AND found NOT GLOB '*[^0-9A-Fa-f-]*');
END;

-- A trigger of SQLite cannot change a row before its INSERT, so that one update must be allowed.
DROP TRIGGER IF EXISTS sender_log_fixed;
CREATE TRIGGER sender_log_fixed BEFORE UPDATE OF id, target, key, content_type, enqueued_at, payload ON sender_log
BEGIN
    SELECT RAISE(ABORT, 'sender_log: what was enqueued does not change');
END;
DROP TRIGGER IF EXISTS sender_log_fixed_group;
CREATE TRIGGER sender_log_fixed_group BEFORE UPDATE OF order_group ON sender_log
WHEN CASE WHEN OLD.order_group IS NULL AND OLD.turn = 'new' AND json_valid(CAST(OLD.payload AS TEXT))
    THEN NEW.order_group IS NOT lower(json_extract(CAST(OLD.payload AS TEXT), '$.correlation_id')) ELSE 1 END
BEGIN
    SELECT RAISE(ABORT, 'sender_log: what was enqueued does not change');
END;
