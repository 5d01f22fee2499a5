{{- if .Values.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "etclite.name" . }}
  {{- include "etclite.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{ include "etclite.memberLabels" . }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 2379}, {port: 2380}]
      from:
        - podSelector:
            matchLabels: {{ include "etclite.memberLabels" . }}
    - ports: [{port: 2379}]
      from:
        - podSelector:
            matchLabels: {{ include "etclite.testLabels" . }}
        {{- range .Values.networkPolicy.clients }}
        - {{ toJson . }}
        {{- end }}
    {{- /* A rule with an empty list would admit everything. */}}
    {{- with .Values.networkPolicy.metrics }}
    - ports: [{port: 2381}]
      from: {{ toJson . }}
    {{- end }}
{{- end }}
