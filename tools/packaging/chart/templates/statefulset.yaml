{{- $name := include "etclite.name" . }}
{{- $scheme := include "etclite.clientScheme" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "etclite.metadata" . | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-peers
  # The first member is not ready until the others run. Updates still replace one at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {{ include "etclite.memberLabels" . }}
  template:
    metadata:
      labels: {{ include "etclite.podLabels" (list . "etclite") }}
      {{- with .Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- include "etclite.pod" . | nindent 6 }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- range . }}
        {{- $members := dict "labelSelector" (dict "matchLabels" (include "etclite.memberLabels" $ | fromYaml)) }}
        - {{ include "etclite.override" (list $members .) }}
        {{- end }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity: {{ toJson . }}
      {{- else }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{ include "etclite.memberLabels" . }}
      {{- end }}
      containers:
        - name: etclite
          {{- include "etclite.container" . | nindent 10 }}
          command:
            - etclite
            - --auto-join
            - --name=$(POD)
            - --data-dir=/var/lib/etclite/data
            - --listen-client-urls={{ $scheme }}://0.0.0.0:2379
            - --listen-peer-urls=https://0.0.0.0:2380
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --advertise-client-urls={{ $scheme }}://$(POD).{{ include "etclite.domain" . }}:2379
            - --initial-advertise-peer-urls=https://$(POD).{{ include "etclite.domain" . }}:2380
            - --auto-compaction-retention={{ .Values.compactionRetention }}
            {{- if .Values.tls.clients }}
            - --cert-file=/etc/etclite/tls/tls.crt
            - --key-file=/etc/etclite/tls/tls.key
            - --trusted-ca-file=/etc/etclite/tls/ca.crt
            - --client-cert-auth
            {{- end }}
            - --peer-cert-file=/etc/etclite/tls/tls.crt
            - --peer-key-file=/etc/etclite/tls/tls.key
            - --peer-trusted-ca-file=/etc/etclite/tls/ca.crt
            - --peer-client-cert-auth
            # A member is known by its common name, not by its address: DNS lags behind a Pod that has moved.
            - --peer-cert-allowed-cn=etclite-member
            - --peer-skip-client-san-verification
            {{- if .Values.archive.volume }}
            - --archive-dir=/archive/{{ $name }}
            {{- if ne (.Values.archive.retention | default "forever") "forever" }}
            - --archive-retention={{ .Values.archive.retention }}
            {{- end }}
            {{- end }}
            {{- if .Values.archive.remote }}
            - {{ print "--archive-remote=" (include "etclite.remote" .) | quote }}
            {{- end }}
            {{- if .Values.auth.existingSecret }}
            - --initial-root-password-file=/etc/etclite/root/password
            {{- end }}
            {{- $arguments := .Values.extraArgs | default list }}
            {{- /* That flag guards against an empty cluster, but it would also forbid a restored one. */}}
            {{- if or .Values.restore.path .Values.archive.remote }}
            {{- $arguments = without $arguments "--initial-cluster-state=existing" }}
            {{- end }}
            {{- range $arguments }}
            - {{ quote . }}
            {{- end }}
          envFrom:
            - configMapRef: {name: {{ $name }}}
            {{- range .Values.extraEnvFrom }}
            - {{ toJson . }}
            {{- end }}
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # For a lost quorum. A value of the chart would reach all members, and make a cluster of each.
            - name: ETCD_FORCE_NEW_CLUSTER
              valueFrom: {fieldRef: {fieldPath: "metadata.annotations['etclite/force-new-cluster']"}}
            # For `kubectl exec POD -- etclitectl ...`.
            - {name: ETCDCTL_ENDPOINTS, value: "{{ $scheme }}://localhost:2379"}
            {{- include "etclite.clientVariables" . | nindent 12 }}
            {{- include "etclite.sharedVariables" . | nindent 12 }}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          # Succeeds from the start, without a quorum and while the member waits or heals, so there is no startup probe.
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            timeoutSeconds: 10
            failureThreshold: 6
          # One member's CORRUPT alarm must not take the others out of the Service.
          readinessProbe:
            httpGet: {path: "/readyz?exclude=data_corruption", port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/etclite}
            - {name: tls, mountPath: /etc/etclite/tls, readOnly: true}
            {{- include "etclite.sharedMounts" . | nindent 12 }}
            {{- if .Values.auth.existingSecret }}
            - {name: root-password, mountPath: /etc/etclite/root, readOnly: true}
            {{- end }}
            {{- if .Values.archive.volume }}
            - {name: archive, mountPath: /archive}
            {{- end }}
      volumes:
        - name: tls
          secret:
            secretName: {{ .Values.tls.existingSecret | default (print $name "-member") | quote }}
            defaultMode: 0440
        - name: tmp
          emptyDir: {}
        {{- include "etclite.sharedVolumes" . | nindent 8 }}
        {{- with .Values.auth.existingSecret }}
        - name: root-password
          secret:
            secretName: {{ quote . }}
            items: [{key: {{ quote $.Values.auth.passwordKey }}, path: password}]
            defaultMode: 0440
        {{- end }}
        {{- with .Values.archive.volume }}
        - name: archive
          {{- toYaml . | nindent 10 }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
