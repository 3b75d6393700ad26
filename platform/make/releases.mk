##@ Dependencies and releases

.PHONY: lock
lock: ## Regenerate the lock files in platform/locks (needs uv on PATH)
	@printf 'hatchling\neditables\n' | uv pip compile pyproject.toml - --extra platform --extra amqp --extra kafka --extra mqtt --extra nats --extra postgres --extra redis --group dev --universal --generate-hashes --no-emit-index-url --python-version 3.15 --no-header --no-annotate --no-strip-extras -q -o platform/locks/dev.txt
	@uv pip compile pyproject.toml --extra amqp --extra kafka --extra mqtt --extra nats --extra postgres --extra redis -c platform/locks/dev.txt --universal --generate-hashes --no-emit-index-url --python-version 3.15 --no-header --no-annotate --no-strip-extras -q -o platform/locks/server.txt
	@sed -i "s/ ; sys_platform == 'linux'//" platform/locks/server.txt # This lock is always for Linux, even if pip runs on macOS.
	@for group in audit coverage docs installer; do uv pip compile --group $$group --universal --generate-hashes --no-emit-index-url --python-version 3.15 --no-header --no-annotate --no-strip-extras -q -o platform/locks/$$group.txt; done
	@uv pip compile pyproject.toml --resolution lowest-direct --universal --generate-hashes --no-emit-index-url --python-version 3.15 --no-header --no-annotate --no-strip-extras -q -o platform/locks/lowest.txt

.PHONY: audit
audit: .tools/audit/installed ## Check all locked packages for known vulnerabilities (queries PyPI)
	@.tools/audit/bin/pip-audit --disable-pip --require-hashes --progress-spinner off -r platform/locks/dev.txt

.PHONY: licenses
licenses: .tools/audit/installed ## List the licences of the server's dependencies, and fail if pyproject.toml does not allow one
	@packages=$$(sed -nE 's/^([a-z0-9-]+).*==.*/\1/p' platform/locks/server.txt)
	.tools/audit/bin/pip-licenses --python .venv/bin/python --order license --packages $$packages

.PHONY: release
release: .tools/audit/installed ## Build the wheel, the source archive and the bill of materials in dist/release (TAG=v0.8.0 must match the version)
	@rm -rf dist/release
	.venv/bin/python -m pip wheel --quiet --disable-pip-version-check --no-deps --no-build-isolation --wheel-dir dist/release .
	$(if $(TAG),test -f "dist/release/rucket-$(TAG:v%=%)-py3-none-any.whl" || { echo "$(TAG) does not match the version in pyproject.toml. The build produced $$(ls dist/release)" >&2; exit 1; })
	.venv/bin/python -m hatchling build --target sdist --directory dist/release >/dev/null
	.tools/audit/bin/python -W ignore -m cyclonedx_py requirements --pyproject pyproject.toml --output-file dist/release/rucket.cdx.json platform/locks/server.txt
	ls dist/release

.PHONY: release-bundle
release-bundle: .venv/installed ## Combine dist/images into one image and package the chart for it (REPOSITORY=ghcr.io/owner/rucket; needs skopeo)
	@.venv/bin/python -m rucket_platform.image.release_bundle "$(REPOSITORY)"

.PHONY: release-tools
release-tools: .venv/installed ## Check that this machine can rehearse a release, and install the pinned Helm, Pulumi and Syft
	@.venv/bin/python -m tests.release.tools >/dev/null

# The base is always named, so that a failed pull cannot change what is published.
.PHONY: release-image
release-image: .venv/installed ## Save this architecture's image in dist/images, and run `verify` against it (BASE=python:3.15-slim; the default needs no registry)
	@rm -rf dist/images
	mkdir -p dist/images
	export RUCKET_IMAGE_BASE=$(or $(BASE),rucket-test-base:bookworm)
	.venv/bin/python -m tests.containers.engine -- bash -euc '
		architecture=$$(docker image inspect --format "{{.Architecture}}" "$$RUCKET_IMAGE")
		docker save "$$RUCKET_IMAGE" >"dist/images/rucket-$$architecture.tar"
		$(PYTEST) tests/release/test_image.py'

.PHONY: release-rehearsal
release-rehearsal: release-tools release release-image ## Build everything that a release publishes, install it outside the checkout, and run `verify` against it (as root)
	@PATH=$$(.venv/bin/python -m tests.release.tools):$$PATH
	$(if $(IMAGES),cp --no-clobber "$(IMAGES)"/rucket-*.tar dist/images)
	architectures=$$(ls dist/images | sed -E 's/rucket-(.*)\.tar/\1/')
	for architecture in $$architectures; do
		SYFT_CHECK_FOR_APP_UPDATE=false syft scan --quiet --source-name rucket "docker-archive:dist/images/rucket-$$architecture.tar" --output "cyclonedx-json=dist/release/rucket-image-$$architecture.cdx.json"
	done
	$(PLATFORM).image.release_bundle "$(or $(REPOSITORY),localhost/rucket)" --arch $$architectures
	$(PYTEST) tests/release/test_packages.py
	.venv/bin/python -m tests.kubernetes.local $(PYTEST) tests/release/test_chart.py
	echo "The artifacts in dist/release and dist/oci have passed. The reports are in dist/rehearsal."

.tools/audit/installed: platform/locks/audit.txt | .venv/installed
	@.venv/bin/python -m venv --clear .tools/audit
	.tools/audit/bin/python -m pip install --quiet --disable-pip-version-check --require-hashes -r $<
	touch $@
