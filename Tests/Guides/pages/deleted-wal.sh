# shellcheck shell=bash
start_member
put_keys
await_flush /var/lib/etclite
kill_jobs
rm /var/lib/etclite/member/log.db-wal
expect_failure verify
