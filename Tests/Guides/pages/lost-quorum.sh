# shellcheck shell=bash
start_cluster
# All but node-1.
jobs -p | tail -n 2 | xargs kill -KILL
await prints 'NO LEADER' curl http://192.168.0.10:2379/health
