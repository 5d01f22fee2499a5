{{- $name := include "etclite.name" . -}}
# Fails if `etclitectl status` finds a problem. The Pod then stays, and its log names the runbook.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-test
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "etclite.podLabels" (list . "etclite-test") }}
  {{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
  annotations: {{ merge $hook (.Values.podAnnotations | default dict) | toJson }}
spec:
  {{- include "etclite.pod" . | nindent 2 }}
  restartPolicy: Never
  containers:
    - name: test
      {{- include "etclite.container" . | nindent 6 }}
      command: [etclitectl, status, --check, --dial-timeout=30s, --command-timeout=30s]
      resources:
        requests: {cpu: 10m, memory: 32Mi}
        limits: {memory: 256Mi}
      env:
        - {name: ETCDCTL_ENDPOINTS, value: {{ include "etclite.serviceURL" . | quote }}}
        {{- include "etclite.clientVariables" . | nindent 8 }}
  {{- if .Values.tls.clients }}
      volumeMounts:
        - {name: tls, mountPath: /etc/etclite/tls, readOnly: true}
  volumes:
    - name: tls
      secret:
        secretName: {{ .Values.tls.existingSecret | default (print $name "-client") | quote }}
        defaultMode: 0440
  {{- end }}
