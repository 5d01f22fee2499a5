# Three members on one machine, for development. There is no TLS, so the ports are published only on the loopback interface.
# See docs/install.md.
name: etclite

x-member: &member
  image: localhost/etclite:1.5.0
  user: "10001:10001"
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped
  stop_grace_period: 30s
  environment:
    ETCD_DATA_DIR: /var/lib/etclite/data
    ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
    ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
    ETCD_INITIAL_CLUSTER: etclite-1=http://etclite-1:2380,etclite-2=http://etclite-2:2380,etclite-3=http://etclite-3:2380
    ETCD_AUTO_COMPACTION_RETENTION: 1h
  # Needs a majority, so no member may depend on another's health.
  healthcheck:
    test: [CMD, etclitectl, endpoint, health]
    interval: 5s
    timeout: 10s
    start_period: 1m

services:
  etclite-1:
    <<: *member
    command:
      - etclite
      - --name=etclite-1
      - --initial-advertise-peer-urls=http://etclite-1:2380
      - --advertise-client-urls=http://etclite-1:2379
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["data-1:/var/lib/etclite"]
  etclite-2:
    <<: *member
    command:
      - etclite
      - --name=etclite-2
      - --initial-advertise-peer-urls=http://etclite-2:2380
      - --advertise-client-urls=http://etclite-2:2379
    ports: ["127.0.0.1:22379:2379"]
    volumes: ["data-2:/var/lib/etclite"]
  etclite-3:
    <<: *member
    command:
      - etclite
      - --name=etclite-3
      - --initial-advertise-peer-urls=http://etclite-3:2380
      - --advertise-client-urls=http://etclite-3:2379
    ports: ["127.0.0.1:32379:2379"]
    volumes: ["data-3:/var/lib/etclite"]

volumes:
  data-1:
  data-2:
  data-3:
