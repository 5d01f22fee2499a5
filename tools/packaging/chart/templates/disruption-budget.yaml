apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "etclite.name" . }}
  {{- include "etclite.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ include "etclite.memberLabels" . }}
