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
  - Develop:
      - Tutorial: docs/tutorial.md
      - Locks and fencing: docs/locks.md
      - Fencing other stores: docs/fencing.md
      - Python library: client/python/README.md
      - Go library: client/go/README.md
      - Java library: client/java/README.md
      - Shell recipes: docs/recipes.md
      - Test your application: docs/testing.md
      - Key history: docs/history.md
      - Exactly-once writes: docs/exactly-once.md
      - Failure modes and failover: docs/failures.md
      - Limits and memory sizing: docs/limits.md
  - Operate:
      - Install and bootstrap a cluster: docs/install.md
      - Kubernetes: docs/kubernetes.md
      - Migrate from etcd: docs/migrating.md
      - Monitoring and web UI: docs/monitoring.md
      - Troubleshooting: docs/doctor.md
      - Backups, RBAC and maintenance: docs/operating.md
      - Cluster membership: docs/members.md
      - Disaster recovery: docs/recovery.md
      - Rolling upgrades and downgrades: docs/upgrading.md
      - Compaction and alarms: docs/compaction.md
      - TLS and mTLS: docs/tls.md
      - Security: SECURITY.md
      - Two sites and failover: docs/two-sites.md
      - Scaling: docs/scaling.md
  - Contribute:
      - tinylock and libpawl-raft: docs/tinylock.md
      - Architecture: ARCHITECTURE.md
      - Contributing: CONTRIBUTING.md
      - Hacking on pawl: HACKING.md
      - Build from source: docs/building.md
      - Raft core: raft/README.md
      - RPC layer: proto/README.md
      - Server: server/README.md
      - Clients: client/README.md
      - Tests: tests/README.md
  - Reference:
      - pawld flags: docs/reference/pawld.md
      - pawlctl commands: docs/reference/pawlctl.md
      - Exit codes: docs/reference/exit-codes.md
      - Metrics: docs/reference/metrics.md
      - pawl.v1 API: docs/reference/api.md
      - gRPC metadata: docs/reference/metadata.md
      - Errors: docs/reference/errors.md
      - Lock protocol: docs/lock-protocol.md
      - How etcd behaves: docs/etcd-behaviour.md
      - Release notes: NEWS.md
      - How this release was tested: docs/release-testing.md
