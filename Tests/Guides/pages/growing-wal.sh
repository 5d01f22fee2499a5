# shellcheck shell=bash
ETCLITE_READER_WARNING_BYTES=1000000 ETCLITE_TREE_CHECKPOINT_BYTES=1000000 start_member
mkfifo queries
sqlite3 -readonly /var/lib/etclite/member/tree.db <queries >rows &
exec 3>queries
echo 'begin; select count(*) from v3_keys;' >&3
await test -s rows

write_and_find_warning() { put_large /large 1000000 && grep sqlite3 /var/log/default; }
await write_and_find_warning

journalctl() { cat /var/log/default; }
