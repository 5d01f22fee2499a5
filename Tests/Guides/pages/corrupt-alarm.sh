# shellcheck shell=bash
start_cluster
stop_member
# The mark of a member that differs from the majority. DivergenceTests causes a real difference.
touch node-3.etcd/member/diverged
spawn etclite node-3 http://192.168.0.12:2379 http://192.168.0.12:2380
await prints CORRUPT etclitectl alarm list
