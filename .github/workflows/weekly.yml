# Searches and measurements that take too long for each change. Reports are kept as artifacts.
name: Weekly

on:
  schedule:
    - cron: "17 3 * * 6"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  full:
    uses: ./.github/workflows/full.yml

  # A failure here is an ordinary bug, and does not block a release. The log has the seed.
  fresh:
    name: ${{ matrix.part }}
    strategy:
      fail-fast: false
      matrix:
        # GitHub cancels a job after six hours, so each simulator and workload has its own job.
        part:
          - fresh-chaos
          - fresh-fuzz
          - fresh-simulators-cluster
          - fresh-simulators-consensus
          - fresh-simulators-database
          - fresh-simulators-machine
          - fresh-simulators-product-conflicts
          - fresh-simulators-product-features
          - fresh-simulators-product-guarantees
          - fresh-simulators-product-postgres
          - fresh-simulators-product-transfers
          - fresh-simulators-server
          - fresh-soak
          - fresh-versions
        include:
          - part: fresh-chaos
            report: chaos-fresh
          - part: fresh-soak
            report: soak
    uses: ./.github/workflows/make.yml
    with:
      command: make ci-full PARTS=${{ matrix.part }}
      minutes: 360
      report: ${{ matrix.report }}

  long:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: known vulnerabilities
            command: make audit
            minutes: 10
          # A failure here does not block a release. It shows which bound cannot be raised yet.
          - name: newest releases, regardless of upper bounds
            command: .ci/versions unbounded
            minutes: 30
          - name: conformance, the whole suite
            command: make conformance SUITE=https://github.com/ceph/s3-tests ARGS="--select all --allow-skips --report dist/conformance-all"
            minutes: 60
            report: conformance-all
          - name: benchmark of a server
            command: make bench ARGS="--report dist/bench"
            minutes: 60
            report: bench
          - name: benchmark of a cluster
            command: make bench-cluster ARGS="--report dist/bench-cluster"
            minutes: 60
            report: bench-cluster
          - name: benchmark of two regions
            command: make bench-regions ARGS="--report dist/bench-regions"
            minutes: 60
            report: bench-regions
    uses: ./.github/workflows/make.yml
    with:
      command: ${{ matrix.command }}
      minutes: ${{ matrix.minutes }}
      report: ${{ matrix.report }}
