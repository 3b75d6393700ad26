# A tag builds, signs and publishes a release. A manual run does everything except signing and publishing.
# See docs/internals/releasing.md.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash # with pipefail

env:
  BASE: python:3.15-slim

jobs:
  tests:
    uses: ./.github/workflows/tests.yml

  full:
    needs: tests
    uses: ./.github/workflows/full.yml

  # Each image is built and verified on a machine of its own architecture.
  arm64:
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15" # the image's Python version, because the bytecode is compiled here
      - run: make release-image BASE="$BASE" PYTHON=python3.15
      - uses: actions/upload-artifact@v6
        with:
          name: image-arm64
          path: dist/images
          if-no-files-found: error
          retention-days: 7

  rehearsal:
    needs: arm64
    runs-on: ubuntu-24.04
    timeout-minutes: 75
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: sudo --preserve-env env "PATH=$PATH" .ci/packages release
      - uses: actions/download-artifact@v7
        with:
          name: image-arm64
          path: ${{ runner.temp }}/images
      - name: Build and verify the artifacts
        env:
          TAG: ${{ github.ref_type == 'tag' && github.ref_name || '' }}
        run: >-
          sudo --preserve-env env "PATH=$PATH" make release-rehearsal
          TAG="$TAG" BASE="$BASE" IMAGES="$RUNNER_TEMP/images" REPOSITORY="ghcr.io/${GITHUB_REPOSITORY,,}"
      - uses: actions/upload-artifact@v6
        with:
          name: release
          path: |
            dist/oci
            dist/release
          if-no-files-found: error
          retention-days: 7
      - uses: actions/upload-artifact@v6
        if: ${{ !cancelled() }}
        with:
          name: release-reports
          path: dist/rehearsal

  # Only this job may write, and it runs no code of the repository. Logins, uploads to a draft and
  # signatures come first, so that a failure in any of them leaves no artifact public.
  publish:
    if: github.event_name == 'push'
    needs: [tests, full, rehearsal]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      attestations: write
      contents: write
      id-token: write
      packages: write
    env:
      GH_REPO: ${{ github.repository }}
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: release
      - uses: azure/setup-helm@v4
        with:
          version: v4.2.0
      - name: Read the image reference
        id: image
        run: |
          reference=$(cat release/image.txt)
          digest=${reference#*@}
          test "sha256:$(skopeo inspect --raw oci:oci:release | sha256sum | cut -c1-64)" = "$digest"
          tagged=${reference%@*}
          printf 'name=%s\ntagged=%s\ndigest=%s\n' "${tagged%:*}" "$tagged" "$digest" >>"$GITHUB_OUTPUT"
      - name: Log in to the registry
        run: |
          skopeo login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
      - name: Upload the files to a draft
        run: |
          # An earlier attempt may have left a draft. A published release is never changed.
          if is_draft=$(gh release view "$GITHUB_REF_NAME" --json isDraft --jq .isDraft); then
            test "$is_draft" = true || { echo "$GITHUB_REF_NAME is already published." >&2; exit 1; }
            gh release delete "$GITHUB_REF_NAME" --yes
          fi
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --generate-notes release/*
      - uses: actions/attest@v4
        with:
          subject-path: |
            release/*.whl
            release/*.tar.gz
            release/*.tgz
      - uses: actions/attest@v4
        with:
          subject-path: release/*.whl
          sbom-path: release/rucket.cdx.json
      - uses: actions/attest@v4
        with:
          subject-name: ${{ steps.image.outputs.name }}
          subject-digest: ${{ steps.image.outputs.digest }}
      - uses: actions/attest@v4
        with:
          subject-name: ${{ steps.image.outputs.name }}
          subject-digest: ${{ steps.image.outputs.digest }}
          sbom-path: release/rucket-image-amd64.cdx.json
      - uses: actions/attest@v4
        with:
          subject-name: ${{ steps.image.outputs.name }}
          subject-digest: ${{ steps.image.outputs.digest }}
          sbom-path: release/rucket-image-arm64.cdx.json
      - name: Push the image and the chart
        env:
          NAME: ${{ steps.image.outputs.name }}
          TAGGED: ${{ steps.image.outputs.tagged }}
        run: |
          skopeo copy --all --preserve-digests --retry-times 3 oci:oci:release "docker://$TAGGED"
          helm push release/*.tgz "oci://$NAME/charts"
      - run: gh release edit "$GITHUB_REF_NAME" --draft=false
