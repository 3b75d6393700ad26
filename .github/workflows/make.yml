# Runs one command on a hosted runner. The calling workflow chooses the command.
name: make

on:
  workflow_call:
    inputs:
      command:
        required: true
        type: string
      minutes:
        description: Limit, with the minutes that builds from empty caches take
        required: true
        type: number
      report:
        description: Folder to keep for 90 days, as an artifact of that name
        type: string

permissions:
  contents: read

jobs:
  make:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.minutes }}
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the performance gate compares with a released version
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: sudo --preserve-env env "PATH=$PATH" .ci/packages
      # As root, like .ci/run: some tests and faults mount file systems.
      - run: sudo --preserve-env env "PATH=$PATH" ${{ inputs.command }}
      - uses: actions/upload-artifact@v6
        if: ${{ !cancelled() && inputs.report }}
        with:
          name: ${{ inputs.report }}
          path: dist/${{ inputs.report }}
          retention-days: 90
