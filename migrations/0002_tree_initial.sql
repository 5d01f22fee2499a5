-- tree.db: the state that results from applying the Raft log. It may lag behind log.db.

-- One row, updated in the same transaction as the data that it describes.
CREATE TABLE state(
    only            INTEGER PRIMARY KEY CHECK (only = 1),
    applied_index   INTEGER NOT NULL,            -- the last applied log entry
    applied_term    INTEGER NOT NULL,
    applied_time    INTEGER NOT NULL,            -- nanoseconds since 1970 UTC
    keys_index      INTEGER NOT NULL,            -- the v2 index (X-Etcd-Index)
    state_hash      TEXT NOT NULL,               -- an order-independent 128-bit hash of the current v2 and v3 keys
    cluster_version TEXT NOT NULL,
    history_events  INTEGER NOT NULL,            -- the number of v2 events to retain
    checksum        INTEGER,                     -- CRC32C of the counters, members, leases, users and roles; NULL before the first flush
    revision        INTEGER NOT NULL DEFAULT 1,  -- the current v3 revision
    compacted       INTEGER NOT NULL DEFAULT 0,  -- the oldest readable revision; 0 if never compacted
    change          INTEGER NOT NULL DEFAULT 0,  -- the latest revisions.change
    purged_revision INTEGER NOT NULL DEFAULT 0,  -- the last compaction whose rows are all deleted
    purged_change   INTEGER NOT NULL DEFAULT 0,  -- the change that the deletion of compacted rows has reached
    lease_clock     INTEGER NOT NULL DEFAULT 0,  -- milliseconds; advances only while there is a leader
    timeline        INTEGER NOT NULL DEFAULT 0,  -- distinguishes histories with the same cluster ID; 0 until assigned
    skipped_from    INTEGER NOT NULL DEFAULT 0,  -- the first revision that a restore skipped; 0 if none
    skipped_until   INTEGER NOT NULL DEFAULT 0,  -- the first revision after the skipped ones
    forget_entry    INTEGER NOT NULL DEFAULT 0,  -- the log entry of the last "etclitectl forget"; 0 if none
    forget_up_to    INTEGER NOT NULL DEFAULT 0,  -- the last log entry that no member may keep
    clock_steps     INTEGER NOT NULL DEFAULT 0,  -- the number of entries so far that stepped the time of day
    ttl_clock_offset INTEGER NOT NULL DEFAULT 0  -- the v2 TTL clock minus the time of day, in nanoseconds
) STRICT;

CREATE TABLE members(
    id          TEXT PRIMARY KEY,          -- 64 bits in hexadecimal
    name        TEXT NOT NULL,             -- empty until the member has started
    peer_urls   TEXT NOT NULL,             -- comma-separated
    client_urls TEXT NOT NULL,
    learner     INTEGER NOT NULL,
    removed     INTEGER NOT NULL,          -- the ID of a removed member is never reused
    alarms      TEXT NOT NULL DEFAULT ''   -- comma-separated
) STRICT;

-- The v2 keys and directories, without the root. The path is parent || '/' || name.
CREATE TABLE nodes(
    parent      TEXT NOT NULL,     -- empty at the top level
    name        TEXT NOT NULL,
    dir         INTEGER NOT NULL,
    value       TEXT NOT NULL,
    created     INTEGER NOT NULL,  -- createdIndex
    modified    INTEGER NOT NULL,  -- modifiedIndex
    expiration  INTEGER,           -- nanoseconds since 1970 UTC, plus state.ttl_clock_offset
    value_index INTEGER,           -- if not NULL, the value is in change_values
    PRIMARY KEY (parent, name)
) STRICT, WITHOUT ROWID;

CREATE INDEX nodes_expiration ON nodes(expiration) WHERE expiration IS NOT NULL;

-- The latest v2 events, for watches with a waitIndex.
CREATE TABLE events(
    "index"              INTEGER PRIMARY KEY,  -- the v2 index
    action               INTEGER NOT NULL,     -- the view v2_events has the names
    path                 TEXT NOT NULL,
    dir                  INTEGER NOT NULL,
    value                TEXT NOT NULL,
    created              INTEGER NOT NULL,
    expiration           INTEGER,
    previous_dir         INTEGER,              -- NULL if there was no previous node
    previous_value       TEXT,
    previous_created     INTEGER,
    previous_modified    INTEGER,
    previous_expiration  INTEGER,
    time                 INTEGER NOT NULL,
    refresh              INTEGER NOT NULL,
    value_index          INTEGER,              -- if not NULL, the value is in change_values
    previous_value_index INTEGER
) STRICT;

-- Long v2 values, stored once so that the rows of nodes and events stay small. A row is deleted with its last reference.
CREATE TABLE change_values(
    "index" INTEGER PRIMARY KEY,   -- the v2 index of the change that wrote the value
    value   TEXT NOT NULL
) STRICT;

CREATE TABLE event_only_values(
    "index" INTEGER PRIMARY KEY    -- a row of change_values whose node was deleted with its directory
) STRICT;

-- The v3 revisions: one row for each key that a revision changed.
CREATE TABLE revisions(
    change   INTEGER PRIMARY KEY,  -- a sequence number; compaction leaves gaps
    revision INTEGER NOT NULL,     -- mod_revision
    key      BLOB NOT NULL,
    created  INTEGER NOT NULL,     -- create_revision
    version  INTEGER NOT NULL,     -- 0 for a deletion
    lease    INTEGER NOT NULL,     -- 0 if none
    previous INTEGER NOT NULL,     -- the key's previous change; 0 if none
    depth    INTEGER NOT NULL,     -- the number of the key's changes, including this one
    jump     INTEGER NOT NULL,     -- a skew-binary skip pointer to an earlier change of the key; 0 if none
    time     INTEGER NOT NULL,     -- nanoseconds since 1970 UTC
    client   TEXT NOT NULL,        -- the client's user and address
    value    BLOB NOT NULL
) STRICT;

-- The current v3 keys. Counts and key listings read only this table.
CREATE TABLE newest(
    key      BLOB PRIMARY KEY,
    change   INTEGER NOT NULL,     -- the key's latest row in revisions
    revision INTEGER NOT NULL,
    created  INTEGER NOT NULL,
    version  INTEGER NOT NULL,
    lease    INTEGER NOT NULL,
    sum      INTEGER,              -- the checksum of a long value, which is only in revisions; NULL for a short value
    value    BLOB NOT NULL
) STRICT, WITHOUT ROWID;

CREATE INDEX newest_lease ON newest(lease) WHERE lease <> 0;

-- Tombstones of v3 keys, until they are compacted.
CREATE TABLE deleted(
    key    BLOB PRIMARY KEY,
    change INTEGER NOT NULL        -- the deletion's row in revisions
) STRICT, WITHOUT ROWID;

CREATE TABLE leases(
    id  INTEGER PRIMARY KEY,
    ttl INTEGER NOT NULL           -- the granted TTL in seconds, counted from the last keep-alive
) STRICT;

-- Remaining TTLs (--enable-lease-checkpoint). A new leader gives a lease without a row its full TTL.
CREATE TABLE lease_checkpoints(
    lease    INTEGER PRIMARY KEY,
    deadline INTEGER NOT NULL      -- the value of state.lease_clock at which the lease expires
) STRICT;

-- Authentication of the v2 API. The role root is built in.
CREATE TABLE v2_auth(
    only    INTEGER PRIMARY KEY CHECK (only = 1),
    enabled INTEGER NOT NULL       -- a missing row means 0
) STRICT;

CREATE TABLE v2_users(
    name      TEXT PRIMARY KEY,
    password  TEXT NOT NULL,       -- a bcrypt hash
    has_roles INTEGER NOT NULL     -- 0 if the list of roles is null rather than empty
) STRICT;

CREATE TABLE v2_user_roles(
    user     TEXT NOT NULL,
    position INTEGER NOT NULL,
    role     TEXT NOT NULL,        -- need not exist
    PRIMARY KEY (user, position)
) STRICT, WITHOUT ROWID;

CREATE TABLE v2_roles(
    name      TEXT PRIMARY KEY,
    has_read  INTEGER NOT NULL,    -- 0 if the list of patterns is null rather than empty
    has_write INTEGER NOT NULL
) STRICT;

-- The quotes, here and in v3_role_permissions, match those of a table that a restore has renamed.
CREATE TABLE "v2_role_permissions"(
    role     TEXT NOT NULL,
    type     TEXT NOT NULL,        -- read or write
    position INTEGER NOT NULL,
    pattern  TEXT NOT NULL,        -- a key, or a prefix followed by *
    PRIMARY KEY (role, type, position)
) STRICT, WITHOUT ROWID;

-- Authentication of the v3 API, which has its own users and roles. The role root has all permissions.
CREATE TABLE v3_auth(
    only     INTEGER PRIMARY KEY CHECK (only = 1),
    enabled  INTEGER NOT NULL,     -- a missing row means 0
    revision INTEGER NOT NULL      -- the auth revision
) STRICT;

CREATE TABLE v3_users(
    name     TEXT PRIMARY KEY,
    password TEXT                  -- a bcrypt hash; NULL for a user without a password
) STRICT;

CREATE TABLE v3_user_roles(
    user TEXT NOT NULL,
    role TEXT NOT NULL,
    PRIMARY KEY (user, role)
) STRICT, WITHOUT ROWID;

CREATE TABLE v3_roles(name TEXT PRIMARY KEY) STRICT;

CREATE TABLE "v3_role_permissions"(
    role      TEXT NOT NULL,
    position  INTEGER NOT NULL,
    type      TEXT NOT NULL,       -- read, write or readwrite
    key       BLOB NOT NULL,
    range_end BLOB NOT NULL,       -- exclusive; empty for a single key, and a zero byte for no end
    PRIMARY KEY (role, position)
) STRICT, WITHOUT ROWID;

-- The views for the sqlite3 shell; see docs/sql.md. Bytes that are not printable text appear as a literal, such as X'00FF'.
CREATE VIEW v2_keys AS
SELECT parent || '/' || name AS key,
       CASE WHEN value_index IS NULL THEN value
           ELSE (SELECT long.value FROM change_values AS long WHERE long."index" = value_index) END AS value,
       dir,
       created AS createdIndex,
       modified AS modifiedIndex,
       (expiration - ttl_clock_offset - CAST(strftime('%s', 'now') AS INTEGER) * 1000000000 + 999999999) / 1000000000 AS ttl,
       CASE WHEN expiration IS NOT NULL
           THEN strftime('%Y-%m-%dT%H:%M:%S', (expiration - ttl_clock_offset) / 1000000000, 'unixepoch')
               || printf('.%09dZ', (expiration - ttl_clock_offset) % 1000000000) END AS expiration,
       parent,
       name
FROM nodes CROSS JOIN state ON state.only = 1;

CREATE VIEW v2_events AS
SELECT "index" AS modifiedIndex,
       CASE action
           WHEN 1 THEN 'set' WHEN 2 THEN 'create' WHEN 3 THEN 'update' WHEN 4 THEN 'compareAndSwap'
           WHEN 5 THEN 'delete' WHEN 6 THEN 'compareAndDelete' WHEN 7 THEN 'expire' WHEN 8 THEN 'cluster'
           ELSE 'action ' || action END AS action,
       path AS key,
       CASE WHEN value_index IS NULL THEN value
           ELSE (SELECT long.value FROM change_values AS long WHERE long."index" = value_index) END AS value,
       dir,
       CASE WHEN previous_value_index IS NULL THEN previous_value
           ELSE (SELECT long.value FROM change_values AS long WHERE long."index" = previous_value_index) END AS prevValue,
       strftime('%Y-%m-%dT%H:%M:%S', time / 1000000000, 'unixepoch')
           || printf('.%09dZ', time % 1000000000) AS time
FROM events;

CREATE VIEW v2_permissions AS
SELECT user, role, type, pattern FROM v2_user_roles LEFT JOIN v2_role_permissions USING (role)
UNION ALL
SELECT '(guests)', role, type, pattern FROM v2_role_permissions WHERE role = 'guest';

CREATE VIEW v3_keys AS
SELECT CASE WHEN instr(newest.key, x'00') = 0
               AND CAST(newest.key AS TEXT) NOT GLOB '*[' || char(1, 45, 31, 127, 45, 159, 65533) || ']*'
           THEN CAST(newest.key AS TEXT) ELSE quote(newest.key) END AS key,
       CASE WHEN instr(revisions.value, x'00') = 0
               AND CAST(revisions.value AS TEXT) NOT GLOB '*[' || char(1, 45, 8, 14, 45, 31, 127, 45, 159, 65533) || ']*'
           THEN CAST(revisions.value AS TEXT) ELSE quote(revisions.value) END AS value,
       newest.created AS create_revision,
       newest.revision AS mod_revision,
       newest.version,
       CASE WHEN newest.lease <> 0 THEN printf('%016x', newest.lease) END AS lease,
       newest.key AS raw_key
FROM newest LEFT JOIN revisions ON revisions.change = newest.change;

CREATE VIEW v3_revisions AS
SELECT revision,
       CASE version WHEN 0 THEN 'DELETE' ELSE 'PUT' END AS type,
       CASE WHEN instr(key, x'00') = 0
               AND CAST(key AS TEXT) NOT GLOB '*[' || char(1, 45, 31, 127, 45, 159, 65533) || ']*'
           THEN CAST(key AS TEXT) ELSE quote(key) END AS key,
       CASE WHEN version = 0 THEN NULL
           WHEN instr(value, x'00') = 0
               AND CAST(value AS TEXT) NOT GLOB '*[' || char(1, 45, 8, 14, 45, 31, 127, 45, 159, 65533) || ']*'
           THEN CAST(value AS TEXT) ELSE quote(value) END AS value,
       created AS create_revision,
       version,
       CASE WHEN lease <> 0 THEN printf('%016x', lease) END AS lease,
       strftime('%Y-%m-%dT%H:%M:%S', time / 1000000000, 'unixepoch')
           || printf('.%09dZ', time % 1000000000) AS time,
       client
FROM revisions;

CREATE VIEW v3_leases AS
SELECT printf('%016x', id) AS id,
       ttl,
       (SELECT count(*) FROM newest WHERE newest.lease = leases.id AND newest.lease <> 0) AS keys
FROM leases;

CREATE VIEW v3_compaction AS
SELECT revision, compacted AS compact_revision, purged_revision FROM state;

CREATE VIEW v3_permissions AS
SELECT user,
       role,
       type,
       CASE WHEN key IS NULL THEN NULL
           WHEN instr(key, x'00') = 0
               AND CAST(key AS TEXT) NOT GLOB '*[' || char(1, 45, 31, 127, 45, 159, 65533) || ']*'
           THEN CAST(key AS TEXT) ELSE quote(key) END AS key,
       CASE WHEN range_end IS NULL THEN NULL
           WHEN instr(range_end, x'00') = 0
               AND CAST(range_end AS TEXT) NOT GLOB '*[' || char(1, 45, 31, 127, 45, 159, 65533) || ']*'
           THEN CAST(range_end AS TEXT) ELSE quote(range_end) END AS range_end
FROM v3_user_roles LEFT JOIN (
    SELECT role, type, key, range_end FROM v3_role_permissions WHERE role <> 'root'
    UNION ALL SELECT 'root', 'readwrite', x'', x'00'
) USING (role);
