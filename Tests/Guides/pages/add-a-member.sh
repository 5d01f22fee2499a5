# shellcheck shell=bash
spawn etclite node-1 http://192.168.0.10:2379 http://192.168.0.10:2380 --initial-cluster node-1=http://192.168.0.10:2380
export ETCDCTL_ENDPOINTS=http://192.168.0.10:2379
await etclitectl endpoint health

before() {
    if [[ $1 != ID=* ]]; then return; fi
    spawn etclite node-2 http://192.168.0.11:2379 http://192.168.0.11:2380 --initial-cluster-state existing \
        --initial-cluster node-1=http://192.168.0.10:2380,node-2=http://192.168.0.11:2380
    await curl -f http://192.168.0.11:2379/health
    await prints node-2 etclitectl member list
}
