-- log.db: the Raft log, the hard state and the member's identity. Every commit is fsynced.

CREATE TABLE identity(
    only       INTEGER PRIMARY KEY CHECK (only = 1),
    member_id  TEXT NOT NULL,      -- 64 bits in hexadecimal, as etcd prints it
    cluster_id TEXT NOT NULL,
    created    TEXT NOT NULL,      -- UTC
    origin     TEXT NOT NULL,      -- how the directory was created, such as "new cluster" or "joined"
    checksum   INTEGER NOT NULL    -- CRC32C of member_id, cluster_id and origin
) STRICT;

-- Raft's persistent state (Raft thesis, figure 3.1).
CREATE TABLE hard_state(
    only     INTEGER PRIMARY KEY CHECK (only = 1),
    term     INTEGER NOT NULL,
    vote     TEXT NOT NULL,        -- a member ID, or empty
    "commit" INTEGER NOT NULL,     -- a lower bound of the commit index
    checksum INTEGER NOT NULL      -- CRC32C of term, vote and commit
) STRICT;

CREATE TABLE log(
    "index"   INTEGER PRIMARY KEY,
    term      INTEGER NOT NULL,
    kind      INTEGER NOT NULL,    -- 0 empty, 1 v2 store, 2 membership, 3 v2 auth, 4 v3 store, 5 v3 auth, 6 clock step
    version   INTEGER NOT NULL,    -- of the payload format
    operation INTEGER NOT NULL,    -- the view "entries" has the names
    path      TEXT NOT NULL,
    value     TEXT NOT NULL,
    options   BLOB NOT NULL,       -- the remaining fields of the request
    time      INTEGER NOT NULL,    -- nanoseconds since 1970 UTC
    client    TEXT NOT NULL,       -- the client's user and address
    request   INTEGER NOT NULL,    -- the number of the request within its proposer and run
    proposer  INTEGER NOT NULL,    -- the member that waits for the result, or 0; printf('%x', proposer) gives its ID
    run       INTEGER NOT NULL,    -- the random ID of that member's process
    checksum  INTEGER NOT NULL     -- CRC32C of this row, seeded with the checksum of the previous row
) STRICT;

-- Start-up finds the membership changes without scanning the log.
CREATE INDEX log_membership ON log("index") WHERE kind = 2;

-- The latest points of log compaction.
CREATE TABLE snapshots(
    "index"      INTEGER PRIMARY KEY,  -- the last compacted entry
    term         INTEGER NOT NULL,
    checksum     INTEGER NOT NULL,     -- log.checksum of that entry
    created      TEXT NOT NULL,        -- UTC
    row_checksum INTEGER NOT NULL      -- CRC32C of index, term and checksum
) STRICT;

-- Has a row while a received snapshot replaces tree.db, so that start-up can finish the installation.
CREATE TABLE install(
    only       INTEGER PRIMARY KEY CHECK (only = 1),
    "index"    INTEGER NOT NULL,   -- the last entry that the snapshot includes
    term       INTEGER NOT NULL,
    state_hash TEXT NOT NULL,      -- of the snapshot
    created    TEXT NOT NULL       -- UTC
) STRICT;

-- The view for the sqlite3 shell; see docs/sql.md.
CREATE VIEW entries AS
SELECT "index",
       term,
       CASE kind WHEN 0 THEN 'empty' WHEN 1 THEN 'v2' WHEN 2 THEN 'membership' WHEN 3 THEN 'v2Auth'
           WHEN 4 THEN 'v3' WHEN 5 THEN 'v3Auth' WHEN 6 THEN 'clock'
           ELSE 'kind ' || kind END AS kind,
       CASE kind
           WHEN 1 THEN CASE operation
               WHEN 1 THEN 'set' WHEN 2 THEN 'create' WHEN 3 THEN 'createInOrder' WHEN 4 THEN 'update'
               WHEN 5 THEN 'compareAndSwap' WHEN 6 THEN 'delete' WHEN 7 THEN 'compareAndDelete' WHEN 8 THEN 'expire'
               ELSE 'operation ' || operation END
           WHEN 2 THEN CASE operation
               WHEN 1 THEN 'addMember' WHEN 2 THEN 'removeMember' WHEN 3 THEN 'updateMember' WHEN 4 THEN 'publish'
               WHEN 5 THEN 'clusterVersion' ELSE 'operation ' || operation END
           WHEN 3 THEN CASE operation
               WHEN 1 THEN 'createUser' WHEN 2 THEN 'setUser' WHEN 3 THEN 'updateUser' WHEN 4 THEN 'deleteUser'
               WHEN 5 THEN 'createRole' WHEN 6 THEN 'updateRole' WHEN 7 THEN 'deleteRole' WHEN 8 THEN 'enable'
               WHEN 9 THEN 'disable' ELSE 'operation ' || operation END
           WHEN 4 THEN CASE operation
               WHEN 1 THEN 'put' WHEN 2 THEN 'delete' WHEN 3 THEN 'txn' WHEN 4 THEN 'range' WHEN 5 THEN 'compact'
               WHEN 6 THEN 'grant' WHEN 7 THEN 'revoke' WHEN 8 THEN 'expire' WHEN 12 THEN 'forget'
               ELSE 'operation ' || operation END
           WHEN 5 THEN CASE operation
               WHEN 1 THEN 'addUser' WHEN 2 THEN 'changePassword' WHEN 3 THEN 'deleteUser' WHEN 4 THEN 'grantRole'
               WHEN 5 THEN 'revokeRole' WHEN 6 THEN 'addRole' WHEN 7 THEN 'deleteRole' WHEN 8 THEN 'grantRange'
               WHEN 9 THEN 'revokeRange' WHEN 10 THEN 'enable' WHEN 11 THEN 'disable' WHEN 12 THEN 'logIn'
               ELSE 'operation ' || operation END
           WHEN 6 THEN 'step'
           ELSE '' END AS operation,
       path AS key,
       value,
       strftime('%Y-%m-%dT%H:%M:%S', time / 1000000000, 'unixepoch')
           || printf('.%09dZ', time % 1000000000) AS time,
       client
FROM log;
