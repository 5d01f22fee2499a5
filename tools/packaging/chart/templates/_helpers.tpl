{{/* The name of the StatefulSet and the Service. The members' URLs and claims depend on it, so it must never change. */}}
{{- define "etclite.name" -}}
{{- $name := contains "etclite" .Release.Name | ternary .Release.Name (print .Release.Name "-etclite") -}}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,51}$" $name) -}}
{{- fail (printf "%s must begin with a letter, and have no dot and at most 52 characters; choose another release name" $name) -}}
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

{{/* The settings that the members' Pods share with the test's. They meet the Pod Security Standard "restricted". */}}
{{- define "etclite.pod" -}}
automountServiceAccountToken: false
# A Service named etcd would set variables that begin with ETCD_.
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- range $key, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{- define "etclite.container" -}}
image: {{ required "the image is in no public registry; push it to yours, and add --set image=REGISTRY/etclite:VERSION" .Values.image | quote }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{- define "etclite.clientVariables" -}}
- {name: ETCDCTL_CACERT, value: /etc/etclite/tls/ca.crt}
- {name: ETCDCTL_CERT, value: /etc/etclite/tls/tls.crt}
- {name: ETCDCTL_KEY, value: /etc/etclite/tls/tls.key}
{{- end }}
