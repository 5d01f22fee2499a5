{{- $name := include "etclite.name" . }}

{{- /* The release would look backed up, and have no archive. */}}
{{- if and .Values.archive.existingSecret (not .Values.archive.remote) }}
  {{- fail "archive.existingSecret has no effect without archive.remote; set both, or neither" }}
{{- end }}

{{- /* Under another name the members would get new claims, and start an empty cluster. */}}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
  {{- if and (deepEqual .spec.selector.matchLabels (include "etclite.memberLabels" $ | fromYaml)) (ne .metadata.name $name) }}
    {{- fail (printf "the members cannot be renamed to %s; add --set fullnameOverride=%s" $name .metadata.name) }}
  {{- end }}
{{- end }}

{{- /* The first member that restarted with another CA could not reach the others, and the update would stall. */}}
{{- $running := (lookup "apps/v1" "StatefulSet" .Release.Namespace $name).spec | default dict }}
{{- if and .Values.tls.existingSecret (gt (int $running.replicas) 1) }}
  {{- range $running.template.spec.volumes }}
    {{- if eq ((.secret).secretName | toString) (print $name "-member") }}
      {{- $old := lookup "v1" "Secret" $.Release.Namespace .secret.secretName | dig "data" "ca.crt" "" }}
      {{- $new := lookup "v1" "Secret" $.Release.Namespace $.Values.tls.existingSecret | dig "data" "ca.crt" "" }}
      {{- if not (contains (b64dec $old | nospace) (b64dec $new | nospace)) }}
        {{- fail (printf "ca.crt of the Secret %s lacks the CA of the running members; follow \"Move to your own CA\" in docs/helm.md" $.Values.tls.existingSecret) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
