# shellcheck shell=bash
# The check rejects changes during a cluster's first seconds.
export ETCD_STRICT_RECONFIG_CHECK=false
ETCD_AUTO_JOIN=true start_cluster
survivors=node-1=http://192.168.0.10:2380,node-2=http://192.168.0.11:2380

lose_member() {
    kill -KILL "$member"
    wait "$member" 2>/dev/null || true
    rm -r "$1.etcd"
    await etclitectl put /app/colour blue
}

start_replacement() {
    spawn etclite "$1" "$2" "$3" --initial-cluster "$survivors,$1=$3" "${@:4}"
    member=$!
    await prints blue etclitectl --endpoints "$2" get /app/colour --consistency s
}

number=0
before() {
    case $((++number)) in
    1)
        lose_member node-3
        start_replacement node-3 http://192.168.0.12:2379 http://192.168.0.12:2380 --auto-join
        ;;
    2) lose_member node-3 ;;
    3) start_replacement node-4 http://192.168.0.13:2379 http://192.168.0.13:2380 --auto-join ;;
    4) lose_member node-4 ;;
    esac
    if [[ $1 == *status* ]]; then await prints '^Healthy: 3 of 3 members; can lose 1' etclitectl status; fi
}
