# shellcheck shell=bash
start_member --quota-backend-bytes 2000000
# Flushed writes count exactly, so that the alarm does not clear itself.
for key in 1 2 3; do
    put_large /jobs/$key 400000
    await_flush /var/lib/etclite
done
await prints 'space exceeded' put_large /jobs/4 1400000
await prints NOSPACE etclitectl alarm list
