-- tree.db: how far the history of the store with revisions reaches, for people.

CREATE VIEW v3_compaction AS
SELECT revision,                   -- the newest one
       compacted,                  -- the oldest one that may be read; 0: all of them
       swept_revision AS removed   -- the rows that a compaction up to here gave up are gone; less than compacted while that goes on
FROM state;
