# See docs/helm.md.

# Required, such as registry.example.com/etclite:VERSION.
image: ""
imagePullSecrets: []

# The name of the StatefulSet and the Service, in place of RELEASE-etclite. It cannot change after the install.
fullnameOverride: ""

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

auth:
  # A Secret with the password of root, without a line break. A new or restored cluster then starts with authentication on.
  existingSecret: ""
  passwordKey: password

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
  # A remote of rclone, such as s3:backups. The archive is NAMESPACE/RELEASE below it, and a cluster that has lost all its volumes
  # is restored from there. Before the first install, mark the archive as new: see "An archive in a bucket" in docs/helm.md.
  remote: ""
  # A Secret with rclone.conf, and any files that it names. It is mounted at /etc/etclite/rclone.
  existingSecret: ""
  # A volume that all members can write to at once, such as {persistentVolumeClaim: {claimName: archive}}.
  # It is mounted at /archive, and the archive is the directory in it that is named like the StatefulSet.
  volume: {}
  # How far back a restore can reach, such as 90d, or forever. Empty means 30d for a remote, and forever for a volume.
  retention: ""
  # The CronJob that verifies a remote, and then prunes it.
  job:
    schedule: "17 3 * * *"
    # How far back it verifies. Keep this longer than the time between two runs.
    verifyLast: 48h
    # Empty for those of a member.
    resources: {}
    # For the test restores, which need space for three copies of the data. Empty for an emptyDir.
    scratchVolume: {}

restore:
  # The backup, etcd snapshot or archive from which a new cluster starts, as a path in the first Pod.
  # It wins over archive.remote, and has no effect while any member has data.
  path: ""

# These need the Prometheus Operator.
prometheus:
  monitor: false
  rules: false
  # The address of your copy of etclite's source, which turns the runbook_url of each alert into a link.
  runbookBase: ""
  # The labels by which your Prometheus selects both.
  labels: {}

# More flags for the server, such as --history-retention=72h.
extraArgs: []
# Added to env, envFrom, volumes and volumeMounts of the members and of the archive's job.
extraEnv: []
extraEnvFrom: []
extraVolumes: []
extraVolumeMounts: []

# Added to all Pods.
podLabels: {}
podAnnotations: {}

# Without any of these, the Pods use the namespace's default account. They never call Kubernetes' API.
serviceAccount:
  # Labels or annotations also make the chart create the account.
  create: false
  # The account to use. One that the chart creates is otherwise named like the StatefulSet.
  name: ""
  labels: {}
  annotations: {}

# With true, the Pods run as user and group 10001. With false, the platform must assign the IDs. auto is false only on OpenShift.
fixedUserID: auto
# Each field replaces that of the default, which meets the Pod Security Standard "restricted".
podSecurityContext: {}
containerSecurityContext: {}

# Replaces the default, which prefers a node for each member.
affinity: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
# A constraint without a labelSelector counts the members of this release.
topologySpreadConstraints: []
