{{- /*
Rejects a count that would leave members without a Pod: they would still count towards the quorum.

A template cannot ask for the members, so their claims stand for them. Unlike the StatefulSet, those outlast an uninstall.
A deleted claim remains until its Pod is gone, and until then keeps the removed member from joining again.
*/}}
{{- $name := include "etclite.name" . }}
{{- $pods := list }}
{{- range untilStep (int .Values.replicas) 5 1 }}
  {{- $pod := printf "%s-%d" $name . }}
  {{- with lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (print "data-" $pod) }}
    {{- if not .metadata.deletionTimestamp }}
      {{- $pods = append $pods $pod }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if $pods }}
  {{- $kubectl := print "  kubectl -n " .Release.Namespace }}
  {{- $lines := list (printf "replicas is %v, but these members still have claims: %s." .Values.replicas (join ", " $pods)) }}
  {{- if .Release.IsInstall }}
    {{- $lines = append $lines "Install with the earlier number of replicas, and lower it afterwards. See docs/helm.md." }}
  {{- else }}
    {{- $lines = append $lines "Keep the earlier number, or run these commands first:" }}
    {{- $lines = append $lines (printf "%s exec %s-0 -- etclitectl member list" $kubectl $name) }}
    {{- range $pods }}
      {{- $lines = append $lines (printf "%s exec %s-0 -- etclitectl member remove ID-OF-%s &&" $kubectl $name .) }}
      {{- $lines = append $lines (printf "  %s delete pvc data-%s --wait=false" $kubectl .) }}
    {{- end }}
    {{- $lines = append $lines "For a Pod that is not in the list, only delete the claim." }}
  {{- end }}
  {{- fail (join "\n" $lines) }}
{{- end }}
