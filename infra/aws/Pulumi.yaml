name: rucket
description: Rucket regions on EC2 instances that the same program creates.
runtime:
  name: python
  options:
    toolchain: pip
    virtualenv: ../../.venv
main: .
options:
  # Refresh before every `up` and `preview`, so that `up` restarts nodes that have died.
  refresh: always
plugins:
  providers:
    - name: rucket
      path: ../../platform/bin
