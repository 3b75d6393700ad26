site_name: Rucket
site_description: An S3-compatible distributed object store
site_dir: dist/site
repo_url: !ENV [REPOSITORY_URL, null]
strict: true
exclude_docs: |
  /examples/
  /generators/
  /site_hooks.py
  /site_redirects.py
  __pycache__/
hooks:
  - docs/site_hooks.py
  - docs/site_redirects.py

validation:
  anchors: warn
  omitted_files: warn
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
  - Overview: README.md
  - Operator's manual:
      - Getting started:
          - getting-started/tutorial.md
          - getting-started/install.md
          - getting-started/concepts.md
          - getting-started/clients.md
          - getting-started/moving-from-minio.md
          - guides/import-sources.md
      - Plan and deploy:
          - guides/layouts.md
          - guides/sizing.md
          - guides/choosing.md
          - guides/deploy.md
          - guides/production.md
          - guides/application-keys.md
          - guides/deploy-hosts.md
          - guides/deploy-kubernetes.md
          - guides/deploy-aws.md
          - guides/proxies.md
      - Disks, nodes and regions:
          - guides/devices.md
          - guides/one-machine.md
          - guides/cluster.md
          - guides/database.md
          - guides/regions.md
      - Buckets and users:
          - guides/buckets.md
          - guides/permissions.md
          - guides/single-sign-on.md
          - guides/declarations.md
          - guides/encryption.md
          - guides/compression.md
          - guides/bucket-replication.md
          - guides/notifications.md
          - guides/audit-log.md
      - Operate:
          - guides/console.md
          - guides/monitoring.md
          - guides/backup.md
          - guides/upgrades.md
          - guides/jobs.md
      - Recover:
          - guides/troubleshooting.md
          - guides/overload.md
          - guides/clocks.md
          - guides/disaster-recovery.md
  - Test kits:
      - Test a store:
          - guides/verify.md
          - guides/gate.md
          - guides/canary.md
          - guides/load-tests.md
          - guides/conformance.md
          - guides/chaos.md
      - Test a program:
          - guides/testing-with-rucket.md
          - reference/test-fixtures.md
  - Reference:
      - Commands and settings:
          - reference/cli.md
          - reference/rucketctl.md
          - reference/settings.md
          - reference/stack-file.md
          - reference/stacks.md
          - reference/stack-outputs.md
          - reference/python-api.md
          - reference/admin-api.md
      - Monitoring:
          - reference/alerts.md
          - reference/log-messages.md
          - reference/metrics.md
          - reference/jobs.md
      - S3 and IAM:
          - reference/s3-operations.md
          - reference/buckets.md
          - reference/object-extensions.md
          - reference/authorization.md
          - reference/events.md
          - reference/s3-compatibility.md
          - reference/minio.md
          - reference/verify-checks.md
          - reference/s3-rules.md
      - Guarantees and limits:
          - reference/consistency.md
          - reference/region-guarantees.md
          - reference/region-recovery.md
          - reference/known-limits.md
          - reference/promises.md
          - reference/storage.md
          - reference/networking.md
          - reference/database.md
          - reference/performance.md
          - reference/operation-costs.md
  - Internals:
      - Design:
          - internals/architecture.md
          - internals/glossary.md
          - internals/consensus-and-erasure-coding.md
          - internals/regions.md
          - internals/background-jobs.md
          - internals/object-import.md
          - internals/invariants.md
          - internals/on_disk_format.md
          - internals/decisions/README.md
      - Development:
          - CONTRIBUTING.md
          - internals/testing.md
          - internals/releasing.md
      - Project:
          - CHANGELOG.md
          - SECURITY.md
          - GOVERNANCE.md
          - CODE_OF_CONDUCT.md

not_in_nav: |
  /internals/decisions/0*.md
