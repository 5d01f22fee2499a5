# shellcheck shell=bash
start_cluster
# All but node-1.
for job in $(jobs -p | tail -n 2); do
    # Otherwise the shell reports the kill at some later time, possibly in the output of a command.
    disown "$job"
    kill -KILL "$job"
done
await prints 'NO LEADER' curl http://192.168.0.10:2379/health
