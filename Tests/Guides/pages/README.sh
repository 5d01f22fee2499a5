# shellcheck shell=bash disable=SC1091,SC2154 # `run` writes the blocks, and common.sh sets `member`.
# The store of a Kubernetes cluster, for the query. Arguments: the field manager and the replicas.
scale() { put_object deployments/shop/web apps/v1 Deployment ",\"namespace\":\"shop\",\"managedFields\":[{\"manager\":\"$1\"}]" ",\"spec\":{\"replicas\":$2}"; }
start_member
scale helm 3
scale kubectl-edit 0
stop_member

start_member --data-dir default.etcd
# Otherwise the shell would report the kill.
disown -a
trap 'kill_jobs; kill -KILL "$member" 2>/dev/null || true' EXIT

# The page's pause may be too short on a machine that runs other tests.
sqlite3() {
    if [[ $* == *v3_keys ]]; then await_flush default.etcd; fi
    command sqlite3 "$@"
}

. blocks/sh-2 >session
prints '/config/colour\|blue.*delete +/config/colour.*1 restored' cat session
await prints 'not running' etcliteutl status default.etcd
. blocks/sh-3 >recovery
prints 'put /config/size large' cat recovery
for copy in restored replayed compacted; do prints large etcliteutl get $copy.etcd /config/size; done

# The page restarts the member without flags, and the default ports may be in use.
export ETCD_LISTEN_CLIENT_URLS=http://127.0.0.1:2379 ETCD_ADVERTISE_CLIENT_URLS=http://127.0.0.1:2379
export ETCD_LISTEN_PEER_URLS=http://127.0.0.1:2380

before() { if [[ $1 == etclitectl* ]]; then await prints etcdserver curl http://127.0.0.1:2379/version; fi; }
