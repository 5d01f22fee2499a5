# A directory. provision-volumes serves both classes.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: standard, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: example.com/provision-volumes
volumeBindingMode: WaitForFirstConsumer
---
# A tmpfs of the requested size, which can fill up. It does not survive a stop of its node.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: small}
provisioner: example.com/provision-volumes
volumeBindingMode: WaitForFirstConsumer
---
# conda-forge's CoreDNS is too old for kubeadm's Corefile. This one caches for as long: 30 s.
apiVersion: v1
kind: ConfigMap
metadata: {name: dns, namespace: kube-system}
data:
  Corefile: |
    .:53 {
        errors
        kubernetes cluster.local in-addr.arpa {
            ttl 30
        }
        cache 30
    }
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: dns, namespace: kube-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: dns}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}
subjects: [{kind: ServiceAccount, name: dns, namespace: kube-system}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: dns, namespace: kube-system}
spec:
  selector: {matchLabels: {app: dns}}
  template:
    metadata: {labels: {app: dns}}
    spec:
      nodeName: node1
      serviceAccountName: dns
      containers:
        - name: dns
          image: localhost/coredns:1
          args: [-conf, /etc/dns/Corefile]
          # Without a request, lookups time out on a busy machine.
          resources: {requests: {cpu: 200m}}
          volumeMounts: [{name: dns, mountPath: /etc/dns}]
      volumes: [{name: dns, configMap: {name: dns}}]
---
apiVersion: v1
kind: Service
metadata: {name: kube-dns, namespace: kube-system}
spec:
  clusterIP: 10.96.0.10
  selector: {app: dns}
  ports: [{name: udp, port: 53, protocol: UDP}, {name: tcp, port: 53}]
