{{- $labels := merge (include "etclite.memberLabels" . | fromYaml) (.Values.prometheus.labels | default dict) }}
{{- if .Values.prometheus.monitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "etclite.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{ toJson $labels }}
spec:
  selector:
    matchLabels: {{ include "etclite.memberLabels" . }}
  podMetricsEndpoints:
    - port: metrics
      # The alerts name a member by its instance, and a Pod's address changes.
      relabelings:
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
{{- end }}
{{- if .Values.prometheus.rules }}
{{- $rules := .Files.Get "alerts.yml" }}
{{- with .Values.prometheus.runbookBase }}
{{- $rules = replace "{{ $externalLabels.runbook_base }}" (print (trimSuffix "/" .) "/") $rules }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "etclite.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{ toJson $labels }}
spec: {{- $rules | nindent 2 }}
{{- end }}
