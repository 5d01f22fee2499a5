# shellcheck shell=bash
start_member
etclitectl put /app/config/colour blue
etclitectl put /jobs/state/1 running
for key in 1 2 3 4 5; do put_large /jobs/logs/$key 500000; done
