# shellcheck shell=bash disable=SC1091 # `run` writes the blocks.
for program in openssl rclone; do command -v $program || skip $program; done
if command -v promtool; then
    cp "$REPOSITORY/tools/packaging/monitoring/alerts.yml" blocks
    promtool check config blocks/yaml-2
fi
. blocks/sh-1
export RCLONE_CONFIG_S3_TYPE=alias RCLONE_CONFIG_S3_REMOTE=/mnt/archive

# configure NAME PEER CLIENT METRICS: does the edits of the text, with a directory for each host.
configure() {
    mkdir -p "/etc/etclite/$1"
    cp "$1"/* "/etc/etclite/$1"
    sed -e "1,6{s/node-1/$1/; s/192.168.0.10:2380/$2/; s/192.168.0.10:2379/$3/; s/192.168.0.10:2381/$4/}" \
        -e "s|/etc/etclite|&/$1|; s|/var/lib/etclite|&/$1|; \$a archive-interval: 1s" blocks/yaml-1 >"$1.yml"
}
configure node-1 192.168.0.10:2380 192.168.0.10:2379 192.168.0.10:2381
configure node-2 192.168.0.11:2380 192.168.0.11:2379 192.168.0.11:2381
configure node-3 192.168.0.12:2380 192.168.0.12:2379 192.168.0.12:2381

start_hosts() {
    for name in node-1 node-2 node-3; do
        env -u ETCDCTL_ENDPOINTS etclite --config-file $name.yml >>/var/log/$name 2>&1 &
    done
    for address in 192.168.0.10:2381 192.168.0.11:2381 192.168.0.12:2381; do await curl -f http://$address/health; done
}

before() {
    case $1 in
    'export ETCDCTL_ENDPOINTS'*) start_hosts ;;
    *status*)
        await etclitectl move-leader "$(etclitectl member list | awk -F ', ' '$3 == "node-1" { print $1 }')"
        await prints '^Healthy.*node-1  leader.*lost: (nothing|the writes)' etclitectl status
        ;;
    *restore*)
        await etcliteutl restore --archive-remote s3:backups/prod --to @2 --dry-run
        sign app app ca
        prints hello env -u ETCDCTL_USER ETCDCTL_CERT=app.pem ETCDCTL_KEY=app-key.pem etclitectl get /app/greeting
        ;;
    'etclitectl get'*)
        kill_jobs
        rm -r /var/lib/etclite/*/member
        start_hosts
        await etclitectl endpoint health
        ;;
    esac
}
