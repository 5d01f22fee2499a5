-- tree.db: the timeline tells apart histories that share a cluster ID, such as those before and after --force-new-cluster.
-- 0: the next entry that has a time defines it. 1: the cluster is older than timelines.
ALTER TABLE state ADD COLUMN timeline INTEGER NOT NULL DEFAULT 0;

UPDATE state SET timeline = 1 WHERE applied_index > 0;

-- The revisions that a restore skipped: from the first number up to, but not including, the second. Clients of the old cluster may
-- have seen them, so they are rejected like compacted ones. Both are 0 if there are none.
ALTER TABLE state ADD COLUMN skipped_from INTEGER NOT NULL DEFAULT 0;
ALTER TABLE state ADD COLUMN skipped_until INTEGER NOT NULL DEFAULT 0;
