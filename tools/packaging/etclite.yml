# How the service etclite is started. Every flag of etclite(8) is a key here; other flags and ETCD_ variables are ignored.
# As it stands it is a cluster of one member that serves this computer only.

data-dir: /var/lib/etclite

# A member of three, each with its own name and addresses:
#name: node-1
#listen-peer-urls: http://192.168.0.10:2380
#initial-advertise-peer-urls: http://192.168.0.10:2380
#listen-client-urls: http://192.168.0.10:2379,http://127.0.0.1:2379
#advertise-client-urls: http://192.168.0.10:2379
#initial-cluster: node-1=http://192.168.0.10:2380,node-2=http://192.168.0.11:2380,node-3=http://192.168.0.12:2380
#initial-cluster-state: new
#initial-cluster-token: etcd-cluster-1

# debug, info, warn or error; taken anew at reload.
#log-level: info
# text as etcd's classic lines, or json.
#log-format: text
