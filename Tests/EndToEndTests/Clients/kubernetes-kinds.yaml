# Objects of most built-in kinds, with fields of every encoding, for KubernetesDecodingTests.
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: sample}
automountServiceAccountToken: false
imagePullSecrets: [{name: sample}]
---
apiVersion: v1
kind: Secret
metadata: {name: sample}
stringData: {password: hunter2, empty: ""}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: sample}
immutable: false
data: {empty: "", lines: "a\n\tb\n", "on": "010"}
binaryData: {binary: AP8=, none: ""}
---
apiVersion: v1
kind: Pod
metadata: {name: sample}
spec:
  serviceAccountName: sample
  terminationGracePeriodSeconds: 0
  securityContext: {runAsUser: 0, runAsNonRoot: false, supplementalGroups: [0, 7]}
  tolerations: [{operator: Exists, effect: NoExecute, tolerationSeconds: -1}]
  affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: zone, labelSelector: {}}]}}
  containers:
  - name: c
    image: nginx:1.27
    args: ["", --port=80, "-"]
    ports: [{name: http, containerPort: 80}]
    resources: {requests: {cpu: 0.1, memory: 1024Mi}, limits: {cpu: 2, memory: "2e9"}}
    livenessProbe: {httpGet: {port: http}}
    readinessProbe: {grpc: {port: 80}}
    env:
    - {name: A, valueFrom: {secretKeyRef: {name: sample, key: password}}}
    - {name: B, valueFrom: {resourceFieldRef: {resource: limits.cpu}}}
  volumes: [{name: a, emptyDir: {}}, {name: b, configMap: {name: sample}}, {name: c, projected: {}}]
---
apiVersion: v1
kind: PodTemplate
metadata: {name: sample}
template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}
---
apiVersion: v1
kind: ReplicationController
metadata: {name: sample}
spec:
  replicas: 0
  template: {metadata: {labels: {app: old}}, spec: {containers: [{name: c, image: i}]}}
---
apiVersion: v1
kind: Service
metadata: {name: sample}
spec: {type: NodePort, selector: {app: web}, ports: [{port: 80, targetPort: http}]}
---
apiVersion: v1
kind: Service
metadata: {name: external}
spec: {type: ExternalName, externalName: example.com}
---
apiVersion: v1
kind: Node
metadata: {name: sample}
spec: {unschedulable: true}
status: {capacity: {cpu: 4}, daemonEndpoints: {kubeletEndpoint: {Port: 10250}}}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: sample}
spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], csi: {driver: example.com, volumeHandle: v}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: sample}
spec: {storageClassName: "", accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: LimitRange
metadata: {name: sample}
spec: {limits: [{type: Container, max: {cpu: 8}}]}
---
apiVersion: v1
kind: ResourceQuota
metadata: {name: sample, namespace: kube-public}
spec: {hard: {pods: 100}}
---
apiVersion: events.k8s.io/v1
kind: Event
metadata: {name: sample}
eventTime: "2026-01-02T03:04:05.000600Z"
reportingController: example.com/test
reportingInstance: a
action: Test
reason: Test
type: Normal
regarding: {kind: Pod, namespace: default, name: sample}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: sample}
spec:
  selector: {matchLabels: {app: web}}
  template: {metadata: {labels: {app: web}}, spec: {containers: [{name: c, image: i}]}}
  strategy: {rollingUpdate: {maxUnavailable: 0}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: sample}
spec:
  selector: {matchLabels: {app: agent}}
  template: {metadata: {labels: {app: agent}}, spec: {containers: [{name: c, image: i}]}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: sample}
spec:
  selector: {matchLabels: {app: db}}
  template: {metadata: {labels: {app: db}}, spec: {containers: [{name: c, image: i}]}}
  volumeClaimTemplates: [{metadata: {name: d}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
---
apiVersion: batch/v1
kind: Job
metadata: {name: sample}
spec: {backoffLimit: 0, template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: sample}
spec:
  schedule: "0 0 1 1 *"
  jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: sample}
spec: {maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: sample}, behavior: {}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: sample}
spec: {minAvailable: 50%, selector: {}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: sample}
spec: {rules: [{host: "*.example.com", http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: a, port: {number: 80}}}}]}}]}
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: {name: sample}
spec: {controller: example.com/ingress}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: sample}
spec: {podSelector: {}, ingress: [{}], egress: [{ports: [{port: 53}], to: [{ipBlock: {cidr: 10.0.0.0/8}}]}]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: sample}
rules: []
---
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: {name: sample}
value: -5
---
apiVersion: node.k8s.io/v1
kind: RuntimeClass
metadata: {name: sample}
handler: runc
overhead: {podFixed: {cpu: 10m}}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: sample}
provisioner: example.com/disk
---
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: sample}
spec: {}
---
apiVersion: storage.k8s.io/v1
kind: CSINode
metadata: {name: sample}
spec: {drivers: []}
---
apiVersion: storage.k8s.io/v1
kind: CSIStorageCapacity
metadata: {name: sample}
storageClassName: sample
capacity: 0
---
apiVersion: storage.k8s.io/v1
kind: VolumeAttachment
metadata: {name: sample}
spec: {attacher: example.com, nodeName: sample, source: {persistentVolumeName: other}}
---
apiVersion: storage.k8s.io/v1
kind: VolumeAttributesClass
metadata: {name: sample}
driverName: example.com
parameters: {iops: "500"}
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata: {name: sample}
webhooks:
- name: hook.example.com
  clientConfig: {url: "https://example.com", caBundle: AP8=}
  sideEffects: None
  admissionReviewVersions: [v1]
  rules: [{operations: [CREATE], apiGroups: [unused.example.com], apiVersions: ["*"], resources: ["*"]}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: sample}
webhooks:
- name: hook.example.com
  clientConfig: {url: "https://example.com", caBundle: AP8=}
  sideEffects: None
  admissionReviewVersions: [v1]
  rules: [{operations: [CREATE], apiGroups: [unused.example.com], apiVersions: ["*"], resources: ["*"]}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: sample}
spec:
  validations: [{expression: "true"}]
  matchConstraints: {resourceRules: [{operations: [CREATE], apiGroups: [unused.example.com], apiVersions: ["*"], resources: ["*"]}]}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: sample}
spec: {policyName: sample, validationActions: [Deny]}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: sample}
spec: {config: [{opaque: {driver: example.com, parameters: {ratio: 1.5, nested: [[1], [], null]}}}]}
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaim
metadata: {name: sample}
spec: {devices: {requests: [{name: a, exactly: {deviceClassName: sample}}]}}
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata: {name: sample}
spec: {spec: {devices: {requests: [{name: a, exactly: {deviceClassName: sample}}]}}}
---
apiVersion: resource.k8s.io/v1
kind: ResourceSlice
metadata: {name: sample}
spec:
  driver: example.com
  allNodes: true
  pool: {name: a, resourceSliceCount: 1}
  devices: [{name: a, attributes: {index: {int: 0}}, capacity: {memory: {value: 1Gi}}}]
---
apiVersion: certificates.k8s.io/v1
kind: CertificateSigningRequest
metadata: {name: sample}
spec:
  signerName: example.com/signer
  usages: [client auth]
  request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlHTE1EOENBUUF3RERFS01BZ0dBMVVFQXd3QllUQXFNQVVHQXl0bGNBTWhBSmJrNDkxaFBwcFpaSUZSUG9pdApaUG9zYW00RVZCR0NTcHdSZkUxWGMzbXRvQUF3QlFZREsyVndBMEVBbWtDMFRmOFZ1RnBiTUJma3ZXZEN6eUhNCkhMU0k3cnBzc3pZKzBwQkRSTFlQTlE4TTR2bUtpT2hSWmVkRStTKy9Bd0VSTDM2TWJ2aUY2SnI5dlNQb0RnPT0KLS0tLS1FTkQgQ0VSVElGSUNBVEUgUkVRVUVTVC0tLS0tCg==
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgets, kind: Widget}
  versions:
  - name: v1
    served: true
    storage: true
    subresources: {status: {}}
    selectableFields: [{jsonPath: .size}]
    additionalPrinterColumns: [{name: Size, type: integer, jsonPath: .size}]
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true, properties: {size: {type: integer}}}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: gadgets.example.com}
spec:
  group: example.com
  scope: Cluster
  names: {plural: gadgets, kind: Gadget}
  conversion: {strategy: Webhook, webhook: {conversionReviewVersions: [v1], clientConfig: {url: "https://example.com"}}}
  versions:
  - {name: v2, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}
  - name: v1
    served: false
    storage: false
    additionalPrinterColumns: [{name: Size, type: integer, jsonPath: .size}]
    schema: {openAPIV3Schema: {type: object, description: old}}
