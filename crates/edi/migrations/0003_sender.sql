
-- Finds the partners that have had a recipient. Each interchange has one row with such a name.
CREATE INDEX IF NOT EXISTS edi_references_recipient ON edi_references (recipient, target)
    WHERE name IN ('UNB.0020', 'ISA13');
