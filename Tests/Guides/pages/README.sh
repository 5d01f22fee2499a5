# shellcheck shell=bash
start_member --data-dir default.etcd
# The page restarts the member without flags, and the default ports may be in use.
restart_on_same_ports() {
    export ETCD_LISTEN_CLIENT_URLS=http://127.0.0.1:2379 ETCD_ADVERTISE_CLIENT_URLS=http://127.0.0.1:2379
    export ETCD_LISTEN_PEER_URLS=http://127.0.0.1:2380
}
# Otherwise the shell would report the kill in the output of some command.
forget_member() { disown -a; }
is_stopped() { prints 'not running' etcliteutl status default.etcd; }

before() {
    case $1 in
    sqlite3*) await_flush default.etcd ;;
    *'kill -9'*) forget_member ;;
    etcliteutl*) await is_stopped ;;
    'etclite '*) restart_on_same_ports ;;
    etclitectl*) await prints etcdserver curl http://127.0.0.1:2379/version ;;
    esac
}
