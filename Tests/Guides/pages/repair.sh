# shellcheck shell=bash
# A fixed URL gives a fixed member ID, whose length decides how `status` aligns its lines.
start_member --initial-advertise-peer-urls http://localhost:2380
put_keys
curl http://127.0.0.1:2379/v2/keys/message -X PUT -d value=hello
etclitectl del --prefix /app/s
stop_member
