apiVersion: v2
name: etclite
description: An etcd-compatible key-value store whose members replace themselves, without an operator
version: 1.5.0
appVersion: 1.5.0
# From this version on, a StatefulSet creates a deleted claim again for a pending Pod.
kubeVersion: ">=1.27.0-0"
