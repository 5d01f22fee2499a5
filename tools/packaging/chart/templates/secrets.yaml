{{- if not .Values.tls.existingSecret }}
{{- $name := include "etclite.name" . }}
{{- $days := 3650 }}

{{- /* The data of each Secret. Only what does not exist yet is generated. */}}
{{- $secrets := dict }}
{{- range list "ca" "member" "client" }}
  {{- $_ := set $secrets . (lookup "v1" "Secret" $.Release.Namespace (print $name "-" .)).data }}
{{- end }}
{{- if not $secrets.ca }}
  {{- if or $secrets.member $secrets.client }}
    {{- fail (printf "the Secret %s-ca is gone, but its certificates remain; put it back, or add --set tls.existingSecret=%s-member" $name $name) }}
  {{- end }}
  {{- $new := genCAWithKey (print $name "-ca") $days (genPrivateKey "ecdsa") }}
  {{- $_ := set $secrets "ca" (dict "tls.crt" (b64enc $new.Cert) "tls.key" (b64enc $new.Key)) }}
{{- end }}
{{- $ca := buildCustomCert (get $secrets.ca "tls.crt") (get $secrets.ca "tls.key") }}
{{- $service := print $name "." .Release.Namespace }}
{{- $pods := print "*." (include "etclite.domain" .) }}
{{- $hosts := list "localhost" $name $service (print $service ".svc") (print $service ".svc.cluster.local") $pods (print $pods ".cluster.local") }}
{{- range $role, $names := dict "member" $hosts "client" list }}
  {{- if not (get $secrets $role) }}
    {{- $new := genSignedCertWithKey (print "etclite-" $role) nil $names $days $ca (genPrivateKey "ecdsa") }}
    {{- $_ := set $secrets $role (dict "ca.crt" (b64enc $ca.Cert) "tls.crt" (b64enc $new.Cert) "tls.key" (b64enc $new.Key)) }}
  {{- end }}
{{- end }}

{{- range $role, $data := $secrets }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-{{ $role }}
  {{- include "etclite.metadata" $ | nindent 2 }}
  # Like the claims, the certificates outlast an uninstall.
  annotations: {helm.sh/resource-policy: keep}
type: kubernetes.io/tls
# `helm template` makes a new CA each time. Applying that must fail, rather than lock the clients out.
immutable: true
data: {{- toYaml $data | nindent 2 }}
{{- end }}
{{- end }}
