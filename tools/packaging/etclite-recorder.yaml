# A static Pod that records the etcd of a kubeadm control plane node. Copy it to /etc/kubernetes/manifests; see docs/recorder.md.
apiVersion: v1
kind: Pod
metadata:
  name: etclite-recorder
  namespace: kube-system
  labels: {app.kubernetes.io/name: etclite-recorder}
spec:
  hostNetwork: true
  securityContext:
    # Only root can read kubeadm's keys.
    runAsUser: 0
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: recorder
      image: localhost/etclite:1.5.0
      command:
        - etcliteutl
        - record
        - --data-dir=/var/lib/etclite-recorder
        - --listen-metrics-urls=http://127.0.0.1:2389
        # - --exclude-prefix=/registry/secrets/
      # These also serve etclitectl in `kubectl exec`.
      env:
        - {name: ETCDCTL_ENDPOINTS, value: "https://127.0.0.1:2379"}
        - {name: ETCDCTL_CACERT, value: /etc/kubernetes/pki/etcd/ca.crt}
        - {name: ETCDCTL_CERT, value: /etc/kubernetes/pki/etcd/healthcheck-client.crt}
        - {name: ETCDCTL_KEY, value: /etc/kubernetes/pki/etcd/healthcheck-client.key}
        # An undelete saves the values that it replaces there.
        - {name: TMPDIR, value: /var/lib/etclite-recorder}
      workingDir: /var/lib/etclite-recorder
      ports:
        - {name: metrics, containerPort: 2389}
      # Independent of etcd, whose outage no restart of the recorder would cure.
      livenessProbe:
        httpGet: {scheme: HTTP, host: 127.0.0.1, port: metrics, path: /livez}
        timeoutSeconds: 15
        failureThreshold: 8
      readinessProbe:
        httpGet: {scheme: HTTP, host: 127.0.0.1, port: metrics, path: /readyz}
        timeoutSeconds: 15
      resources:
        requests: {cpu: 25m, memory: 128Mi}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: recording, mountPath: /var/lib/etclite-recorder}
        - {name: certificates, mountPath: /etc/kubernetes/pki/etcd, readOnly: true}
  volumes:
    - name: recording
      hostPath: {path: /var/lib/etclite-recorder, type: DirectoryOrCreate}
    - name: certificates
      hostPath: {path: /etc/kubernetes/pki/etcd, type: Directory}
