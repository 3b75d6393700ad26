# Runs the release suite and the extended suites in parallel jobs, all with fixed seeds.
# The jobs use no caches, so that they also test a first installation.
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
        part:
          - chaos
          - conformance
          - deploy
          - extended-chaos
          - extended-conformance
          - extended-deploy
          - extended-hosts
          - extended-integrations
          - extended-kubernetes
          - extended-promises
          - extended-upgrades
          - extended-versions
          - hosts
          - integrations
          - kubernetes
          - release
          - slow
          - upgrade
        include:
          - part: chaos
            report: chaos
          - part: conformance
            report: conformance
          - part: extended-chaos
            report: chaos-shards
          - part: extended-conformance
            report: conformance-database
          - part: release
            report: rehearsal
    uses: ./.github/workflows/make.yml
    with:
      command: make ci-full PARTS=${{ matrix.part }}
      minutes: 360
      report: ${{ matrix.report }}
