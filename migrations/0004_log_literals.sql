-- Format 2 of log.db: the view shows bytes that are not text as literals. README.md explains the column `literals`, and why it
-- is added in this way.

PRAGMA writable_schema = ON;
UPDATE sqlite_schema SET sql = 'CREATE TABLE log(
    "index" INTEGER PRIMARY KEY, term INTEGER NOT NULL, kind INTEGER NOT NULL, version INTEGER NOT NULL,
    operation INTEGER NOT NULL, path TEXT NOT NULL, value TEXT NOT NULL, options BLOB NOT NULL,
    time INTEGER NOT NULL, client TEXT NOT NULL, request INTEGER NOT NULL, proposer INTEGER NOT NULL,
    run INTEGER NOT NULL, checksum INTEGER NOT NULL, literals INTEGER
) STRICT' WHERE type = 'table' AND name = 'log';
PRAGMA writable_schema = RESET;

DROP VIEW entries;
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
       CASE WHEN coalesce(literals & 2, instr(CAST(path AS BLOB), x'00')
               OR path GLOB '*[' || char(1, 45, 31, 127, 45, 159, 65533) || ']*')
           THEN quote(CAST(path AS BLOB)) ELSE path END AS key,
       CASE WHEN coalesce(literals & 1, instr(CAST(value AS BLOB), x'00')
               OR value GLOB '*[' || char(1, 45, 8, 14, 45, 31, 127, 45, 159, 65533) || ']*')
           THEN quote(CAST(value AS BLOB)) ELSE value END AS value,
       strftime('%Y-%m-%dT%H:%M:%S', time / 1000000000, 'unixepoch')
           || printf('.%09dZ', time % 1000000000) AS time,
       CASE WHEN coalesce(literals & 4, instr(CAST(client AS BLOB), x'00')
               OR client GLOB '*[' || char(1, 45, 31, 127, 45, 159, 65533) || ']*')
           THEN quote(CAST(client AS BLOB)) ELSE client END AS client,
       CAST(value AS BLOB) AS raw_value,
       length(CAST(value AS BLOB)) AS size
FROM log;
