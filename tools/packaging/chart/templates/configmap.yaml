{{- $name := include "etclite.name" . }}
{{- $members := list }}
{{- range until (int .Values.replicas) }}
  {{- $members = append $members (printf "%s-%d=https://%s-%d.%s:2380" $name . $name . (include "etclite.domain" $)) }}
{{- end -}}
# Only an empty member needs these. Outside the Pod template, a change restarts no member, and a new Pod never has an old list.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  {{- include "etclite.metadata" . | nindent 2 }}
data:
  ETCD_INITIAL_CLUSTER: {{ join "," $members | quote }}
  {{- with .Values.restore.path | default (and .Values.archive.remote (include "etclite.remote" .)) }}
  ETCD_INITIAL_RESTORE: {{ quote . }}
  {{- end }}
