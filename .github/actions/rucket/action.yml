name: Rucket
description: Start an S3 server for your tests, or gate a job on the behavior of any S3 store.

inputs:
  command:
    description: start, verify, gate, conformance, load or chaos
    default: start
  endpoint:
    description: The URL of the store that a gate tests
    default: ""
  stack:
    description: The name or the file of the stack that a gate tests
    default: ""
  arguments:
    description: More arguments for the command. Quotes group words, and nothing is expanded.
    default: ""
  port:
    description: The port of the server that `start` runs. 0 selects a free port.
    default: "0"
  install:
    description: Set this to false to use the Rucket that is on PATH.
    default: "true"

outputs:
  endpoint:
    description: The URL of the started server
    value: ${{ steps.run.outputs.endpoint }}
  pid:
    description: The process ID of the started server
    value: ${{ steps.run.outputs.pid }}
  report:
    description: The directory with the gate's HTML, JSON and JUnit reports
    value: ${{ steps.run.outputs.report }}
  exit-code:
    description: 0 if the gate passed, 1 if it failed, and 2 if something could not be checked
    value: ${{ steps.run.outputs.exit-code }}

runs:
  using: composite
  steps:
    - id: python
      uses: actions/setup-python@v6
      with:
        python-version: "3.15"
        update-environment: false
    # Inputs reach the script only as environment variables, so they cannot inject commands.
    - id: run
      shell: bash
      # These Python builds find their own library only at the path of the hosted runners' cache.
      run: |
        export LD_LIBRARY_PATH="${ACTION_PYTHON%/bin/*}/lib${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}"
        exec "$ACTION_PYTHON" "$GITHUB_ACTION_PATH/run.py"
      env:
        ACTION_PYTHON: ${{ steps.python.outputs.python-path }}
        INPUT_COMMAND: ${{ inputs.command }}
        INPUT_ENDPOINT: ${{ inputs.endpoint }}
        INPUT_STACK: ${{ inputs.stack }}
        INPUT_ARGUMENTS: ${{ inputs.arguments }}
        INPUT_PORT: ${{ inputs.port }}
        INPUT_INSTALL: ${{ inputs.install }}
