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
      cache:
        description: Name of this job's cache of packages and tools. Without a name, the job starts with empty caches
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
      - uses: actions/cache@v5
        if: inputs.cache
        with:
          # Each tool's folder is named after its version, and mypy checks its cache against the source.
          path: |
            ~/.cache/pip
            ~/.cache/rucket/tools
            .mypy_cache
          key: ${{ inputs.cache }}-${{ hashFiles('platform/locks/*.txt', 'platform/rucket_platform/tools/pinned.py', 'tests/clients/tools/**') }}
          restore-keys: ${{ inputs.cache }}-
      # pip ignores a cache that belongs to another user.
      - run: mkdir -p ~/.cache/pip && sudo chown -R root ~/.cache/pip
        if: inputs.cache
      - run: sudo --preserve-env env "PATH=$PATH" .ci/packages
      # As root, like .ci/run: some tests and faults mount file systems.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" ${{ inputs.command }}
      # The runner's user saves the cache.
      - run: sudo chown -R "$USER" ~/.cache .
        if: inputs.cache
      - uses: actions/upload-artifact@v6
        if: ${{ !cancelled() && inputs.report }}
        with:
          name: ${{ inputs.report }}
          path: dist/${{ inputs.report }}
          retention-days: 90
