# A pawl cluster of three members. docs/kubernetes.md has the two Secrets that it needs.

# Clients use this Service. It has the members that are ready.
apiVersion: v1
kind: Service
metadata:
  name: pawl
  labels:
    app.kubernetes.io/name: pawl
spec:
  selector:
    app.kubernetes.io/name: pawl
  ports:
    - name: client
      port: 2379
---
# This Service gives each member its name in DNS.
apiVersion: v1
kind: Service
metadata:
  name: pawl-members
  labels:
    app.kubernetes.io/name: pawl
spec:
  clusterIP: None
  # A member is ready only after it has found the others.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: pawl
  ports:
    - name: client
      port: 2379
    - name: peer
      port: 2380
    - name: metrics
      port: 2381
---
# The drain of a node waits until the other members are ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: pawl
  labels:
    app.kubernetes.io/name: pawl
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: pawl
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: pawl
  labels:
    app.kubernetes.io/name: pawl
spec:
  replicas: 3 # the number of members in --initial-cluster
  serviceName: pawl-members
  # No member is ready alone, so all must start together. Updates still go one by one.
  podManagementPolicy: Parallel
  # A pod is ready when the leader has found its new address. The other members may
  # get the old one from DNS for 30 s, and the next pod must not stop before that.
  minReadySeconds: 40
  selector:
    matchLabels:
      app.kubernetes.io/name: pawl
  template:
    metadata:
      labels:
        app.kubernetes.io/name: pawl
    spec:
      automountServiceAccountToken: false
      # Otherwise the Service `pawl` adds variables such as PAWL_PORT, and pawld
      # reads all variables that begin with PAWL_ as settings.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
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
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: pawl
      containers:
        - name: pawld
          image: pawl:1.0.0
          env:
            - name: POD
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: DOMAIN
              value: pawl-members.$(NAMESPACE).svc
          args:
            - --name=$(POD)
            - --data-dir=/var/lib/pawl
            - --listen-client-urls=https://0.0.0.0:2379
            - --advertise-client-urls=https://$(POD).$(DOMAIN):2379
            - --listen-peer-urls=http://0.0.0.0:2380 # pawld encrypts this traffic itself
            - --initial-advertise-peer-urls=http://$(POD).$(DOMAIN):2380
            - --initial-cluster=pawl-0=http://pawl-0.$(DOMAIN):2380,pawl-1=http://pawl-1.$(DOMAIN):2380,pawl-2=http://pawl-2.$(DOMAIN):2380
            - --initial-cluster-state=new
            - --cluster-secret-file=/etc/pawl/cluster/secret
            - --cert-file=/etc/pawl/tls/tls.crt
            - --key-file=/etc/pawl/tls/tls.key
            - --trusted-ca-file=/etc/pawl/tls/ca.crt
            - --client-cert-auth
            - --listen-metrics-urls=http://0.0.0.0:2381 # probes have no certificate
          ports:
            - name: client
              containerPort: 2379
            - name: peer
              containerPort: 2380
            - name: metrics
              containerPort: 2381
          # This probe succeeds without a quorum and during a long start, because a
          # restart would help in neither case.
          livenessProbe:
            httpGet:
              path: /livez
              port: metrics
            timeoutSeconds: 5
            failureThreshold: 6
          # This probe succeeds if the member is a voter and completes a linearizable read.
          readinessProbe:
            httpGet:
              path: /readyz
              port: metrics
            periodSeconds: 2
            timeoutSeconds: 2
          # pawld derives its quota from the limit: 2Gi are enough for 512 MiB of data.
          # A limit for the processor would delay heartbeats.
          resources:
            requests:
              cpu: 500m
              memory: 2Gi
            limits:
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/pawl
            - name: tls
              mountPath: /etc/pawl/tls
              readOnly: true
            - name: cluster
              mountPath: /etc/pawl/cluster
              readOnly: true
      volumes:
        - name: tls
          secret:
            secretName: pawl-tls
            defaultMode: 0440
        - name: cluster
          secret:
            secretName: pawl-cluster
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
