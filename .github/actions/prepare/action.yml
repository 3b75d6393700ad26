name: Prepare the runner
description: Install what Rucket's own checks need, and remove the runner's versions of the pinned tools.

runs:
  using: composite
  steps:
    # The oldest supported version. The image has it too, and its bytecode is compiled here.
    - uses: actions/setup-python@v6
      with:
        python-version: "3.15"
    - uses: actions/setup-go@v6
      with:
        # The newest version that any go.mod needs: this action forbids toolchain downloads.
        go-version-file: tests/clients/tools/rclone/go.mod
        cache: false
    - uses: mamba-org/setup-micromamba@v3
      with:
        init-shell: none
    # Some tests run the checkout's programs as other users, who cannot enter a directory with mode 0750.
    - name: Open the home directory
      shell: bash
      run: chmod o+x "$HOME"
    # Rucket installs its pinned Helm and Pulumi only if PATH has no other version.
    - name: Remove the runner's Helm and Pulumi
      shell: bash
      run: |
        mapfile -t programs < <(type -ap helm pulumi pulumi-language-python pulumi-language-python-exec)
        sudo rm -f -- "${programs[@]}"
        echo PYTHON=python3.15 >>"$GITHUB_ENV"
