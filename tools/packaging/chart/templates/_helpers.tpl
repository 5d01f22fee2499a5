{{/* The name of the StatefulSet and the Service. The members' URLs and claims depend on it, so it must never change. */}}
{{- define "etclite.name" -}}
{{- $name := contains "etclite" .Release.Name | ternary .Release.Name (print .Release.Name "-etclite") -}}
{{- $name = .Values.fullnameOverride | default $name -}}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,51}$" $name) -}}
{{- fail (printf "%s must begin with a letter, and have no dot and at most 52 characters; choose another release name or fullnameOverride" $name) -}}
{{- end -}}
{{- $name -}}
{{- end }}

{{- define "etclite.domain" -}}
{{ include "etclite.name" . }}-peers.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "etclite.clientScheme" -}}
{{ .Values.tls.clients | ternary "https" "http" }}
{{- end }}

{{- define "etclite.serviceURL" -}}
{{ include "etclite.clientScheme" . }}://{{ include "etclite.name" . }}.{{ .Release.Namespace }}.svc:2379
{{- end }}

{{- define "etclite.memberLabels" -}}
{app.kubernetes.io/name: etclite, app.kubernetes.io/instance: {{ quote .Release.Name }}}
{{- end }}

{{/* These differ from a member's, or the Service would send clients to the test's Pod. */}}
{{- define "etclite.testLabels" -}}
{app.kubernetes.io/name: etclite-test, app.kubernetes.io/instance: {{ quote .Release.Name }}}
{{- end }}

{{- define "etclite.metadata" -}}
namespace: {{ quote .Release.Namespace }}
labels: {{ include "etclite.memberLabels" . }}
{{- end }}

{{/* Takes a list of the context and the name of the Pod's role. The labels that selectors use cannot be replaced. */}}
{{- define "etclite.podLabels" -}}
{{- $own := dict "app.kubernetes.io/name" (last .) "app.kubernetes.io/instance" (first .).Release.Name -}}
{{ merge $own ((first .).Values.podLabels | default dict) | toJson }}
{{- end }}

{{- define "etclite.createsAccount" -}}
{{- with .Values.serviceAccount }}{{ if or .create .labels .annotations }}true{{ end }}{{ end }}
{{- end }}

{{/* Empty for the namespace's default account. */}}
{{- define "etclite.account" -}}
{{ .Values.serviceAccount.name | default (and (include "etclite.createsAccount" .) (include "etclite.name" .)) }}
{{- end }}

{{/* The archive's place in the bucket. A cluster is restored from there, so it must never change. */}}
{{- define "etclite.remote" -}}
{{- $base := .Values.archive.remote -}}
{{ $base }}{{ if not (regexMatch "[:/]$" $base) }}/{{ end }}{{ .Release.Namespace }}/{{ .Release.Name }}
{{- end }}

{{/* Takes a list of two maps. Unlike `merge`, it replaces whole fields, also with false or 0. */}}
{{- define "etclite.override" -}}
{{- $result := first . }}
{{- range $key, $value := last . }}{{ $_ := set $result $key $value }}{{ end }}
{{- toJson $result }}
{{- end }}

{{/* The settings of all Pods. The defaults meet the Pod Security Standard "restricted". */}}
{{- define "etclite.pod" -}}
automountServiceAccountToken: false
{{- with include "etclite.account" . }}
serviceAccountName: {{ quote . }}
{{- end }}
# A Service named etcd would set variables that begin with ETCD_.
enableServiceLinks: false
{{- $context := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- $isOpenShift := .Capabilities.APIVersions.Has "security.openshift.io/v1" }}
{{- if kindIs "bool" .Values.fixedUserID | ternary .Values.fixedUserID (not $isOpenShift) }}
{{- $context = merge $context (dict "runAsUser" 10001 "runAsGroup" 10001 "fsGroup" 10001) }}
{{- end }}
securityContext: {{ include "etclite.override" (list $context .Values.podSecurityContext) }}
{{- range $key, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{- define "etclite.container" -}}
image: {{ required "the image is in no public registry; push it to yours, and add --set image=REGISTRY/etclite:VERSION" .Values.image | quote }}
terminationMessagePolicy: FallbackToLogsOnError
{{- $context := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) }}
securityContext: {{ include "etclite.override" (list $context .Values.containerSecurityContext) }}
{{- end }}

{{/* The credentials of etclitectl and etcliteutl. */}}
{{- define "etclite.clientVariables" -}}
{{- if .Values.tls.clients }}
- {name: ETCDCTL_CACERT, value: /etc/etclite/tls/ca.crt}
- {name: ETCDCTL_CERT, value: /etc/etclite/tls/tls.crt}
- {name: ETCDCTL_KEY, value: /etc/etclite/tls/tls.key}
{{- end }}
{{- with .Values.auth.existingSecret }}
- name: ROOT_PASSWORD
  valueFrom: {secretKeyRef: {name: {{ quote . }}, key: {{ quote $.Values.auth.passwordKey }}}}
{{- /* ETCDCTL_PASSWORD would also apply to a --user on the command line. */}}
- {name: ETCDCTL_USER, value: "root:$(ROOT_PASSWORD)"}
{{- end }}
{{- end }}

{{/* The members and the archive's job share these variables, mounts and volumes, so that both reach the same bucket. */}}
{{- define "etclite.sharedVariables" -}}
- {name: TMPDIR, value: /tmp}
{{- if .Values.archive.existingSecret }}
- {name: RCLONE_CONFIG, value: /etc/etclite/rclone/rclone.conf}
{{- end }}
{{- range .Values.extraEnv }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{- define "etclite.sharedMounts" -}}
- {name: tmp, mountPath: /tmp}
{{- if .Values.archive.existingSecret }}
- {name: rclone, mountPath: /etc/etclite/rclone, readOnly: true}
{{- end }}
{{- range .Values.extraVolumeMounts }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{- define "etclite.sharedVolumes" -}}
{{- with .Values.archive.existingSecret }}
- name: rclone
  secret: {secretName: {{ quote . }}, defaultMode: 0440}
{{- end }}
{{- range .Values.extraVolumes }}
- {{ toJson . }}
{{- end }}
{{- end }}
