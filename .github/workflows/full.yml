# Runs the parts of `make ci-full` in parallel. They use no caches, so that they also test a first installation.
name: Full checks

on:
  workflow_call:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  part:
    name: ${{ matrix.part }}
    strategy:
      fail-fast: false
      matrix:
        # GitHub cancels a job after six hours, so each simulator has its own job.
        part:
          - chaos
          - conformance
          - deploy
          - fuzz
          - hosts
          - integrations
          - kubernetes
          - release
          - simulators-cluster
          - simulators-consensus
          - simulators-database
          - simulators-geo
          - simulators-guarantees
          - simulators-machine
          - simulators-postgres
          - simulators-product
          - simulators-server
          - slow
          - soak
          - versions
        include:
          - part: chaos
            report: chaos-shards
          - part: conformance
            report: conformance
          - part: release
            report: rehearsal
          - part: soak
            report: soak
    uses: ./.github/workflows/make.yml
    with:
      command: make ci-full PARTS=${{ matrix.part }}
      minutes: 360
      report: ${{ matrix.report }}
