# Clients use this Service. It routes to the voters that are ready.
apiVersion: v1
kind: Service
metadata:
  {{- include "pawl.metadata" (list . "") | nindent 2 }}
spec:
  selector:
    {{- include "pawl.selector" (list . "voter") | nindent 4 }}
  ports:
    - {name: client, port: 2379}
{{- if .Values.readReplicas }}
---
# This Service routes to the read replicas that are ready.
apiVersion: v1
kind: Service
metadata:
  {{- include "pawl.metadata" (list . "-replicas") | nindent 2 }}
spec:
  selector:
    {{- include "pawl.selector" (list . "replica") | nindent 4 }}
  ports:
    - {name: client, port: 2379}
{{- end }}
---
# This Service gives each member its DNS name.
apiVersion: v1
kind: Service
metadata:
  {{- include "pawl.metadata" (list . "-members") | nindent 2 }}
spec:
  clusterIP: None
  # A member is ready only after it has found the others.
  publishNotReadyAddresses: true
  selector:
    {{- include "pawl.labels" . | nindent 4 }}
    pawl/member: "true"
  ports:
    - {name: client, port: 2379}
    - {name: peer, port: 2380}
    - {name: metrics, port: 2381}
---
# A node drain waits until the other voters are ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "pawl.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "pawl.selector" (list . "voter") | nindent 6 }}
