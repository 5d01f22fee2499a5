-- Format 2 of tree.db. README.md explains the column `literals`, and why it is added in this way.

-- A `QuotaRecord`. Format 1 keeps it in the header.
ALTER TABLE state ADD COLUMN quota_record INTEGER;
UPDATE state SET quota_record = (SELECT user_version FROM pragma_user_version);

-- 1 if an operator has raised the member's NOSPACE alarm. Otherwise that alarm is the quota's.
ALTER TABLE members ADD COLUMN operator_alarm INTEGER;

-- Since when each user has been allowed to read all that it may read now.
CREATE TABLE readers(
    api   INTEGER NOT NULL,        -- 2 or 3
    user  BLOB NOT NULL,           -- empty for the guests of the v2 API
    since INTEGER NOT NULL,        -- the v2 index or the v3 revision
    PRIMARY KEY (api, user)
) STRICT, WITHOUT ROWID;

-- The users, roles, keys and patterns of both APIs that the views show as literals.
CREATE TABLE literal_names(name BLOB PRIMARY KEY) STRICT, WITHOUT ROWID;

-- CREATE INDEX would read all nodes to find that none qualifies. So this empty b-tree becomes the index.
CREATE TABLE nodes_literal(unused PRIMARY KEY) WITHOUT ROWID;

PRAGMA writable_schema = ON;
UPDATE sqlite_schema SET sql = 'CREATE TABLE nodes(
    parent TEXT NOT NULL, name TEXT NOT NULL, dir INTEGER NOT NULL, value TEXT NOT NULL, created INTEGER NOT NULL,
    modified INTEGER NOT NULL, expiration INTEGER, value_index INTEGER, literals INTEGER, PRIMARY KEY (parent, name)
) STRICT, WITHOUT ROWID' WHERE type = 'table' AND name = 'nodes';
UPDATE sqlite_schema SET sql = 'CREATE TABLE events(
    "index" INTEGER PRIMARY KEY, action INTEGER NOT NULL, path TEXT NOT NULL, dir INTEGER NOT NULL,
    value TEXT NOT NULL, created INTEGER NOT NULL, expiration INTEGER, previous_dir INTEGER, previous_value TEXT,
    previous_created INTEGER, previous_modified INTEGER, previous_expiration INTEGER, time INTEGER NOT NULL,
    refresh INTEGER NOT NULL, value_index INTEGER, previous_value_index INTEGER, literals INTEGER
) STRICT' WHERE type = 'table' AND name = 'events';
UPDATE sqlite_schema SET sql = 'CREATE TABLE revisions(
    change INTEGER PRIMARY KEY, revision INTEGER NOT NULL, key BLOB NOT NULL, created INTEGER NOT NULL,
    version INTEGER NOT NULL, lease INTEGER NOT NULL, previous INTEGER NOT NULL, depth INTEGER NOT NULL,
    jump INTEGER NOT NULL, time INTEGER NOT NULL, client TEXT NOT NULL, value BLOB NOT NULL, literals INTEGER
) STRICT' WHERE type = 'table' AND name = 'revisions';
UPDATE sqlite_schema SET sql = 'CREATE TABLE newest(
    key BLOB PRIMARY KEY, change INTEGER NOT NULL, revision INTEGER NOT NULL, created INTEGER NOT NULL,
    version INTEGER NOT NULL, lease INTEGER NOT NULL, sum INTEGER, value BLOB NOT NULL, literals INTEGER
) STRICT, WITHOUT ROWID' WHERE type = 'table' AND name = 'newest';
UPDATE sqlite_schema SET type = 'index', tbl_name = 'nodes',
    sql = 'CREATE INDEX nodes_literal ON nodes(parent) WHERE literals & 2' WHERE name = 'nodes_literal';
PRAGMA writable_schema = RESET;

-- The first half of the union passes `parent` and `name` on unchanged, so that a condition on them uses the primary key.
DROP VIEW v2_keys;
CREATE VIEW v2_keys AS
SELECT CASE WHEN coalesce(literals & 2, instr(CAST(path AS BLOB), x'00')
               OR path GLOB '*[' || char(1, 45, 31, 127, 45, 159, 65533) || ']*')
           THEN quote(CAST(path AS BLOB)) ELSE path END AS key,
       CASE WHEN coalesce(literals & 1, instr(CAST(whole AS BLOB), x'00')
               OR whole GLOB '*[' || char(1, 45, 8, 14, 45, 31, 127, 45, 159, 65533) || ']*')
           THEN quote(CAST(whole AS BLOB)) ELSE whole END AS value,
       dir,
       created AS createdIndex,
       modified AS modifiedIndex,
       (expiration - ttl_clock_offset - CAST(strftime('%s', 'now') AS INTEGER) * 1000000000 + 999999999) / 1000000000 AS ttl,
       CASE WHEN expiration IS NOT NULL
           THEN strftime('%Y-%m-%dT%H:%M:%S', (expiration - ttl_clock_offset) / 1000000000, 'unixepoch')
               || printf('.%09dZ', (expiration - ttl_clock_offset) % 1000000000) END AS expiration,
       parent,
       name,
       CAST(whole AS BLOB) AS raw_value,
       length(CAST(whole AS BLOB)) AS size
FROM (
    SELECT *, stored_parent || '/' || stored_name AS path, (SELECT ttl_clock_offset FROM state) AS ttl_clock_offset,
           CASE WHEN value_index IS NULL THEN value
               ELSE (SELECT long.value FROM change_values AS long WHERE long."index" = value_index) END AS whole
    FROM (
        SELECT *, parent AS stored_parent, name AS stored_name FROM nodes WHERE NOT coalesce(literals & 2, 0)
        UNION ALL
        SELECT CAST(CASE WHEN literals & 16 THEN quote(CAST(parent AS BLOB)) ELSE parent END AS TEXT),
               CAST(CASE WHEN literals & 32 THEN quote(CAST(name AS BLOB)) ELSE name END AS TEXT),
               dir, value, created, modified, expiration, value_index, literals, parent, name
        FROM nodes INDEXED BY nodes_literal WHERE literals & 2
    )
);

DROP VIEW v2_events;
CREATE VIEW v2_events AS
SELECT "index" AS modifiedIndex,
       CASE action
           WHEN 1 THEN 'set' WHEN 2 THEN 'create' WHEN 3 THEN 'update' WHEN 4 THEN 'compareAndSwap'
           WHEN 5 THEN 'delete' WHEN 6 THEN 'compareAndDelete' WHEN 7 THEN 'expire' WHEN 8 THEN 'cluster'
           ELSE 'action ' || action END AS action,
       CASE WHEN coalesce(literals & 2, instr(CAST(path AS BLOB), x'00')
               OR path GLOB '*[' || char(1, 45, 31, 127, 45, 159, 65533) || ']*')
           THEN quote(CAST(path AS BLOB)) ELSE path END AS key,
       CASE WHEN coalesce(literals & 1, instr(CAST(whole AS BLOB), x'00')
               OR whole GLOB '*[' || char(1, 45, 8, 14, 45, 31, 127, 45, 159, 65533) || ']*')
           THEN quote(CAST(whole AS BLOB)) ELSE whole END AS value,
       dir,
       CASE WHEN coalesce(literals & 8, instr(CAST(previous AS BLOB), x'00')
               OR previous GLOB '*[' || char(1, 45, 8, 14, 45, 31, 127, 45, 159, 65533) || ']*')
           THEN quote(CAST(previous AS BLOB)) ELSE previous END AS prevValue,
       strftime('%Y-%m-%dT%H:%M:%S', time / 1000000000, 'unixepoch')
           || printf('.%09dZ', time % 1000000000) AS time,
       CAST(whole AS BLOB) AS raw_value,
       length(CAST(whole AS BLOB)) AS size,
       CAST(previous AS BLOB) AS raw_previous_value,
       length(CAST(previous AS BLOB)) AS previous_size
FROM (
    SELECT *,
           CASE WHEN value_index IS NULL THEN value
               ELSE (SELECT long.value FROM change_values AS long WHERE long."index" = value_index) END AS whole,
           CASE WHEN previous_value_index IS NULL THEN previous_value
               ELSE (SELECT long.value FROM change_values AS long WHERE long."index" = previous_value_index) END AS previous
    FROM events
);

DROP VIEW v2_permissions;
CREATE VIEW v2_permissions AS
SELECT CASE WHEN CAST(user AS BLOB) IN literal_names THEN quote(CAST(user AS BLOB)) ELSE CAST(user AS TEXT) END AS user,
       CASE WHEN CAST(role AS BLOB) IN literal_names THEN quote(CAST(role AS BLOB)) ELSE CAST(role AS TEXT) END AS role,
       type,
       CASE WHEN CAST(pattern AS BLOB) IN literal_names THEN quote(CAST(pattern AS BLOB)) ELSE CAST(pattern AS TEXT) END AS pattern
FROM (
    SELECT user, role, type, pattern FROM v2_user_roles LEFT JOIN v2_role_permissions USING (role)
    UNION ALL
    SELECT '(guests)', role, type, pattern FROM v2_role_permissions WHERE role = 'guest'
);

DROP VIEW v3_keys;
CREATE VIEW v3_keys AS
SELECT CASE WHEN coalesce(newest.literals & 2, instr(newest.key, x'00')
               OR CAST(newest.key AS TEXT) GLOB '*[' || char(1, 45, 31, 127, 45, 159, 65533) || ']*')
           THEN quote(newest.key) ELSE CAST(newest.key AS TEXT) END AS key,
       CASE WHEN coalesce(revisions.literals & 1, instr(revisions.value, x'00')
               OR CAST(revisions.value AS TEXT) GLOB '*[' || char(1, 45, 8, 14, 45, 31, 127, 45, 159, 65533) || ']*')
           THEN quote(revisions.value) ELSE CAST(revisions.value AS TEXT) END AS value,
       newest.created AS create_revision,
       newest.revision AS mod_revision,
       newest.version,
       CASE WHEN newest.lease <> 0 THEN printf('%016x', newest.lease) END AS lease,
       newest.key AS raw_key,
       revisions.value AS raw_value,
       length(revisions.value) AS size
FROM newest LEFT JOIN revisions ON revisions.change = newest.change;

DROP VIEW v3_revisions;
CREATE VIEW v3_revisions AS
SELECT revision,
       CASE version WHEN 0 THEN 'DELETE' ELSE 'PUT' END AS type,
       CASE WHEN coalesce(literals & 2, instr(key, x'00')
               OR CAST(key AS TEXT) GLOB '*[' || char(1, 45, 31, 127, 45, 159, 65533) || ']*')
           THEN quote(key) ELSE CAST(key AS TEXT) END AS key,
       CASE WHEN version = 0 THEN NULL
           WHEN coalesce(literals & 1, instr(value, x'00')
               OR CAST(value AS TEXT) GLOB '*[' || char(1, 45, 8, 14, 45, 31, 127, 45, 159, 65533) || ']*')
           THEN quote(value) ELSE CAST(value AS TEXT) END AS value,
       created AS create_revision,
       version,
       CASE WHEN lease <> 0 THEN printf('%016x', lease) END AS lease,
       strftime('%Y-%m-%dT%H:%M:%S', time / 1000000000, 'unixepoch')
           || printf('.%09dZ', time % 1000000000) AS time,
       CASE WHEN coalesce(literals & 4, instr(CAST(client AS BLOB), x'00')
               OR client GLOB '*[' || char(1, 45, 31, 127, 45, 159, 65533) || ']*')
           THEN quote(CAST(client AS BLOB)) ELSE client END AS client,
       CASE WHEN version <> 0 THEN value END AS raw_value,
       CASE WHEN version <> 0 THEN length(value) END AS size
FROM revisions;

DROP VIEW v3_permissions;
CREATE VIEW v3_permissions AS
SELECT CASE WHEN CAST(user AS BLOB) IN literal_names THEN quote(CAST(user AS BLOB)) ELSE CAST(user AS TEXT) END AS user,
       CASE WHEN CAST(role AS BLOB) IN literal_names THEN quote(CAST(role AS BLOB)) ELSE CAST(role AS TEXT) END AS role,
       type,
       CASE WHEN key IN literal_names THEN quote(key) ELSE CAST(key AS TEXT) END AS key,
       CASE WHEN range_end = x'00' OR range_end IN literal_names THEN quote(range_end) ELSE CAST(range_end AS TEXT) END AS range_end
FROM v3_user_roles LEFT JOIN (
    SELECT role, type, key, range_end FROM v3_role_permissions WHERE role <> 'root'
    UNION ALL SELECT 'root', 'readwrite', x'', x'00'
) USING (role);
