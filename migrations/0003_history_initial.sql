-- A log segment (member/history/log-*.db, or the same file in an archive): consecutive applied entries and what they changed.

CREATE TABLE segment(
    only       INTEGER PRIMARY KEY CHECK (only = 1),
    cluster_id TEXT NOT NULL,
    member_id  TEXT NOT NULL,
    timeline   INTEGER NOT NULL,  -- as state.timeline in tree.db, after the last entry
    max_time   INTEGER NOT NULL,  -- of all entries; their times are not monotonic
    min_time   INTEGER NOT NULL,  -- of the entries that have a time
    clock_steps INTEGER NOT NULL, -- the number of entries that step the time of day
    total_clock_steps INTEGER NOT NULL  -- as state.clock_steps in tree.db, after the last entry
) STRICT;

-- The state before the first entry, and after each flush. Replay must reproduce these rows.
CREATE TABLE states(
    "index"    INTEGER PRIMARY KEY,
    term       INTEGER NOT NULL,
    time       INTEGER NOT NULL,  -- of the last entry that had one
    revision   INTEGER NOT NULL,
    keys_index INTEGER NOT NULL,
    state_hash TEXT NOT NULL
) STRICT;

-- The columns of log.db, and the result of each entry.
CREATE TABLE log(
    "index"     INTEGER PRIMARY KEY,
    term        INTEGER NOT NULL,
    time        INTEGER NOT NULL,  -- nanoseconds since 1970 UTC; 0 for some internal entries
    outcome     INTEGER NOT NULL,  -- 0 applied, 1 the comparison failed, 2 rejected, 3 permission denied
    revision    INTEGER NOT NULL,  -- the v3 revision after the entry
    keys_index  INTEGER NOT NULL,  -- the v2 index after the entry
    last_change INTEGER NOT NULL,  -- the number of rows in `changes` up to and including this entry's
    kind        INTEGER NOT NULL,
    version     INTEGER NOT NULL,
    operation   INTEGER NOT NULL,
    request     INTEGER NOT NULL,
    proposer    INTEGER NOT NULL,
    run         INTEGER NOT NULL,
    client      TEXT NOT NULL,
    path        BLOB NOT NULL,
    options     BLOB NOT NULL,
    value       BLOB NOT NULL
) STRICT;

-- One row for each changed key. Closing a segment adds the index changes_key(key, api).
CREATE TABLE changes(
    change              INTEGER PRIMARY KEY,  -- counts from 1 in each segment
    "index"             INTEGER NOT NULL,
    api                 INTEGER NOT NULL,     -- 2 or 3
    key                 BLOB NOT NULL,
    action              INTEGER NOT NULL,
    revision            INTEGER NOT NULL,     -- the v3 revision or the v2 index of the change
    created             INTEGER,              -- NULL: the key was removed
    modified            INTEGER,
    version             INTEGER,              -- v3: the version. v2: 1 for a directory, else 0
    expiry              INTEGER,              -- v3: the lease. v2: as nodes.expiration in tree.db. NULL: none
    previous_created    INTEGER,              -- NULL: the key did not exist
    previous_modified   INTEGER,
    previous_version    INTEGER,
    previous_expiry     INTEGER,
    value_change        INTEGER,              -- the row of `stored_values` that has the value; NULL: this change's own
    previous_change     INTEGER,              -- the row of `stored_values` that has the previous value; NULL: see previous_value
    options_start       INTEGER,              -- the value's place in log.options, from 1, for the further puts of a transaction
    options_length      INTEGER,
    value               BLOB,                 -- only if the segment has it nowhere else
    previous_value      BLOB                  -- likewise
) STRICT;

-- The values that changes may refer to. References do not chain, and an invalid one gives NULL.
CREATE VIEW stored_values AS
SELECT change,
       CASE WHEN options_start IS NULL THEN coalesce(changes.value, log.value)
           WHEN options_start > 0 AND options_length BETWEEN 1 AND length(options) - options_start + 1
           THEN substr(options, options_start, options_length) END AS value
FROM changes JOIN log USING ("index") WHERE created IS NOT NULL AND value_change IS NULL;

-- The view for the sqlite3 shell; see docs/sql.md.
CREATE VIEW history AS
SELECT changes."index",
       changes.revision,
       strftime('%Y-%m-%dT%H:%M:%S', time / 1000000000, 'unixepoch') || printf('.%09dZ', time % 1000000000) AS time,
       'v' || api AS api,
       CASE action
           WHEN 1 THEN 'set' WHEN 2 THEN 'create' WHEN 3 THEN 'update' WHEN 4 THEN 'compareAndSwap' WHEN 5 THEN 'delete'
           WHEN 6 THEN 'compareAndDelete' WHEN 7 THEN 'expire' WHEN 8 THEN 'refresh' WHEN 9 THEN 'put' WHEN 10 THEN 'revoke'
           ELSE 'action ' || action END AS action,
       CAST(key AS TEXT) AS key,
       CAST((SELECT value FROM stored_values AS stored WHERE stored.change = coalesce(changes.value_change, changes.change))
           AS TEXT) AS value,
       CAST(coalesce(previous_value, (SELECT value FROM stored_values AS stored WHERE stored.change = changes.previous_change))
           AS TEXT) AS previous_value,
       -- `client` is "user@address" or "address"; a user name may contain "@".
       CASE WHEN client GLOB '?*@@' THEN substr(client, 1, length(client) - 2)
           WHEN client GLOB '?*@?*' THEN substr(client, 1, length(rtrim(client, replace(client, '@', ''))) - 1) END AS user,
       CASE WHEN client GLOB '*@' THEN '@'
           ELSE substr(client, length(rtrim(client, replace(client, '@', ''))) + 1) END AS client,
       changes.key AS raw_key
FROM changes JOIN log USING ("index");
