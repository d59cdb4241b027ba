-- Version 7. The audit keeps the earlier values of a change, as JSON. No existing row is rewritten.

ALTER TABLE audit ADD COLUMN previous TEXT;
