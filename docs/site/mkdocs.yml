# The settings of `make site`. The paths of pages start at the top of the sources.
site_name: pawl
docs_dir: ..
hooks: [pages.py]
use_directory_urls: false

# Each warning fails the build.
strict: true
validation:
  absolute_links: warn
  anchors: warn
  omitted_files: warn
  unrecognized_links: warn

theme:
  name: material
  font: false # The fonts would be loaded from another server.
  features: [content.code.copy, navigation.sections]
extra_css: [docs/site/style.css]

# With these, escapes, nested lists, code and anchors work as on GitHub.
markdown_extensions:
  - mdx_truly_sane_lists
  - pymdownx.escapeall
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}

# Links and the search lead to the other READMEs.
not_in_nav: README.md

nav:
  - Documentation index: docs/README.md
  - Start:
      - Tutorial: docs/start/tutorial.md
      - Build from source: docs/start/building.md
  - Develop:
      - Locks and fencing: docs/develop/locks.md
      - Service discovery: docs/develop/discovery.md
      - Fencing other stores: docs/develop/fencing.md
      - Python library: client/python/README.md
      - Go library: client/go/README.md
      - Java library: client/java/README.md
      - Node.js library: client/node/README.md
      - Shell recipes: docs/develop/recipes.md
      - Key history: docs/develop/history.md
      - Exactly-once writes: docs/develop/exactly-once.md
      - Test your application: docs/develop/testing.md
  - Deploy:
      - Install a cluster: docs/deploy/install.md
      - Containers: docs/deploy/containers.md
      - Ansible: docs/deploy/ansible.md
      - Kubernetes: docs/deploy/kubernetes.md
      - Migrate from etcd: docs/deploy/migrating.md
      - TLS and mTLS: docs/deploy/tls.md
      - Users and roles: docs/deploy/users.md
      - Proxies: docs/deploy/proxies.md
      - Two sites and failover: docs/deploy/two-sites.md
      - Scaling: docs/deploy/scaling.md
      - Security: SECURITY.md
  - Operate:
      - Monitoring: docs/operate/monitoring.md
      - Troubleshooting: docs/operate/doctor.md
      - Web UI: docs/operate/web-ui.md
      - Backups: docs/operate/backups.md
      - Upgrade and downgrade: docs/operate/upgrading.md
      - Certificates: docs/operate/certificates.md
      - Cluster membership: docs/operate/members.md
      - Replace, restore or remove machines: docs/operate/machines.md
      - Disks: docs/operate/disks.md
      - Compaction and alarms: docs/operate/compaction.md
      - Audit log: docs/operate/audit.md
      - Kubernetes: docs/operate/kubernetes.md
  - Recover:
      - Disaster recovery: docs/recover/recovery.md
      - Restore a backup: docs/recover/restore.md
      - Salvage corrupt files: docs/recover/salvage.md
      - Split brain: docs/recover/split-brain.md
      - Failure modes and failover: docs/recover/failures.md
  - Reference:
      - pawld flags: docs/reference/pawld.md
      - pawlctl commands: docs/reference/pawlctl.md
      - Exit codes: docs/reference/exit-codes.md
      - Metrics: docs/reference/metrics.md
      - pawl.v1 API: docs/reference/api.md
      - gRPC metadata: docs/reference/metadata.md
      - Log messages: docs/reference/log-messages.md
      - Errors: docs/reference/errors.md
      - Differences from etcd: docs/reference/etcd-differences.md
      - Limits and corner cases: docs/reference/limits.md
  - About:
      - Alternatives: docs/about/alternatives.md
      - Performance: docs/about/performance.md
      - How pawl is tested: docs/about/testing.md
      - Release notes: NEWS.md
  - Internals:
      - Architecture: ARCHITECTURE.md
      - Contributing: CONTRIBUTING.md
      - Hacking on pawl: HACKING.md
      - Lock protocol: docs/internals/lock-protocol.md
      - How etcd behaves: docs/internals/etcd-behaviour.md
      - tinylock and libpawl-raft: docs/internals/tinylock.md
      - Raft core: raft/README.md
      - RPC layer: proto/README.md
      - Server: server/README.md
      - Clients: client/README.md
      - Tests: tests/README.md
