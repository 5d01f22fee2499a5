# Three members with mutual TLS, on three nodes. docs/install.md shows how to create the Secret etclite-tls and to set the image.
apiVersion: v1
kind: Service
metadata:
  name: etclite-peers
spec:
  clusterIP: None
  # Members must find each other before any of them can be ready.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: etclite}
  ports:
    - {name: peer, port: 2380}
---
apiVersion: v1
kind: Service
metadata:
  name: etclite
spec:
  selector: {app.kubernetes.io/name: etclite}
  ports:
    - {name: client, port: 2379}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: etclite
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: etclite}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: etclite
spec:
  # Scaling does not change the cluster's membership.
  replicas: 3
  serviceName: etclite-peers
  # The first member is not ready until a second one runs. Updates still replace one at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: etclite}
  template:
    metadata:
      labels: {app.kubernetes.io/name: etclite}
    spec:
      automountServiceAccountToken: false
      # A Service named etcd would set variables that begin with ETCD_.
      enableServiceLinks: false
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: etclite}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: etclite
          image: localhost/etclite:1.0.0
          command:
            - etclite
            - --name=$(POD)
            - --data-dir=/var/lib/etclite/data
            - --listen-client-urls=https://0.0.0.0:2379
            - --listen-peer-urls=https://0.0.0.0:2380
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --advertise-client-urls=https://$(POD).$(DOMAIN):2379
            - --initial-advertise-peer-urls=https://$(POD).$(DOMAIN):2380
            - --initial-cluster=etclite-0=https://etclite-0.$(DOMAIN):2380,etclite-1=https://etclite-1.$(DOMAIN):2380,etclite-2=https://etclite-2.$(DOMAIN):2380
            - --auto-compaction-retention=1h
            - --cert-file=/etc/etclite/tls/tls.crt
            - --key-file=/etc/etclite/tls/tls.key
            - --trusted-ca-file=/etc/etclite/tls/ca.crt
            - --client-cert-auth
            - --peer-cert-file=/etc/etclite/tls/tls.crt
            - --peer-key-file=/etc/etclite/tls/tls.key
            - --peer-trusted-ca-file=/etc/etclite/tls/ca.crt
            - --peer-client-cert-auth
            # A member is known by its common name, not by its address: DNS lags behind a pod that has moved.
            - --peer-cert-allowed-cn=etclite-member
            - --peer-skip-client-san-verification
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: DOMAIN, value: etclite-peers.$(NAMESPACE).svc}
            # For `kubectl exec etclite-0 -- etclitectl ...`.
            - {name: ETCDCTL_ENDPOINTS, value: "https://localhost:2379"}
            - {name: ETCDCTL_CACERT, value: /etc/etclite/tls/ca.crt}
            - {name: ETCDCTL_CERT, value: /etc/etclite/tls/tls.crt}
            - {name: ETCDCTL_KEY, value: /etc/etclite/tls/tls.key}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          # Succeeds from the start, without a quorum and during a healing, so there is no startup probe.
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            timeoutSeconds: 10
            failureThreshold: 6
          # One member's CORRUPT alarm must not take the others out of the Service.
          readinessProbe:
            httpGet: {path: "/readyz?exclude=data_corruption", port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests: {cpu: 250m, memory: 1Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/etclite}
            - {name: tls, mountPath: /etc/etclite/tls, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: tls
          secret: {secretName: etclite-tls, defaultMode: 0440}
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
