# shellcheck shell=bash
start_member --archive-dir /mnt/archive --archive-interval 1s
put_keys
await etcliteutl restore --archive /mnt/archive --to @3 --dry-run
stop_member
