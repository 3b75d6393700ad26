name: rucket
description: Rucket regions; a stack file per topology.
runtime:
  name: python
  options:
    toolchain: pip
    virtualenv: ../.venv
main: .
options:
  # Refresh before every `up` and `preview`, so that `up` restarts nodes that have died.
  refresh: always
plugins:
  providers:
    - name: rucket
      path: ../platform/bin
