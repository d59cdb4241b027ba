
-- Finds rejected messages without reading the stored requests.
CREATE INDEX IF NOT EXISTS edi_evidence_rejected ON edi_evidence (message_id, recorded_at)
    WHERE result IN ('rejected', 'messages_rejected');
