# shellcheck shell=bash
start_member
put_keys
etclitectl del --prefix /app/
