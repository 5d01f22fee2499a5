# shellcheck shell=bash
# The start of each page's shell. `run` replaces the addresses, and moves the paths below var, mnt and etc into a temporary directory.
set -euo pipefail
mkdir -p /var/lib /var/tmp /var/log /mnt/archive
export ETCDCTL_ENDPOINTS=http://127.0.0.1:2379 ETCDCTL_COMMAND_TIMEOUT=60s ETCDCTL_DIAL_TIMEOUT=60s
export TMPDIR=/var/tmp no_proxy=127.0.0.1 LC_ALL=C

kill_jobs() {
    local job
    # The shell's own `kill`, because a minimal system has no other.
    { for job in $(jobs -p); do kill -KILL "$job" || true; done; wait; } 2>/dev/null
}
trap kill_jobs EXIT

skip() {
    echo "needs $1" >&2
    exit 77
}

# Repeats a command until it succeeds.
await() {
    local deadline=$((SECONDS + 90))
    until "$@" >awaited 2>&1; do
        if ((SECONDS > deadline)); then
            { echo "timed out: $*"; tail -n 5 awaited /var/log/*; } >&2
            exit 1
        fi
        sleep 0.1
    done
}

# prints PATTERN COMMAND...
prints() { [[ $("${@:2}" 2>&1) =~ $1 ]]; }

# Called with each command before it runs. A page replaces it to wait for something, or to do what its text describes.
before() { :; }

# Declares that the commands which match a pattern must fail. All others must succeed.
expect_failure() { failing=$1; }
failing='^$'

# step NUMBER COMMAND
step() {
    local outcome=succeeded expected=succeeded
    before "$2"
    eval "$2" >"output-$1" 2>&1 <<<y || outcome=failed
    if [[ $2 =~ $failing ]]; then expected=failed; fi
    if [ $outcome != $expected ]; then
        { echo "$2 $outcome:"; cat "output-$1"; } >&2
        exit 1
    fi
}

# spawn PROGRAM NAME CLIENT_URL PEER_URL FLAG...
spawn() {
    "$1" --name "$2" --listen-client-urls "$3" --advertise-client-urls "$3" \
        --listen-peer-urls "$4" --initial-advertise-peer-urls "$4" "${@:5}" >>"/var/log/$2" 2>&1 &
}

# The cluster version is the last log entry of a start, so the indexes after it are the same in each run.
await_version() { await prints '"etcdcluster":"3' curl http://127.0.0.1:2379/version; }

# Starts a cluster of one, with further flags.
# shellcheck disable=SC2120 # The pages pass the flags.
start_member() {
    spawn etclite default http://127.0.0.1:2379 http://127.0.0.1:2380 --data-dir /var/lib/etclite "$@"
    member=$!
    await etclitectl endpoint health
    await_version
}

stop_member() {
    kill "$member"
    wait "$member" || true
}

start_etcd() {
    for program in etcd etcdctl; do command -v $program || skip $program; done
    spawn etcd default http://127.0.0.1:2379 http://127.0.0.1:2380 --data-dir /var/lib/etcd \
        --initial-cluster default=http://127.0.0.1:2380
    member=$!
    await etcdctl endpoint health
    await_version
}

cluster=node-1=http://192.168.0.10:2380,node-2=http://192.168.0.11:2380,node-3=http://192.168.0.12:2380

# Starts three members. `stop_member` stops node-3.
start_cluster() {
    spawn etclite node-1 http://192.168.0.10:2379 http://192.168.0.10:2380 --initial-cluster $cluster
    spawn etclite node-2 http://192.168.0.11:2379 http://192.168.0.11:2380 --initial-cluster $cluster
    spawn etclite node-3 http://192.168.0.12:2379 http://192.168.0.12:2380 --initial-cluster $cluster
    member=$!
    ETCDCTL_ENDPOINTS=http://192.168.0.10:2379,http://192.168.0.11:2379,http://192.168.0.12:2379 await etclitectl endpoint health
    ETCDCTL_ENDPOINTS=http://192.168.0.10:2379
    await prints '(, started, .*){3}' etclitectl member list
}

put_keys() {
    etclitectl put /app/colour blue
    etclitectl put /app/size large
}

# put_large KEY BYTES
put_large() { head -c "$2" /dev/zero | tr '\0' x | etclitectl put "$1"; }

# Waits until the tree.db of a data directory has all that the member has applied.
await_flush() {
    local index
    index=$(etclitectl endpoint status -w fields | awk '/"RaftIndex"/ { print $3 }')
    await prints '^1$' sqlite3 -readonly "$1/member/tree.db" "select applied_index >= $index from state"
}

# Leaves a stopped member in whose tree.db one value is overwritten.
corrupt_member() {
    local file=/var/lib/etclite/member/tree.db offset
    start_member
    put_keys
    stop_member
    offset=$(grep -abo blue $file | sed -n '1s/:.*//p')
    printf glue | dd of=$file bs=1 seek="$offset" conv=notrunc status=none
}

# Stores an object as kube-apiserver does with JSON: put_object KEY API_VERSION KIND [,METADATA] [,FIELDS]. Its UID is its key.
put_object() {
    etclitectl put "/registry/$1" \
        "{\"apiVersion\":\"$2\",\"kind\":\"$3\",\"metadata\":{\"name\":\"${1##*/}\",\"uid\":\"$1\"${4-}}${5-}}"
}

# Makes the writes of a namespace's life, up to `kubectl delete namespace shop`.
delete_namespace() {
    put_object namespaces/shop v1 Namespace
    put_object configmaps/shop/settings v1 ConfigMap
    put_object secrets/shop/login v1 Secret
    put_object namespaces/shop v1 Namespace ",\"deletionTimestamp\":\"$(date -u +%FT%TZ)\""
    for key in configmaps/shop/settings secrets/shop/login namespaces/shop; do etclitectl del /registry/$key; done
}

# Waits until `kube deleted` no longer expects further deletions.
await_end_of_burst() { await prints $'--until [0-9]+\n' etclitectl kube deleted; }

# Starts a member, and keeps its disk full with the file `dump`.
start_member_on_full_disk() {
    mkdir /var/lib/etclite
    mount -t tmpfs -o size=64m,mode=700 tmpfs /var/lib/etclite 2>/dev/null || skip "permission to mount"
    trap 'kill_jobs; umount -l /var/lib/etclite' EXIT
    # Whether the NOSPACE alarm could still be written would be a matter of chance.
    ETCD_QUOTA_BACKEND_BYTES=-1 start_member
    # The member reclaims space of its own before it rejects a write.
    while sleep 0.05; do cat /dev/zero >>/var/lib/etclite/dump || true; done 2>/dev/null &
    await prints 'space exceeded' put_large /large 1000000
}
