# Makes kubeadm's static pod for etcd run pawld: see docs/deploy/kubernetes.md.
# kubeadm finds the patch by the name of this file.
- op: replace
  path: /spec/containers/0/image
  value: pawl:1.4.0
- op: replace
  path: /spec/containers/0/command/0
  value: /usr/bin/pawld
# Only root can read kubeadm's keys, and the image runs as a different user by default.
- op: add
  path: /spec/containers/0/securityContext
  value:
    runAsUser: 0
    runAsGroup: 0
    allowPrivilegeEscalation: false
    readOnlyRootFilesystem: true
    capabilities:
      drop: [ALL]
# With /readyz, a member that waits for a quorum or loads a large data set would be restarted.
- op: replace
  path: /spec/containers/0/startupProbe/httpGet/path
  value: /livez
