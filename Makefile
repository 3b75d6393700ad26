# All project commands, for developers and CI alike. `make help` lists them.

SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help
.ONESHELL:

PYTHON ?= python3
STACK ?= local
PYTEST ?= .venv/bin/python -m pytest
QUICK_TESTS := $(addprefix tests/functional/test_,cluster.py objects.py buckets.py listing.py multipart.py versions.py auth.py) \
	$(addprefix tests/unit/,model state service wire jobs) tests/golden \
	$(addprefix tests/test_,documentation.py tidy.py blob_removal.py locks.py workflows.py)
DEPLOYMENT_TESTS := $(addprefix tests/,deploy containers charts kubernetes hosts installed)
# SLOW=skip omits the tests that are marked as slow, and SLOW=only runs only those tests.
SLOW := include
MARKS_include := not long
MARKS_skip := not long and not slow
MARKS_only := not long and slow
SELECTION = -m "$(or $(MARKS_$(SLOW)),$(error SLOW must be include, skip or only))"
DEPLOYING := -n 2 --dist loadfile --timeout 900
PLATFORM := .venv/bin/python -m rucket_platform
# Started as a module, rucketctl names make targets in its messages.
RUCKETCTL := $(PLATFORM).ctl

##@ Start here

.PHONY: help
help: ## Show this list
	@awk 'BEGIN {FS = ":.*## "} /^##@/ {printf "\n%s\n", substr($$0, 5)} /^[a-z-]+:.*## / {printf "  %-14s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

.PHONY: up
up: .venv/installed ## Deploy a stack with `pulumi up` and print its endpoints (the default, STACK=local, runs on this machine)
	@$(RUCKETCTL) up --stack $(STACK)

.PHONY: test
test: .venv/installed ## Set up and run the quick suite: unit tests, a real server and a real cluster
	@$(PYTEST) $(QUICK_TESTS) -n 2 --dist loadfile

.PHONY: test-all
test-all: .venv/installed ## Run the remaining tests, except deployments: simulations, power cuts, real clients
	@$(PYTEST) tests $(addprefix --ignore ,$(QUICK_TESTS) $(DEPLOYMENT_TESTS) tests/brokers tests/browser tests/minio) -p tests.support.scheduling -n 3 --no-loadscope-reorder $(SELECTION)

.PHONY: ci-full
ci-full: ## Run the checks that .ci/run leaves out, with fresh seeds (PARTS="slow simulators" selects parts)
	@.ci/full $(PARTS)

##@ Regions

.PHONY: status
status: .venv/installed ## Show the regions and the state of their nodes
	@$(RUCKETCTL) status --stack $(STACK)

.PHONY: outputs
outputs: .venv/installed ## Print endpoints and credentials as one JSON object (secrets masked unless SHOW_SECRETS=1)
	@$(RUCKETCTL) outputs --stack $(STACK)

.PHONY: credentials
credentials: .venv/installed ## Print a region's AWS_… variables, for eval "$(make -s credentials REGION=eu)"
	@$(RUCKETCTL) credentials --stack $(STACK) $(if $(REGION),--region $(REGION)) $(if $(S3_USER),--user $(S3_USER))

.PHONY: env
env: .venv/installed ## Print the environment for plain pulumi commands, for eval "$(make -s env)"
	@$(RUCKETCTL) env --stack $(STACK)

.PHONY: finish
finish: .venv/installed ## Finalize an upgrade, one region at a time. You cannot roll back afterwards
	@$(RUCKETCTL) finish --stack $(STACK)

.PHONY: rollback
rollback: .venv/installed ## Roll hosts and pods back to the previous release, unless the upgrade is finalized
	@$(RUCKETCTL) rollback --stack $(STACK)

.PHONY: preview
preview: .venv/installed ## Show what `make up` would change, or why it would be refused
	@$(RUCKETCTL) preview --stack $(STACK)

.PHONY: reboot
reboot: .venv/installed ## Reboot the hosts, for example for a new kernel. Each host waits until it is safe to stop
	@$(RUCKETCTL) reboot --stack $(STACK)

.PHONY: down
down: .venv/installed ## Stop and remove the regions. The stack file determines whether data is kept
	@$(RUCKETCTL) down --stack $(STACK)

.PHONY: image
image: .venv/installed ## Build the container image (BASE=python:3.11-slim TAG=rucket:latest ARCH=arm64)
	@$(RUCKETCTL) image $(if $(BASE),--base $(BASE)) $(if $(TAG),--tag $(TAG)) $(if $(ARCH),--arch $(ARCH))

.PHONY: tools
tools: .venv/installed ## Install the pinned Pulumi tools (`make up` also installs them)
	@$(RUCKETCTL) tools

##@ Development

.PHONY: setup
setup: .venv/installed ## Create .venv with the dependencies of Rucket, its tests and its tools

.venv/installed: platform/locks/dev.txt
	@exec 1>&2 # Keep stdout clean for targets such as `make -s env`.
	$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11))' || { echo "Rucket needs Python 3.11 or newer, but $(PYTHON) is $$($(PYTHON) --version). Choose another interpreter: make PYTHON=python3.12 …" >&2; exit 1; }
	test ! -L .venv || { echo ".venv is a link to $$(readlink .venv), which other checkouts may be using, so it was not rebuilt. Run make in the checkout that owns it." >&2; exit 1; }
	python=$(if $(filter file,$(origin PYTHON)),$$($(PYTHON) platform/rucket_platform/choose_python.py),$(PYTHON))
	echo "Setting up .venv with $$($$python --version) from $$python (about half a minute) …"
	$$python -m venv --clear .venv
	.venv/bin/python -m pip install --quiet --disable-pip-version-check --use-pep517 --require-hashes -r platform/locks/dev.txt
	.venv/bin/python -m pip install --quiet --disable-pip-version-check --no-deps --no-build-isolation -e .
	touch $@

.PHONY: unit
unit: .venv/installed ## Run the unit and property tests
	@$(PYTEST) tests/unit tests/golden tests/model tests/fuzz tests/simulator tests/test_tidy.py tests/test_scheduling.py tests/test_locks.py tests/test_documentation.py tests/test_workflows.py

.PHONY: docs
docs: .venv/installed site ## Build the documentation site, and check its links, commands, settings, metrics and terms
	@$(PYTEST) tests/test_documentation.py tests/test_terminology.py tests/test_workflows.py

.PHONY: docs-pages
docs-pages: .venv/installed ## Regenerate the references for settings, metrics, the CLI, S3 operations and the admin API
	@for page in settings_page metrics_page reference_pages stack_file_page; do .venv/bin/python -m docs.generators.$$page; done

.PHONY: site
site: .tools/docs/installed ## Build the documentation site into dist/site (REPOSITORY_URL adds links to the source)
	@NO_MKDOCS_2_WARNING=1 .tools/docs/bin/mkdocs build

.PHONY: site-serve
site-serve: .tools/docs/installed ## Serve the documentation site at http://127.0.0.1:8000
	@NO_MKDOCS_2_WARNING=1 .tools/docs/bin/mkdocs serve

.tools/docs/installed: platform/locks/docs.txt | .venv/installed
	@.venv/bin/python -m venv --clear .tools/docs
	.tools/docs/bin/python -m pip install --quiet --disable-pip-version-check --no-compile --require-hashes -r $<
	touch $@

.PHONY: coverage
coverage: .tools/coverage/installed ## Write the line coverage of the unit tests to dist/coverage
	@export PYTHONPATH=$$PWD/.tools/coverage
	$(MAKE) --no-print-directory unit PYTEST=".venv/bin/python -m coverage run -m pytest"
	.venv/bin/python -m coverage html --quiet
	.venv/bin/python -m coverage report --skip-covered

.tools/coverage/installed: platform/locks/coverage.txt | .venv/installed
	@rm -rf .tools/coverage
	.venv/bin/python -m pip install --quiet --disable-pip-version-check --require-hashes --target .tools/coverage -r $<
	touch $@

.PHONY: search
search: .venv/installed ## Run the property tests and fuzz the decoders with new random examples (TIMES=20)
	@for time in $$(seq $(or $(TIMES),1)); do
		$(PYTEST) tests -m hypothesis --hypothesis-profile search -n 2 -q
		.venv/bin/python -m tests.fuzz --seconds 60
	done

.PHONY: simulate
simulate: .venv/installed ## Run seeded simulations of nodes and clusters with crashes (SEEDS=1..1000 SIMULATOR=product for a long run)
	@$(if $(SEEDS),.venv/bin/python -m tests.simulation$(SIMULATOR:%=.%) $(SEEDS),$(PYTEST) tests/simulation/$(SIMULATOR))

.PHONY: storage
storage: .venv/installed ## Test storage against power cuts, mutations and bit rot (EXHAUSTIVE=1 runs every case)
	@$(if $(EXHAUSTIVE),RUCKET_STORAGE_EXHAUSTIVE=1) $(PYTEST) tests/storage

.PHONY: functional
functional: .venv/installed ## Test the S3 API of a real server with boto3 and raw HTTP
	@$(PYTEST) tests/functional

.PHONY: clients
clients: .venv/installed ## Test a real server with boto3, aws, rclone, s3cmd, restic and s3fs
	@$(PYTEST) tests/clients

.PHONY: opentofu-test
opentofu-test: .venv/installed ## Test IAM with OpenTofu (OPENTOFU=a conda environment with opentofu and terraform-provider-aws)
	@RUCKET_OPENTOFU="$(or $(OPENTOFU),$(error Set OPENTOFU to a conda environment. See docs/clients.md))" $(PYTEST) tests/clients/opentofu/lifecycle.py

.PHONY: crash
crash: .venv/installed ## Run kill -9 cycles against a real server (CYCLES=200 for a long run)
	@RUCKET_CRASH_CYCLES="$(or $(CYCLES),12)" $(PYTEST) tests/crash -s

.PHONY: deploy-test
deploy-test: tools ## Test deployment with the real Pulumi engine: create, update, repair, grow and destroy
	@$(PYTEST) tests/deploy $(DEPLOYING) $(SELECTION)

.PHONY: deploy-test-all
deploy-test-all: tools ## Run all deployment tests, including the long tests, with processes and containers
	@$(PYTEST) tests/deploy $(DEPLOYING)
	.venv/bin/python -m tests.containers.engine -- $(PYTEST) tests/deploy -k containers $(DEPLOYING)

.PHONY: containers-test
containers-test: tools ## Test the image and nodes in containers (as root, installs and starts Docker if it is missing)
	@.venv/bin/python -m tests.containers.engine -- $(PYTEST) tests/containers tests/deploy -k containers $(DEPLOYING) $(SELECTION)

.PHONY: brokers-test
brokers-test: .venv/installed ## Test notifications with a real RabbitMQ and a real Kafka (installs them with micromamba and Maven)
	@$(PYTEST) tests/brokers -n 2

.PHONY: minio-test
minio-test: .venv/installed ## Test with the real mc and a real MinIO server (installs both with micromamba if they are missing)
	@$(PYTEST) tests/minio -n 2 --dist loadfile --timeout 900

.PHONY: console-test
console-test: .venv/installed ## Test the web console in Chromium, on a server and a cluster (needs chromium and npm)
	@$(PYTEST) tests/browser $(ARGS)

.PHONY: console-screenshots
console-screenshots: .venv/installed ## Write a screenshot of every console page to dist/screenshots: make console-screenshots ARGS="--dark --phone"
	@.venv/bin/python -m tests.browser.screenshots $(ARGS)

.PHONY: chart-test
chart-test: .venv/installed ## Lint the Helm chart and test its rendered manifests (installs Helm with micromamba if it is missing)
	@helm=$$($(PLATFORM).tools.helm)
	"$$helm" lint --strict --quiet infra/charts/rucket
	$(PYTEST) tests/charts

.PHONY: kubernetes-test
kubernetes-test: .venv/installed ## Test the chart with a power cut on a local Kubernetes (as root). IMAGE=REPOSITORY:TAG [VALUES=FILE] tests the current kubectl context instead
ifeq ($(origin IMAGE),command line) # An environment variable named IMAGE must not select kubectl's context.
	@IMAGE="$(IMAGE)" VALUES="$(VALUES)" $(PYTEST) tests/kubernetes/test_on_a_cluster.py
else
	@.venv/bin/python -m tests.kubernetes.local $(PYTEST) tests/kubernetes/test_service_account_tokens.py tests/kubernetes/test_power_cut.py
endif

.PHONY: kubernetes-test-all
kubernetes-test-all: tools ## Run all tests on a local Kubernetes: documented commands, certificates, ingress, full volumes, stack files and chaos (as root)
	@.venv/bin/python -m tests.kubernetes.downloads
	.venv/bin/python -m tests.kubernetes.local $(PYTEST) tests/kubernetes $(ARGS)

.PHONY: kubernetes-proof
kubernetes-proof: tools ## Measure client impact while a ten-pod cluster is expanded, upgraded, rebooted, damaged and partitioned (ARGS="--steps grow reboot --cut-s 60")
	@.venv/bin/python -m tests.kubernetes.local .venv/bin/python -m tests.kubernetes.proof $(ARGS)

.PHONY: chart-files
chart-files: .venv/installed ## Update the chart's copies of the alerts and dashboards, and the manifest for clusters without Helm
	@helm=$$($(PLATFORM).tools.helm)
	cp platform/monitoring/alerts.yaml infra/charts/rucket/files/alerts.yaml
	cp platform/monitoring/dashboards/*.json infra/charts/rucket/files/dashboards/
	manifest=docs/examples/kubernetes/rucket.yaml
	made=$$(sed '/^---$$/,$$d' $$manifest; "$$helm" template rucket infra/charts/rucket --set auth.existingSecret=rucket --no-hooks)
	printf '%s\n' "$$made" > $$manifest

.PHONY: installed-test
installed-test: tools ## Install the wheel outside the checkout and deploy from there, to processes and (as root) to hosts
	@$(PYTEST) tests/installed

.PHONY: hosts-test
hosts-test: tools ## Deploy a region to three local machines over SSH, and run `installed-test` (needs root, systemd-container and openssh-server. Two tests need haproxy, nginx and libnginx-mod-stream)
	@$(PYTEST) tests/hosts tests/installed $(SELECTION)

.PHONY: hosts-test-all
hosts-test-all: tools ## Run all host tests, including bad input, faults, team use and hosts without Python (also needs podman, crun, docker, jq and libfaketime)
	@$(PYTEST) tests/hosts

.PHONY: hosts-proof
hosts-proof: tools ## Measure client impact while a ten-host cluster is expanded, upgraded, rebooted, damaged and partitioned (ARGS="--steps grow reboot --cut-s 60")
	@.venv/bin/python -m tests.hosts.proof $(ARGS)

.PHONY: monitoring-test
monitoring-test: ## Test the alert rules against healthy and broken fleets (needs promtool, from the Debian package prometheus)
	@command -v promtool >/dev/null || { echo "promtool is not installed. Run 'apt install prometheus', or download a Prometheus release." >&2; exit 1; }
	promtool check config platform/monitoring/prometheus.yaml
	promtool test rules platform/monitoring/*_test.yaml

.PHONY: format
format: .venv/installed ## Format the code
	@.venv/bin/ruff format .
	@.venv/bin/ruff check --fix --quiet . || true

.PHONY: lint
lint: .venv/installed ## Check formatting and lint the code with Ruff
	@.venv/bin/ruff format --check .
	@.venv/bin/ruff check .

.PHONY: types
types: .venv/installed ## Check types with mypy --strict
	@.venv/bin/mypy

.PHONY: layers
layers: .venv/installed ## Check the import contracts between layers
	@.venv/bin/lint-imports

.PHONY: check
check: lint types layers ## Run lint, types and layers

.PHONY: lock
lock: ## Regenerate the lock files in platform/locks (needs uv on PATH)
	@printf 'hatchling\neditables\n' | uv pip compile pyproject.toml - --extra platform --extra amqp --extra kafka --group dev --universal --generate-hashes --no-emit-index-url --python-version 3.11 --no-header --no-annotate --no-strip-extras -q -o platform/locks/dev.txt
	@uv pip compile pyproject.toml --extra amqp --extra kafka -c platform/locks/dev.txt --universal --generate-hashes --no-emit-index-url --python-version 3.11 --no-header --no-annotate --no-strip-extras -q -o platform/locks/server.txt
	@sed -i "s/ ; sys_platform == 'linux'//" platform/locks/server.txt # This lock is always for Linux, even if pip runs on macOS.
	@for group in audit coverage docs; do uv pip compile --group $$group --universal --generate-hashes --no-emit-index-url --python-version 3.11 --no-header --no-annotate --no-strip-extras -q -o platform/locks/$$group.txt; done
	@uv pip compile pyproject.toml --resolution lowest-direct --universal --generate-hashes --no-emit-index-url --python-version 3.11 --no-header --no-annotate --no-strip-extras -q -o platform/locks/lowest.txt

##@ Dependencies and releases

.PHONY: audit
audit: .tools/audit/installed ## Check all locked packages for known vulnerabilities (queries PyPI)
	@.tools/audit/bin/pip-audit --disable-pip --require-hashes --progress-spinner off -r platform/locks/dev.txt

.PHONY: licenses
licenses: .tools/audit/installed ## List the licences of the server's dependencies, and fail if pyproject.toml does not allow one
	@packages=$$(sed -nE 's/^([a-z0-9-]+).*==.*/\1/p' platform/locks/server.txt)
	.tools/audit/bin/pip-licenses --python .venv/bin/python --order license --packages $$packages

.PHONY: release
release: .tools/audit/installed ## Build the wheel and the bill of materials in dist/release (TAG=v0.1.0 must match the version)
	@rm -rf dist/release
	.venv/bin/python -m pip wheel --quiet --disable-pip-version-check --no-deps --no-build-isolation --wheel-dir dist/release .
	$(if $(TAG),test -f "dist/release/rucket-$(TAG:v%=%)-py3-none-any.whl" || { echo "$(TAG) does not match the version in pyproject.toml. The build produced $$(ls dist/release)" >&2; exit 1; })
	.tools/audit/bin/python -W ignore -m cyclonedx_py requirements --pyproject pyproject.toml --output-file dist/release/rucket.cdx.json platform/locks/server.txt
	ls dist/release

.PHONY: release-bundle
release-bundle: .venv/installed ## Combine dist/images into one image and package the chart for it (REPOSITORY=ghcr.io/owner/rucket; needs skopeo)
	@.venv/bin/python -m rucket_platform.image.release_bundle "$(REPOSITORY)"

.tools/audit/installed: platform/locks/audit.txt | .venv/installed
	@.venv/bin/python -m venv --clear .tools/audit
	.tools/audit/bin/python -m pip install --quiet --disable-pip-version-check --require-hashes -r $<
	touch $@

##@ Test harnesses

.PHONY: conformance
conformance: .venv/installed ## Run Ceph's s3-tests: make conformance SUITE=path-or-url [ARGS="--select D2 --endpoint URL --users FILE"]
	@.venv/bin/python -m conformance run --suite "$(SUITE)" $(ARGS)

.PHONY: load
load: .venv/installed ## Run load tests: make load [PROFILE=mixed] [ARGS="--shape knee --endpoint URL --thresholds FILE"]
	@.venv/bin/python -m loadtests run $(or $(PROFILE),mixed) $(ARGS)

.PHONY: chaos
chaos: .venv/installed ## Inject faults under load: make chaos [SCENARIOS="kill-all latency"] [ARGS="--endpoint URL"]
	@.venv/bin/python -m chaos run $(or $(SCENARIOS),all) $(ARGS)

.PHONY: planted
planted: .venv/installed ## Run mutation tests, and show which tests detect each mutation and how quickly
	@.venv/bin/python -m tests.planted

##@ Measurement

.PHONY: bench
bench: .venv/installed ## Compare speed with other stores: make bench ARGS="--minio FILE --garage FILE"
	@.venv/bin/python -m loadtests.bench $(ARGS)

.PHONY: bench-page
bench-page: .venv/installed ## Run all benchmarks of docs/performance.md and write its tables (needs root and strace)
	@.venv/bin/python -m loadtests.bench.page $(ARGS)

.PHONY: bench-engines
bench-engines: .venv/installed ## Compare SQLite with LMDB on the rows of the metadata index
	@.venv/bin/python -m tests.benchmarks.engines $(ARGS)

.PHONY: bench-requests
bench-requests: .venv/installed ## Measure CPU time per request in gateway and node processes, without HTTP: make bench-requests ARGS="--only LIST --profile"
	@.venv/bin/python -m tests.benchmarks.request_path $(ARGS)

.PHONY: bench-identity
bench-identity: .venv/installed ## Fail if IAM exceeds its CPU limits with 100,000 users: make bench-identity ARGS="--users 1000"
	@.venv/bin/python -m tests.benchmarks.identity $(ARGS)

.PHONY: bench-console
bench-console: .venv/installed ## Fail if a console page is too large or too slow, or if a busy console slows S3 requests (needs chromium)
	@.venv/bin/python -m tests.benchmarks.console $(ARGS)

.PHONY: requests-gate
requests-gate: .venv/installed ## Fail if a request calls many more functions than in a released version
	@.venv/bin/python -m tests.benchmarks.request_gate $(ARGS)

.PHONY: bench-blobs
bench-blobs: .venv/installed ## Measure durable blob writes per second, as files and in segments
	@.venv/bin/python -m tests.benchmarks.blob_writes $(ARGS)

.PHONY: bench-objects
bench-objects: .venv/installed ## Measure one node's store with millions of small objects: make bench-objects ARGS="--objects 10000000"
	@.venv/bin/python -m tests.benchmarks.small_objects_store $(ARGS)

.PHONY: bench-jobs
bench-jobs: .venv/installed ## Fail if ten times the objects cost a background job more than twelve times the CPU: make bench-jobs ARGS="--only repair scrub"
	@.venv/bin/python -m tests.benchmarks.growth $(ARGS)

.PHONY: bench-large-cluster
bench-large-cluster: .venv/installed ## Take three nodes with a million small blobs through a restart, a lost node and an added node (needs 55 GB)
	@.venv/bin/python -m tests.benchmarks.large_cluster $(ARGS)

.PHONY: bench-refill
bench-refill: .venv/installed ## Measure the CPU time per blob with which three nodes refill an empty node
	@.venv/bin/python -m tests.benchmarks.refill $(ARGS)

.PHONY: bench-gate
bench-gate: .venv/installed ## Fail if requests take more CPU time than the stored baseline
	@.venv/bin/python -m loadtests.bench --quick --rounds 4 --seconds 1 --only '^16 clients ((PUT|GET) (1|64) KiB|HEAD|DELETE|LIST)' --cpu-gate loadtests/bench/cpu_baseline.json $(ARGS)

.PHONY: bench-cluster
bench-cluster: .venv/installed ## Measure a cluster's failover, repair and throughput: make bench-cluster ARGS="--minio FILE --garage FILE --report DIR"
	@.venv/bin/python -m loadtests.bench.cluster $(ARGS)

.PHONY: bench-growth
bench-growth: .venv/installed ## Measure the throughput of 1 to 7 nodes with equal CPU shares, and estimate the limits of larger clusters (needs root)
	@.venv/bin/python -m loadtests.bench.growth $(ARGS)

.PHONY: bench-budget
bench-budget: .venv/installed ## Count the system calls, messages and syncs of one request to a cluster (needs strace)
	@.venv/bin/python -m loadtests.bench.request_budget $(ARGS)

.PHONY: budget-gate
budget-gate: .venv/installed ## Fail if a request to a cluster exceeds the stored budget of system calls, messages and syncs (needs strace)
	@.venv/bin/python -m loadtests.bench.request_budget --limits loadtests/bench/request_budget.json $(ARGS)

.PHONY: bench-regions
bench-regions: .venv/installed ## Measure replication lag, catch-up and failover of two regions: make bench-regions ARGS="--minio FILE --mc FILE"
	@.venv/bin/python -m loadtests.bench.regions $(ARGS)

.PHONY: bench-memory
bench-memory: .venv/installed ## Measure the memory (PSS) of all processes with a million objects, and per idle connection
	@.venv/bin/python -m loadtests.bench.memory $(ARGS)
