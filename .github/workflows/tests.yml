# Runs .ci/run, and the short checks that need the internet.
name: Tests

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  # Together, these jobs run every step of .ci/run on the oldest Python.
  merge:
    name: ${{ matrix.step }}
    strategy:
      fail-fast: false
      matrix:
        step: [check, quick, remaining, cost, deploy, console, load]
    uses: ./.github/workflows/make.yml
    with:
      command: .ci/run ${{ matrix.step }}
      minutes: 100
      cache: merge-${{ matrix.step }}

  gate:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: conformance
            command: make conformance SUITE=https://github.com/ceph/s3-tests ARGS="--every 8 --expectations conformance/expectations/d1.toml --report dist/conformance-sample"
            minutes: 20
            report: conformance-sample
          - name: Helm chart
            command: make chart-test
            minutes: 10
          - name: coverage
            command: make coverage
            minutes: 30
            report: coverage
          - name: licences
            command: make licenses
            minutes: 10
    uses: ./.github/workflows/make.yml
    with:
      command: ${{ matrix.command }}
      minutes: ${{ matrix.minutes }}
      report: ${{ matrix.report }}
      cache: ${{ matrix.name }}

  action:
    name: GitHub action
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - id: rucket
        uses: ./.github/actions/rucket
      - id: verify
        uses: ./.github/actions/rucket
        with:
          command: verify
          endpoint: ${{ steps.rucket.outputs.endpoint }}
      - uses: actions/upload-artifact@v6
        if: ${{ !cancelled() && steps.verify.outputs.report }}
        with:
          name: verify
          path: ${{ steps.verify.outputs.report }}
