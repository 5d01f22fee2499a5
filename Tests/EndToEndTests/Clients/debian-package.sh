#!/usr/bin/env bash
# Replaces Debian's etcd packages with ours in a new chroot, and runs the member as etcd.service would:
#   debian-package.sh ROOT PACKAGE PROGRAM MIRROR
# PROGRAM is the executable in the package. Run it as root in new mount and PID namespaces, so that nothing is left behind.
set -euo pipefail
root=$1 package=$2 program=$3 mirror=$4
export DEBIAN_FRONTEND=noninteractive LC_ALL=C PATH=$PATH:/usr/sbin:/sbin

fail() {
    echo "FAILED: $*"
    tail -20 "$root/log" 2>/dev/null
    exit 1
}
quietly() { "$@" >"$root.log" 2>&1 || fail "$*: $(tail -20 "$root.log")"; }
expect() { [ "$2" = "$1" ] || fail "expected '$1', got '$2'"; }

quietly debootstrap --variant=minbase --include=etcd-server,etcd-client "$(. /etc/os-release && echo "$VERSION_CODENAME")" "$root" "$mirror"
mount -t proc proc "$root/proc"
echo "127.0.0.1 localhost" >"$root/etc/hosts"
# A debug build needs the Swift libraries, which no package has.
ldd "$program" | sed -n 's/.*=> \(\/[^ ]*\) .*/\1/p' | grep '/swift/' | xargs -r cp --parents -t "$root" || true

# The member uses etcd's default ports, so it gets a network of its own.
unshare --net sleep infinity &
network=$!
while [ "$(readlink /proc/$network/ns/net)" = "$(readlink /proc/self/ns/net)" ]; do sleep 0.05; done
nsenter --net --target $network ip link set lo up
inside=(nsenter --net --target $network env -i PATH=/usr/sbin:/usr/bin chroot "$root")
etcdctl() { "${inside[@]}" etcdctl --command-timeout=30s "$@"; }

# Starts the installed unit's command with its user and environment.
start() {
    setting() { sed -n "s/^$1=-\{0,1\}//p" "$root/usr/lib/systemd/system/etcd.service" | sed "s/%H/$HOSTNAME/; s/%p/etcd/"; }
    local user
    user=$(setting User)
    "${inside[@]}" setpriv --reuid "$user" --regid "$user" --init-groups env $(setting Environment) \
        sh -ac "[ ! -e $(setting EnvironmentFile) ] || . $(setting EnvironmentFile); exec $(setting ExecStart)" >"$root/log" 2>&1 &
    member=$!
    for _ in $(seq 1200); do
        ! grep -qs "ready to serve client requests" "$root/log" || return 0
        kill -0 $member 2>/dev/null || break
        sleep 0.1
    done
    fail "the member did not start"
}
stop() {
    kill $member
    wait $member || true
    rm "$root/log"
}

start
expect OK "$(etcdctl put written by-etcd)"
stop
mv "$root/var/lib/etcd/default" "$root/var/lib/etcd/of-etcd"
defaults=$(cat "$root/etc/default/etcd")

cp "$package" "$root/etclite.deb"
quietly chroot "$root" apt-get install --yes --no-install-recommends /etclite.deb
grep -q "do not purge etcd-server" "$root.log" || fail "no warning about purging"
expect "$defaults" "$(cat "$root/etc/default/etcd")"
for name in etcd etcdctl etcdutl; do expect /usr/bin/etclite "$(chroot "$root" readlink -f /usr/bin/$name)"; done
chroot "$root" test -e /etc/systemd/system/multi-user.target.wants/etcd.service || fail "the unit is no longer enabled"

start
expect OK "$(etcdctl put greeting hello)"
expect hello "$(etcdctl get greeting --print-value-only)"
expect etcd "$(chroot "$root" stat -c %U /var/lib/etcd/default/member/log.db)"
quietly etcdctl snapshot save /snapshot.db
quietly chroot "$root" etcdutl snapshot status /snapshot.db
stop
echo "ok: Debian's /etc/default/etcd"

mv "$root/var/lib/etcd/default" "$root/var/lib/etcd/first"
mv "$root/var/lib/etcd/of-etcd" "$root/var/lib/etcd/default"
echo "ETCD_IMPORT_ETCD=true" >>"$root/etc/default/etcd"
start
expect by-etcd "$(etcdctl get written --print-value-only)"
stop
echo "ok: etcd's data"

# The settings that the file of earlier Debian releases listed as comments.
cat >"$root/etc/default/etcd" <<EOF
$defaults
ETCD_NAME="node-1"
ETCD_DATA_DIR="/var/lib/etcd/node-1"
ETCD_WAL_DIR=""
ETCD_SNAPSHOT_COUNT="100000"
ETCD_HEARTBEAT_INTERVAL="100"
ETCD_ELECTION_TIMEOUT="1000"
ETCD_LISTEN_PEER_URLS="http://localhost:2380"
ETCD_LISTEN_CLIENT_URLS="http://localhost:2379,http://localhost:4001"
ETCD_MAX_SNAPSHOTS="5"
ETCD_MAX_WALS="5"
ETCD_CORS=""
ETCD_QUOTA_BACKEND_BYTES="0"
ETCD_BACKEND_BATCH_LIMIT="0"
ETCD_MAX_TXN_OPS="128"
ETCD_MAX_REQUEST_BYTES="1572864"
ETCD_GRPC_KEEPALIVE_MIN_TIME="5s"
ETCD_INITIAL_ADVERTISE_PEER_URLS="http://localhost:2380"
ETCD_INITIAL_CLUSTER="node-1=http://localhost:2380"
ETCD_INITIAL_CLUSTER_STATE="new"
ETCD_INITIAL_CLUSTER_TOKEN="etcd-cluster"
ETCD_ADVERTISE_CLIENT_URLS="http://localhost:2379"
ETCD_DISCOVERY_FALLBACK="proxy"
ETCD_STRICT_RECONFIG_CHECK="false"
ETCD_AUTO_COMPACTION_RETENTION="0"
ETCD_ENABLE_V2="true"
ETCD_PROXY="off"
ETCD_PROXY_FAILURE_WAIT="5000"
ETCD_CERT_FILE=""
ETCD_CLIENT_CERT_AUTH="false"
ETCD_AUTO_TLS="false"
ETCD_PEER_CLIENT_CERT_AUTH="false"
ETCD_DEBUG="false"
ETCD_LOG_PACKAGE_LEVELS=""
ETCD_FORCE_NEW_CLUSTER="false"
ETCD_ENABLE_PPROF="false"
ETCD_METRICS="basic"
ETCD_AUTH_TOKEN="simple"
DAEMON_ARGS="--auto-compaction-mode periodic"
EOF
start
expect OK "$(etcdctl --endpoints localhost:4001 put greeting again)"
etcdctl member list | grep -q node-1 || fail "the name is not node-1"
stop
echo "ok: settings"

quietly chroot "$root" dpkg --purge etclite
[ -e "$root/var/lib/etcd/node-1/member/log.db" ] && [ ! -L "$root/usr/bin/etcd" ] || fail "purging removed the data, or left the programs"
echo "ok: purge"
