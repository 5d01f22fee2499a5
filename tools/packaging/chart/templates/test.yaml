{{- $name := include "etclite.name" . -}}
# Asks the Service for the members, and each of them for a linearizable read.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-test
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "etclite.testLabels" . }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  {{- include "etclite.pod" . | nindent 2 }}
  restartPolicy: Never
  containers:
    - name: test
      {{- include "etclite.container" . | nindent 6 }}
      command: [etclitectl, endpoint, health, --cluster, --dial-timeout=30s, --command-timeout=30s]
      resources:
        requests: {cpu: 10m, memory: 32Mi}
        limits: {memory: 256Mi}
      env:
        - {name: ETCDCTL_ENDPOINTS, value: {{ include "etclite.serviceURL" . | quote }}}
  {{- if .Values.tls.clients }}
        {{- include "etclite.clientVariables" . | nindent 8 }}
      volumeMounts:
        - {name: tls, mountPath: /etc/etclite/tls, readOnly: true}
  volumes:
    - name: tls
      secret:
        secretName: {{ .Values.tls.existingSecret | default (print $name "-client") | quote }}
        defaultMode: 0440
  {{- end }}
