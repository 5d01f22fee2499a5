# shellcheck shell=bash
# The check rejects changes during a cluster's first seconds.
ETCD_STRICT_RECONFIG_CHECK=false start_cluster
stop_member
await etclitectl put /app/colour blue
