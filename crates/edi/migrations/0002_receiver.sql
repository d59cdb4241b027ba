
-- The interchanges in those messages. A partner may repeat one under a new wire id.
CREATE TABLE IF NOT EXISTS edi_inbox_interchanges (
    -- The partner's AS2 name or AS4 party id.
    partner TEXT NOT NULL,
    -- As the interchange's header has them.
    sender TEXT NOT NULL,
    recipient TEXT NOT NULL,
    control TEXT NOT NULL,
    -- Empty for the first content with this control number. Otherwise content_hash.
    variant TEXT NOT NULL,
    content_hash TEXT NOT NULL,
    received_at BIGINT NOT NULL,
    location TEXT NOT NULL,
    PRIMARY KEY (partner, sender, recipient, control, variant)
);
CREATE INDEX IF NOT EXISTS edi_inbox_interchanges_time ON edi_inbox_interchanges (received_at);
CREATE INDEX IF NOT EXISTS edi_inbox_payload ON edi_inbox (payload_hash);
