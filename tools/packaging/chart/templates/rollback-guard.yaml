{{- /*
Blocks a rollback to one replica while a second Pod runs. That member may vote already, and without it there is no quorum.

A rollback renders no template, so fewer-replicas.yaml cannot reject it. But it runs the hooks of the revision to which it returns,
and the scheduler finds no node for this one as long as any node has another member. The members are not asked, so that a sole
member which does not start can still be rolled back.
*/}}
{{- if eq (int .Values.replicas) 1 }}
{{- $name := include "etclite.name" . -}}
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-no-rollback-while-other-members-run
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "etclite.podLabels" (list . "etclite-rollback") }}
  {{- $hook := dict "helm.sh/hook" "pre-rollback" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded,hook-failed" }}
  annotations: {{ merge $hook (.Values.podAnnotations | default dict) | toJson }}
spec:
  {{- include "etclite.pod" . | nindent 2 }}
  restartPolicy: Never
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/os
          labelSelector:
            matchLabels: {{ include "etclite.memberLabels" . }}
            matchExpressions:
              - {key: statefulset.kubernetes.io/pod-name, operator: NotIn, values: [{{ $name }}-0]}
  containers:
    - name: guard
      {{- include "etclite.container" . | nindent 6 }}
      command: [etclite, --version]
      resources:
        requests: {cpu: 10m, memory: 32Mi}
        limits: {memory: 256Mi}
{{- end }}
