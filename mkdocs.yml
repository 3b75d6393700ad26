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
  - Getting started:
      - Overview: README.md
      - getting-started/tutorial.md
      - getting-started/install.md
      - getting-started/concepts.md
      - getting-started/clients.md
      - getting-started/moving-from-minio.md
  - Guides:
      - Deploy:
          - guides/deploy.md
          - guides/production.md
          - guides/stack-changes.md
          - guides/deploy-hosts.md
          - guides/deploy-kubernetes.md
          - guides/deploy-aws.md
          - guides/cluster.md
          - guides/database.md
          - guides/regions.md
          - guides/clocks.md
          - guides/sizing.md
          - guides/overload.md
          - guides/layouts.md
          - guides/one-machine.md
          - guides/devices.md
          - guides/proxies.md
          - guides/import-sources.md
      - Verify and test:
          - guides/verify.md
          - guides/canary.md
          - guides/load-tests.md
          - guides/conformance.md
          - guides/s3-model.md
          - guides/protections.md
          - guides/chaos.md
          - guides/testing-with-rucket.md
      - Use:
          - guides/buckets.md
          - guides/permissions.md
          - guides/single-sign-on.md
          - guides/declarations.md
          - guides/encryption.md
          - guides/bucket-replication.md
          - guides/notifications.md
          - guides/audit-log.md
      - Operate:
          - guides/console.md
          - guides/monitoring.md
          - guides/backup.md
          - guides/upgrades.md
          - guides/jobs.md
          - guides/troubleshooting.md
          - guides/disaster-recovery.md
  - Reference:
      - reference/cli.md
      - reference/rucketctl.md
      - reference/settings.md
      - reference/stack-file.md
      - reference/python-api.md
      - reference/test-fixtures.md
      - reference/metrics.md
      - reference/alerts.md
      - reference/log-messages.md
      - reference/admin-api.md
      - reference/s3-operations.md
      - reference/object-extensions.md
      - reference/s3-compatibility.md
      - reference/s3-rules.md
      - reference/verify-checks.md
      - reference/consistency.md
      - reference/promises.md
      - reference/region-guarantees.md
      - reference/authorization.md
      - guides/iam.md
      - reference/storage.md
      - reference/minio.md
      - reference/mc.md
      - reference/performance.md
  - Internals:
      - internals/architecture.md
      - internals/consensus-and-erasure-coding.md
      - internals/regions.md
      - internals/background-jobs.md
      - internals/invariants.md
      - internals/object-import.md
      - internals/on_disk_format.md
      - internals/testing.md
      - internals/releasing.md
      - internals/decisions/README.md
      - Project:
          - CHANGELOG.md
          - CONTRIBUTING.md
          - SECURITY.md
          - GOVERNANCE.md
          - CODE_OF_CONDUCT.md

not_in_nav: |
  /internals/decisions/0*.md
  /operations/
  /*.md
