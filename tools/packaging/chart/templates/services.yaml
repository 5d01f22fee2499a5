apiVersion: v1
kind: Service
metadata:
  name: {{ include "etclite.name" . }}
  {{- include "etclite.metadata" . | nindent 2 }}
spec:
  selector: {{ include "etclite.memberLabels" . }}
  ports:
    - {name: client, port: 2379}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "etclite.name" . }}-peers
  {{- include "etclite.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  # Members must find each other before any of them can be ready.
  publishNotReadyAddresses: true
  selector: {{ include "etclite.memberLabels" . }}
  ports:
    - {name: peer, port: 2380}
