-- The tables of EDI partners, next to sender_log. The same text runs on SQLite and PostgreSQL, and
-- running it again changes nothing. Times are milliseconds since 1970; flags are 0 or 1.
--
-- On PostgreSQL, roles need these rights in addition to those on sender_log:
--
--     GRANT SELECT, INSERT, UPDATE ON edi_requests, edi_references, edi_numbers TO relay;
--     GRANT SELECT, INSERT ON edi_evidence TO relay;
--     GRANT SELECT, INSERT ON edi_references TO application;
--     GRANT SELECT, INSERT, UPDATE ON edi_numbers TO application;

-- One row for each wire id. Only an error receipt leads to a further revision.
CREATE TABLE IF NOT EXISTS edi_requests (
    message_id BIGINT NOT NULL REFERENCES sender_log (id) ON DELETE CASCADE,
    revision BIGINT NOT NULL,
    wire_id TEXT NOT NULL,
    -- What a receipt must show: one of these digests, separated by spaces, and perhaps a signature.
    mics TEXT NOT NULL,
    is_signed BIGINT NOT NULL,
    is_async BIGINT NOT NULL,
    -- Attempts that may have arrived, and those that were answered without a valid receipt.
    arrivals BIGINT NOT NULL DEFAULT 1,
    unconfirmed BIGINT NOT NULL DEFAULT 0,
    -- An error receipt came: one that could not be verified, or one that counts.
    is_doubtful BIGINT NOT NULL DEFAULT 0,
    is_spent BIGINT NOT NULL DEFAULT 0,
    -- What the last valid receipt decided, and sender_log.rounds_since at that time.
    verdict TEXT,
    detail TEXT,
    decided_in BIGINT,
    receipt_due_at BIGINT,
    -- Both become NULL when an acknowledgment arrives.
    ack_within BIGINT,
    ack_due_at BIGINT,
    PRIMARY KEY (message_id, revision)
);
CREATE INDEX IF NOT EXISTS edi_requests_wire ON edi_requests (wire_id);
CREATE INDEX IF NOT EXISTS edi_requests_receipt ON edi_requests (receipt_due_at) WHERE receipt_due_at IS NOT NULL;
CREATE INDEX IF NOT EXISTS edi_requests_ack ON edi_requests (ack_due_at) WHERE ack_due_at IS NOT NULL;

-- Requests, receipts and acknowledgments with their exact bytes. Rows never change.
CREATE TABLE IF NOT EXISTS edi_evidence (
    message_id BIGINT NOT NULL REFERENCES sender_log (id) ON DELETE CASCADE,
    -- 0 for an acknowledgment, which is about the interchange and not about one request.
    -- -1 for one that may be about another message, and for an operator's statement.
    revision BIGINT NOT NULL,
    kind TEXT NOT NULL,
    -- Recognises what arrives twice.
    fingerprint TEXT NOT NULL,
    recorded_at BIGINT NOT NULL,
    result TEXT NOT NULL,
    detail TEXT NOT NULL,
    content BYTEA NOT NULL,
    PRIMARY KEY (message_id, revision, kind, fingerprint)
);

-- Control numbers and document numbers. They outlive their messages, so that a purge does not let
-- an old invoice be sent again.
CREATE TABLE IF NOT EXISTS edi_references (
    target TEXT NOT NULL,
    name TEXT NOT NULL,
    reference TEXT NOT NULL,
    sender TEXT NOT NULL,
    recipient TEXT NOT NULL,
    series TEXT NOT NULL,
    -- 0 while the reference is reserved. Otherwise the message's id, so that it collides with none.
    released BIGINT NOT NULL,
    message_id BIGINT NOT NULL,
    message_key TEXT NOT NULL,
    PRIMARY KEY (reference, name, sender, recipient, target, series, released)
);
CREATE INDEX IF NOT EXISTS edi_references_key ON edi_references (message_key);

CREATE TABLE IF NOT EXISTS edi_numbers (
    target TEXT NOT NULL PRIMARY KEY,
    last_number BIGINT NOT NULL
);
