# A tag builds, signs and publishes a release: docs/guides/upgrades.md.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash # with pipefail

jobs:
  tests:
    uses: ./.github/workflows/tests.yml

  full:
    needs: tests
    uses: ./.github/workflows/full.yml

  # Each image is built and started on a machine of its own architecture.
  image:
    needs: full
    strategy:
      matrix:
        include:
          - arch: amd64
            runner: ubuntu-24.04
          - arch: arm64
            runner: ubuntu-24.04-arm
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 20
    env:
      ARCH: ${{ matrix.arch }}
      PYTHON: python3.11 # the image's Python version, because the bytecode is compiled here
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - run: make image TAG=rucket:release ARCH="$ARCH"
      - name: Start the image
        run: |
          docker run --detach --name rucket --network none --env RUCKET__AUTH__ACCESS_KEY=release \
            --env RUCKET__AUTH__SECRET_KEY="$(openssl rand -hex 16)" rucket:release
          trap 'docker logs rucket; docker rm --force --volumes rucket' EXIT
          timeout 120 sh -c 'until docker exec rucket python3 /opt/rucket/app/healthcheck.py; do sleep 1; done'
      - name: Save the image
        run: |
          mkdir -p dist/images dist/release
          docker save --output "dist/images/rucket-$ARCH.tar" rucket:release
      - uses: anchore/sbom-action@v0
        with:
          image: rucket:release
          format: cyclonedx-json
          output-file: dist/release/rucket-image-${{ matrix.arch }}.cdx.json
          upload-artifact: false
          upload-release-assets: false
      - uses: actions/upload-artifact@v6
        with:
          name: image-${{ matrix.arch }}
          path: |
            dist/images
            dist/release
          if-no-files-found: error
          retention-days: 7

  bundle:
    needs: image
    runs-on: ubuntu-24.04 # has Helm and skopeo
    timeout-minutes: 20
    env:
      PYTHON: python3.11
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - run: make release TAG="$GITHUB_REF_NAME"
      - uses: actions/download-artifact@v7
        with:
          pattern: image-*
          merge-multiple: true
          path: dist
      - run: make release-bundle REPOSITORY="ghcr.io/${GITHUB_REPOSITORY,,}"
      - uses: actions/upload-artifact@v6
        with:
          name: release
          path: |
            dist/oci
            dist/release
          if-no-files-found: error
          retention-days: 7

  # Only this job may write, and it runs no code of the repository. Logins, uploads to a draft and
  # signatures come first, so that a failure in any of them leaves no artifact public.
  publish:
    needs: bundle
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
