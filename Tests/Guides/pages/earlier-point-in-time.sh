# shellcheck shell=bash
command -v rclone || skip rclone
export RCLONE_CONFIG=/dev/null RCLONE_CONFIG_S3_TYPE=alias RCLONE_CONFIG_S3_REMOTE=/mnt/archive
start_member --archive-remote s3:backups/prod --archive-interval 1s
put_keys
etclitectl del --prefix /app/
await etcliteutl restore --archive-remote s3:backups/prod --to @4 --dry-run
stop_member
