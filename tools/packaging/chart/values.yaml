# See docs/helm.md.

# Required, such as registry.example.com/etclite:VERSION.
image: ""
imagePullSecrets: []

# 1, 3 or 5. Raising it adds members. Lowering it is rejected until you have removed them.
replicas: 3

# Each member's claim. Kubernetes rejects a change of these in an upgrade.
storage:
  size: 20Gi
  # Empty for the default class.
  className: ""

resources:
  requests: {cpu: 250m, memory: 1Gi}
  limits: {memory: 2Gi}

tls:
  # A Secret with the members' ca.crt, tls.crt and tls.key. Without one, the chart makes the certificates.
  existingSecret: ""
  # With false, clients use plain text and need no certificate. Members always use mutual TLS with each other.
  clients: true

# How long old revisions are kept. "0" leaves compaction to the client, such as kube-apiserver.
compactionRetention: 1h

networkPolicy:
  enabled: true
  # The peers that may reach the client port: by default, the Pods of this namespace.
  clients:
    - podSelector: {}
  # The peers that may reach the metrics port: by default, all Pods.
  metrics:
    - namespaceSelector: {}

archive:
  # A volume that all members can write to at once, such as {persistentVolumeClaim: {claimName: archive}}.
  # It is mounted at /archive, and the archive is the directory in it that is named like the StatefulSet.
  volume: {}
  # Such as 30d. Empty keeps everything.
  retention: ""

restore:
  # The backup, etcd snapshot or archive from which a new cluster starts, as a path in the first Pod.
  # It has no effect while any member has data.
  path: ""

# These need the Prometheus Operator.
prometheus:
  monitor: false
  rules: false
  # The labels by which your Prometheus selects both.
  labels: {}

# More flags for the server, such as --history-retention=72h.
extraArgs: []

# Replaces the default, which prefers a node for each member.
affinity: {}
nodeSelector: {}
tolerations: []
