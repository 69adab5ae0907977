# A pawl cluster of three members. docs/deploy/kubernetes.md has the two Secrets that it needs.
# "make kubernetes-manifest" writes this file from the chart.
---
# A node drain waits until the other voters are ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: pawl
  namespace: "pawl"
  labels:
    app.kubernetes.io/name: pawl
    app.kubernetes.io/instance: "pawl"
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: pawl
      app.kubernetes.io/instance: "pawl"
      app.kubernetes.io/component: voter
---
# A member needs this list only when it starts without data. It is not in the
# pod template, so that a membership change does not restart any pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: pawl-members
  namespace: "pawl"
  labels:
    app.kubernetes.io/name: pawl
    app.kubernetes.io/instance: "pawl"
data:
  members: pawl-0=http://pawl-0.pawl-members.pawl.svc:2380,pawl-1=http://pawl-1.pawl-members.pawl.svc:2380,pawl-2=http://pawl-2.pawl-members.pawl.svc:2380
  # Only the chart's hook reads these two values, to learn the counts before a change.
  replicas: "3"
  readReplicas: "0"
---
# Clients use this Service. It routes to the voters that are ready.
apiVersion: v1
kind: Service
metadata:
  name: pawl
  namespace: "pawl"
  labels:
    app.kubernetes.io/name: pawl
    app.kubernetes.io/instance: "pawl"
spec:
  selector:
    app.kubernetes.io/name: pawl
    app.kubernetes.io/instance: "pawl"
    app.kubernetes.io/component: voter
  ports:
    - {name: client, port: 2379}
---
# This Service gives each member its DNS name.
apiVersion: v1
kind: Service
metadata:
  name: pawl-members
  namespace: "pawl"
  labels:
    app.kubernetes.io/name: pawl
    app.kubernetes.io/instance: "pawl"
spec:
  clusterIP: None
  # A member is ready only after it has found the others.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: pawl
    app.kubernetes.io/instance: "pawl"
    pawl/member: "true"
  ports:
    - {name: client, port: 2379}
    - {name: peer, port: 2380}
    - {name: metrics, port: 2381}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: pawl
  namespace: "pawl"
  labels:
    app.kubernetes.io/name: pawl
    app.kubernetes.io/instance: "pawl"
spec:
  replicas: 3
  serviceName: pawl-members
  # No member becomes ready alone, so all must start together. Updates are still sequential.
  podManagementPolicy: Parallel
  # During an update, the next pod stops only after this pod's old address has expired from DNS.
  minReadySeconds: 40
  # A rolling update does not check the quorum: see "Upgrades" in docs/operate/kubernetes.md.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels:
      app.kubernetes.io/name: pawl
      app.kubernetes.io/instance: "pawl"
      app.kubernetes.io/component: voter
  template:
    metadata:
      labels:
        app.kubernetes.io/name: pawl
        app.kubernetes.io/instance: "pawl"
        app.kubernetes.io/component: voter
        pawl/member: "true"
    spec:
      automountServiceAccountToken: false
      # Otherwise the Service `pawl` adds variables such as PAWL_PORT, and pawld
      # reads all variables that begin with PAWL_ as settings.
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: pawl
              app.kubernetes.io/instance: "pawl"
              app.kubernetes.io/component: voter
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: pawl
              app.kubernetes.io/instance: "pawl"
              app.kubernetes.io/component: voter
      containers:
        - name: pawld
          image: pawl:1.4.0
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          env:
            - name: PAWL_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: PAWL_INITIAL_ADVERTISE_PEER_URLS
              value: http://$(PAWL_NAME).pawl-members.pawl.svc:2380
            - name: MEMBERS
              valueFrom:
                configMapKeyRef: {name: pawl-members, key: members}
          args:
            - --data-dir=/var/lib/pawl
            - --listen-client-urls=https://0.0.0.0:2379
            - --advertise-client-urls=https://$(PAWL_NAME).pawl-members.pawl.svc:2379
            - --listen-peer-urls=http://0.0.0.0:2380 # pawld encrypts this traffic itself
            - --listen-metrics-urls=http://0.0.0.0:2381 # probes have no certificate
            - --cluster-secret-file=/etc/pawl/cluster/secret
            - --initial-cluster=$(MEMBERS)
            - --initial-cluster-state=wait # only `pawld --init` bootstraps a cluster
            - --cert-file=/etc/pawl/tls/tls.crt
            - --key-file=/etc/pawl/tls/tls.key
            - --trusted-ca-file=/etc/pawl/tls/ca.crt
            - --client-cert-auth
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          # The Service must drop the pod before its clients reconnect. A connection to the
          # address of a pod that is gone gets no response, and gRPC waits 20 s for one.
          lifecycle:
            preStop:
              sleep: {seconds: 5}
          # This probe succeeds without a quorum and during a long start, because a
          # restart would help in neither case.
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            timeoutSeconds: 5
            failureThreshold: 6
          # This probe succeeds if the member serves clients and completes a linearizable read.
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
          # pawld derives its quota from the memory limit.
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: 500m
              memory: 2Gi
          volumeMounts:
            - {name: data, mountPath: /var/lib/pawl}
            - {name: cluster, mountPath: /etc/pawl/cluster, readOnly: true}
            - {name: tls, mountPath: /etc/pawl/tls, readOnly: true}
      volumes:
        - name: cluster
          secret: {secretName: pawl-cluster, defaultMode: 0440}
        - name: tls
          secret: {secretName: pawl-tls, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
