-- Running this again changes nothing.

-- A row for the bus that has no order_group gets its envelope's correlation_id. Otherwise a story's
-- messages could overtake each other. A payload without such an id is left to the bus, which refuses it.
CREATE OR REPLACE FUNCTION sender_log_correlate() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
    correlation_id TEXT;
BEGIN
    BEGIN
        -- PostgreSQL refuses some escapes of JSON, such as that of a zero, and no id needs one.
        correlation_id := CAST(replace(convert_from(NEW.payload, 'UTF8'), chr(92) || 'u', chr(92) || '/') AS json)
            ->> 'correlation_id';
    EXCEPTION WHEN data_exception OR program_limit_exceeded THEN
    END;
    IF length(correlation_id) = 36 AND correlation_id !~ '[^0-9A-Fa-f-]' THEN
        NEW.order_group := lower(correlation_id);
    END IF;
    RETURN NEW;
END $$;
-- Triggers fire in the order of their names, so sender_log_enqueue then takes the lock of this group.
DROP TRIGGER IF EXISTS sender_log_correlate ON sender_log;
CREATE TRIGGER sender_log_correlate BEFORE INSERT ON sender_log
    FOR EACH ROW WHEN (NEW.order_group IS NULL AND NEW.target = 'bus' AND NEW.enqueued_at IS NULL)
    EXECUTE FUNCTION sender_log_correlate();
