# shellcheck shell=bash
start_member --archive-dir /mnt/archive --archive-interval 1s
put_keys
etclitectl del --prefix /app/
await etcliteutl restore --archive /mnt/archive --to @4 --dry-run
stop_member
