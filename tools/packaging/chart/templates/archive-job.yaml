{{- define "etclite.archiveContainer" -}}
{{ include "etclite.container" . }}
resources: {{ .Values.archive.job.resources | default .Values.resources | toJson }}
env:
  {{- include "etclite.sharedVariables" . | nindent 2 }}
{{- with .Values.extraEnvFrom }}
envFrom: {{ toJson . }}
{{- end }}
volumeMounts:
  {{- include "etclite.sharedMounts" . | nindent 2 }}
{{- end }}

{{- if .Values.archive.remote }}
{{- $job := .Values.archive.job }}
{{- $remote := print "--archive-remote=" (include "etclite.remote" .) | quote }}
{{- $prunes := ne (toString .Values.archive.retention) "forever" -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "etclite.name" . }}
  {{- include "etclite.metadata" . | nindent 2 }}
spec:
  schedule: {{ $job.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 1
      # A job that never ended would prevent all later ones, and nothing would count as failed.
      activeDeadlineSeconds: 82800
      template:
        metadata:
          labels: {{ include "etclite.podLabels" (list . "etclite-archive") }}
          {{- with .Values.podAnnotations }}
          annotations: {{ toJson . }}
          {{- end }}
        spec:
          {{- include "etclite.pod" . | nindent 10 }}
          restartPolicy: Never
          # Old files are deleted only if the recent ones are sound.
          {{ $prunes | ternary "initContainers" "containers" }}:
            - name: verify
              command: [etcliteutl, verify, {{ $remote }}, "--since={{ $job.verifyLast }} ago"]
              {{- include "etclite.archiveContainer" . | nindent 14 }}
          {{- if $prunes }}
          containers:
            - name: prune
              command: [etcliteutl, prune, {{ $remote }}, --retention={{ .Values.archive.retention | default "30d" }}]
              {{- include "etclite.archiveContainer" . | nindent 14 }}
          {{- end }}
          volumes:
            - name: tmp
              {{- $job.scratchVolume | default (dict "emptyDir" dict) | toYaml | nindent 14 }}
            {{- include "etclite.sharedVolumes" . | nindent 12 }}
{{- end }}
