-- Format 2 of a log segment, which is still empty. README.md explains the column `literals`.

ALTER TABLE changes ADD COLUMN literals INTEGER;

DROP VIEW history;
CREATE VIEW history AS
SELECT "index",
       revision,
       strftime('%Y-%m-%dT%H:%M:%S', time / 1000000000, 'unixepoch') || printf('.%09dZ', time % 1000000000) AS time,
       'v' || api AS api,
       CASE action
           WHEN 1 THEN 'set' WHEN 2 THEN 'create' WHEN 3 THEN 'update' WHEN 4 THEN 'compareAndSwap' WHEN 5 THEN 'delete'
           WHEN 6 THEN 'compareAndDelete' WHEN 7 THEN 'expire' WHEN 8 THEN 'refresh' WHEN 9 THEN 'put' WHEN 10 THEN 'revoke'
           ELSE 'action ' || action END AS action,
       CASE WHEN literals & 2 THEN quote(key) ELSE CAST(key AS TEXT) END AS key,
       CASE WHEN literals & 1 THEN quote(whole) ELSE CAST(whole AS TEXT) END AS value,
       CASE WHEN literals & 8 THEN quote(previous) ELSE CAST(previous AS TEXT) END AS previous_value,
       CASE WHEN address_start <= 2 THEN NULL
           WHEN literals & 4 THEN quote(substr(client, 1, address_start - 2))
           ELSE CAST(substr(client, 1, address_start - 2) AS TEXT) END AS user,
       CASE WHEN client = x'' THEN '' ELSE CAST(substr(client, address_start) AS TEXT) END AS client,
       key AS raw_key,
       whole AS raw_value,
       length(whole) AS size,
       previous AS raw_previous_value,
       length(previous) AS previous_size
FROM (
    SELECT changes."index", changes.revision, time, api, action, key, literals, CAST(client AS BLOB) AS client,
           (SELECT value FROM stored_values AS stored WHERE stored.change = coalesce(changes.value_change, changes.change))
               AS whole,
           coalesce(previous_value, (SELECT value FROM stored_values AS stored WHERE stored.change = changes.previous_change))
               AS previous,
           -- `client` is "user@address" or "address". A user's name may have any bytes, and the address may be "@".
           CASE WHEN substr(CAST(client AS BLOB), -1) = x'40' THEN length(CAST(client AS BLOB))
               ELSE length(CAST(rtrim(client, '0123456789.:[]abcdef' || replace(client, '@', '')) AS BLOB)) + 1 END
               AS address_start
    FROM changes JOIN log USING ("index")
);
