# Default values for the chart. See docs/deploy/kubernetes.md for the guide.
# In the object names below, pawl stands for the release name.

image:
  repository: pawl
  tag: "" # defaults to the chart's version
  pullPolicy: IfNotPresent
  pullSecrets: [] # the names of Secrets

# The number of voting members. `helm upgrade` adds or removes members.
replicas: 3
# The number of read replicas, which serve clients but do not vote. Their Service is
# pawl-replicas.
readReplicas: 0

# pawld derives its quota from the memory limit: see "Install" in the guide.
# A CPU limit would delay heartbeats.
resources:
  requests:
    cpu: 500m
    memory: 2Gi
  limits:
    memory: 2Gi

# Each member's persistent volume. Kubernetes does not allow changing these two values later.
storage:
  size: 10Gi
  className: "" # defaults to the cluster's default StorageClass

# Additional flags for pawld, such as --auto-compaction-retention=24h.
extraArgs: []

# If false, you must create the Secrets yourself: pawl-cluster, and the certificate Secrets.
createSecrets: true

tls:
  # If true, clients must use TLS with a client certificate (mTLS). Peer traffic is always
  # encrypted.
  enabled: true
  # A cert-manager issuer, such as {kind: ClusterIssuer, name: my-ca}. Without one, the chart
  # creates a CA, and renews the certificates at each upgrade.
  issuerRef: {}
  # The validity, in days, of the certificates that the chart signs itself.
  days: 1825
  # Additional host names for the members' certificate.
  extraHosts: []
  clusterDomain: cluster.local

# RBAC users. Each one gets a client certificate in the Secret pawl-user-NAME, and permissions
# on key prefixes. Adding the first user enables authentication. Each upgrade gives a listed
# user's role exactly these permissions.
users: {}
#  shop:
#    readwrite: [/shop/]
#    read: [/common/]
# The names of the users that each upgrade deletes. A user that leaves `users` must be listed
# here, or the upgrade is rejected.
removedUsers: []

backup:
  # The name of an existing PersistentVolumeClaim. If it is set, a CronJob saves backups there.
  claim: ""
  schedule: "17 2 * * *"
  keep: 7

restore:
  # A backup from which `helm install` restores the cluster. Upgrades and a plain `helm
  # template` reject this value.
  file: ""
  # The PersistentVolumeClaim that contains the file. Defaults to backup.claim.
  claim: ""
  # Additional flags for the restore, such as --keep-revisions.
  extraArgs: []

metrics:
  # These two need the Prometheus Operator. The rules need the PodMonitor.
  podMonitor: false
  rules: false
  # The labels by which your Prometheus selects the two objects, such as {release: prometheus}.
  labels: {}
  # A ConfigMap with the label grafana_dashboard, for Grafana's sidecar.
  dashboard: false

networkPolicy:
  # If true, a NetworkPolicy admits only members to the peer port, and only the sources below to
  # the other ports. Each list has the format of `from` in an ingress rule.
  enabled: false
  # Who may reach the client port, in addition to the chart's own pods. The default is all pods
  # in the release's namespace.
  clients:
    - podSelector: {}
  # Who may reach the metrics port.
  metrics: []

# The update strategy for voter pods: RollingUpdate, or OnDelete, with which you delete each pod
# yourself. Defaults to RollingUpdate when Helm installs or upgrades, and to OnDelete under a
# plain `helm template`. RollingUpdate requires Kubernetes 1.34.
updateStrategy: ""

# A pod is ready when the leader has found its new address. The other members may get the
# old one from DNS for 30 s, and the next pod must not stop before that.
minReadySeconds: 40

# These apply to all pods, including Job pods.
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault

# This applies to member pods, which are also spread across nodes and zones.
affinity: {}
