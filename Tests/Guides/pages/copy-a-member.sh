# shellcheck shell=bash disable=SC2154 # common.sh sets `member`.
start_member
put_keys
await_flush /var/lib/etclite
# Otherwise the notes about the copy would be a matter of chance.
kill -STOP "$member"
cp -r /var/lib/etclite /mnt/copy
kill -CONT "$member"
