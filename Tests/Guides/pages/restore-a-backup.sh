# shellcheck shell=bash disable=SC2154 # common.sh sets `cluster`.
export ETCDCTL_ENDPOINTS=http://192.168.0.10:2379

# The page's host is node-1.
chown() { :; }
systemctl() { spawn etclite node-1 http://192.168.0.10:2379 http://192.168.0.10:2380 --data-dir /var/lib/etclite; }

systemctl
# shellcheck disable=SC2034 # For `stop_member`.
member=$!
await etclitectl endpoint health
await prints '"etcdcluster":"3' curl http://192.168.0.10:2379/version
put_keys
etcliteutl backup --endpoints http://192.168.0.10:2379 today.db

# restore_and_start NAME CLIENT_URL PEER_URL
restore_and_start() {
    etcliteutl restore today.db --data-dir "$1.etcd" --name "$1" --initial-advertise-peer-urls "$3" --initial-cluster "$cluster"
    spawn etclite "$@"
}

before() {
    case $1 in
    'etcliteutl restore'*)
        stop_member
        rm -r /var/lib/etclite/member
        ;;
    'etclitectl status'*)
        restore_and_start node-2 http://192.168.0.11:2379 http://192.168.0.11:2380
        restore_and_start node-3 http://192.168.0.12:2379 http://192.168.0.12:2380
        await etclitectl status --check
        ;;
    esac
}
