{{- if include "etclite.createsAccount" . -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "etclite.account" . | quote }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{ merge (include "etclite.memberLabels" . | fromYaml) (.Values.serviceAccount.labels | default dict) | toJson }}
  {{- with .Values.serviceAccount.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
