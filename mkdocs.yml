site_name: Rucket
site_description: An S3-compatible distributed object store
site_dir: dist/site
repo_url: !ENV [REPOSITORY_URL, null]
strict: true
exclude_docs: |
  /examples/
  /generators/
  /site_hooks.py
  __pycache__/
hooks:
  - docs/site_hooks.py

validation:
  anchors: warn
  absolute_links: warn
  unrecognized_links: warn

theme:
  name: material
  font: false # no requests to third parties
  icon:
    logo: material/pail
  features:
    - content.code.copy
    - navigation.footer
    - navigation.sections
    - navigation.tabs
    - search.highlight
    - search.suggest
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      toggle: { icon: material/weather-night, name: Switch to dark mode }
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      toggle: { icon: material/weather-sunny, name: Switch to light mode }

extra_css:
  - site.css

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      toc_depth: 3
      # Produces the same anchors as GitHub.
      slugify: !!python/object/apply:pymdownx.slugs.slugify { kwds: { case: lower } }

nav:
  - Get started:
      - Overview: README.md
      - tutorial.md
      - operations/install.md
      - operations/minio-compose.md
      - operations/moving-from-minio.md
      - clients.md
      - mc.md
  - Concepts:
      - concepts.md
      - consistency.md
      - glossary.md
  - Guides:
      - Deploy:
          - operations/cluster.md
          - operations/regions.md
          - operations/region-comparison.md
          - operations/deploy.md
          - operations/stack-changes.md
          - operations/stack-identities.md
          - operations/pulumi-program.md
          - operations/deploy-hosts.md
          - operations/deploy-kubernetes.md
          - operations/deploy-aws.md
          - operations/sizing.md
          - operations/devices.md
          - operations/file-systems.md
          - operations/front.md
          - operations/proxies.md
          - operations/outgoing-requests.md
      - Use:
          - buckets.md
          - operations/permissions.md
          - operations/declarations.md
          - operations/team.md
          - operations/service-keys.md
          - operations/iam.md
          - operations/condition-keys.md
          - operations/single-sign-on.md
          - operations/encryption.md
          - operations/quotas.md
          - operations/bucket-replication.md
          - operations/notifications.md
          - operations/events.md
          - operations/access-logs.md
          - operations/audit-log.md
          - websites.md
          - guides/testing-with-rucket.md
      - Operate:
          - operations/console.md
          - operations/monitoring.md
          - operations/backup.md
          - operations/upgrades.md
          - operations/jobs.md
          - operations/integrity.md
          - operations/garbage-collection.md
          - operations/troubleshooting.md
          - operations/disaster-recovery.md
  - Reference:
      - cli.md
      - operations/rucketctl.md
      - settings.md
      - stack-file.md
      - operations/metrics.md
      - operations/admin-api.md
      - s3-operations.md
      - object-extensions.md
      - s3-compatibility.md
      - performance.md
      - releases.md
  - Internals:
      - Design:
          - architecture.md
          - consensus-and-erasure-coding.md
          - blob-link.md
          - invariants.md
          - on_disk_format.md
          - entities.md
          - decisions/README.md
      - Testing:
          - guides/verify.md
          - kits.md
          - cluster-simulator.md
          - product-simulator.md
          - client-tests.md
      - Project:
          - CONTRIBUTING.md
          - SECURITY.md
          - GOVERNANCE.md
          - CODE_OF_CONDUCT.md

not_in_nav: |
  /decisions/0*.md
