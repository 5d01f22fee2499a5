-- tree.db: the remaining time of leases (--experimental-enable-lease-checkpoint). A lease has deadline - state.lease_clock
-- milliseconds left. The next leader grants a lease without a row its full time to live.

CREATE TABLE lease_checkpoints(
    lease    INTEGER PRIMARY KEY,
    deadline INTEGER NOT NULL      -- on the lease clock
) STRICT;

ALTER TABLE state ADD COLUMN lease_clock INTEGER NOT NULL DEFAULT 0;   -- milliseconds; advances only while there is a leader
