# The settings of the chart. docs/kubernetes.md is the guide.
# In the names of objects, pawl stands for the name of the release.

image:
  repository: pawl
  tag: "" # the default is the version of the chart
  pullPolicy: IfNotPresent
  pullSecrets: [] # the names of Secrets

# The number of members that vote. `helm upgrade` adds or removes members.
replicas: 3
# The number of members that serve clients but do not vote. Their Service is pawl-replicas.
readReplicas: 0

# pawld derives its quota from the memory limit: see "Memory and disk" in the guide.
# A CPU limit would delay heartbeats.
resources:
  requests:
    cpu: 500m
    memory: 2Gi
  limits:
    memory: 2Gi

# The volume of each member. Kubernetes refuses a later change of these two values.
storage:
  size: 10Gi
  className: "" # the default is the default class of the cluster

# More flags for pawld, such as --auto-compaction-retention=24h.
extraArgs: []

# With false, you create the Secrets: pawl-cluster, and those of the certificates.
createSecrets: true

tls:
  # With true, clients use TLS and need a certificate. Members always encrypt their own traffic.
  enabled: true
  # An issuer of cert-manager, such as {kind: ClusterIssuer, name: my-ca}. Without one, the
  # chart creates a CA, and renews the certificates at each upgrade.
  issuerRef: {}
  # How long the certificates are valid that the chart signs itself.
  days: 1825
  # More host names for the certificate of the members.
  extraHosts: []
  clusterDomain: cluster.local

# Each user gets a certificate in the Secret pawl-user-NAME, and permissions for prefixes of
# keys. The first user turns authentication on. The chart never takes a permission away.
users: {}
#  shop:
#    readwrite: [/shop/]
#    read: [/common/]

backup:
  # The name of an existing volume claim. If it is set, a CronJob saves backups there.
  claim: ""
  schedule: "17 2 * * *"
  keep: 7

restore:
  # A backup from which `helm install` creates the cluster. Upgrades and plain renders refuse it.
  file: ""
  # The volume claim that has the file. The default is backup.claim.
  claim: ""
  # More flags for the restore, such as --keep-revisions.
  extraArgs: []

metrics:
  # These two need the Prometheus Operator. The rules need the PodMonitor.
  podMonitor: false
  rules: false
  # The labels by which your Prometheus selects the two objects, such as {release: prometheus}.
  labels: {}
  # A ConfigMap with the label grafana_dashboard, for Grafana's sidecar.
  dashboard: false

# How the pods of voters get new values: RollingUpdate, or OnDelete, with which you delete each
# pod yourself. The default is RollingUpdate with Helm, and OnDelete in a plain render.
updateStrategy: ""

# A pod is ready when the leader has found its new address. The other members may get the
# old one from DNS for 30 s, and the next pod must not stop before that.
minReadySeconds: 40

# These apply to all pods, also to those of jobs.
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

# This applies to the pods of members, which are also spread over nodes and zones.
affinity: {}
