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
  name: mkdocs
  highlightjs: false # It would be loaded from another server.
  navigation_depth: 3

# With these, escapes, nested lists, code and anchors work as on GitHub.
markdown_extensions:
  - mdx_truly_sane_lists
  - pymdownx.escapeall
  - pymdownx.superfences
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}

# Links and the search lead to the other READMEs.
not_in_nav: README.md

nav:
  - Find an answer: docs/README.md
  - Use:
      - docs/tutorial.md
      - docs/locks.md
      - docs/fencing.md
      - client/python/README.md
      - client/go/README.md
      - client/java/README.md
      - docs/recipes.md
      - docs/history.md
      - docs/exactly-once.md
      - docs/failures.md
      - docs/limits.md
  - Operate:
      - docs/install.md
      - docs/kubernetes.md
      - docs/migrating.md
      - docs/monitoring.md
      - docs/doctor.md
      - docs/operating.md
      - docs/members.md
      - docs/recovery.md
      - docs/upgrading.md
      - docs/compaction.md
      - docs/tls.md
      - SECURITY.md
      - docs/two-sites.md
      - docs/scaling.md
  - Contribute:
      - docs/tinylock.md
      - ARCHITECTURE.md
      - HACKING.md
      - docs/building.md
      - raft/README.md
      - proto/README.md
      - server/README.md
      - client/README.md
      - tests/README.md
  - Reference:
      - docs/reference/pawld.md
      - docs/reference/pawlctl.md
      - docs/reference/exit-codes.md
      - docs/reference/metrics.md
      - docs/reference/api.md
      - docs/reference/metadata.md
      - docs/reference/errors.md
      - docs/lock-protocol.md
      - docs/etcd-behaviour.md
      - NEWS.md
