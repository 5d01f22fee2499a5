# Configuration of the etclite service. Every flag of etclite(8) is a key here; command-line flags and ETCD_ variables are ignored.
# As shipped, it runs a single-member cluster that listens on localhost only.

data-dir: /var/lib/etclite

# One member of the cluster in docs/production.md, below /usr/share/doc/etclite. The first six lines differ between the hosts.
#name: node-1
#listen-peer-urls: https://192.168.0.10:2380
#initial-advertise-peer-urls: https://192.168.0.10:2380
#listen-client-urls: https://192.168.0.10:2379
#advertise-client-urls: https://192.168.0.10:2379
#listen-metrics-urls: http://192.168.0.10:2381

#initial-cluster: node-1=https://192.168.0.10:2380,node-2=https://192.168.0.11:2380,node-3=https://192.168.0.12:2380
#initial-cluster-token: prod
#auto-join: true
#initial-root-password-file: /etc/etclite/root-password
#auto-compaction-retention: 1h

#archive-remote: s3:backups/prod
#initial-restore: s3:backups/prod

#client-transport-security:
#  cert-file: /etc/etclite/server.pem
#  key-file: /etc/etclite/server-key.pem
#  trusted-ca-file: /etc/etclite/ca.pem
#  client-cert-auth: true
#peer-transport-security:
#  cert-file: /etc/etclite/peer.pem
#  key-file: /etc/etclite/peer-key.pem
#  trusted-ca-file: /etc/etclite/peer-ca.pem
#  client-cert-auth: true

# Every change is kept this long, deleted secrets included; 0 turns the history off.
#history-retention: 24h
# An archive in a directory instead of a bucket. The directory must also be in ReadWritePaths= of the service.
#archive-dir: /mnt/archive

# debug, info, warn or error; applied on reload.
#log-level: info
# text, json or console. As in etcd 3.5, it defaults to json once log-level or log-outputs is set.
#log-format: text
