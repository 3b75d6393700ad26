# Every command of the project. `make help` lists them; CI and people use the same ones.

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
DEPLOYING := -n 2 --dist loadfile --timeout 900
PLATFORM := .venv/bin/python -m rucket_platform
# Started as a module, rucketctl names make targets in its messages.
RUCKETCTL := $(PLATFORM).ctl

##@ Start here

.PHONY: help
help: ## Show this list
	@awk 'BEGIN {FS = ":.*## "} /^##@/ {printf "\n%s\n", substr($$0, 5)} /^[a-z-]+:.*## / {printf "  %-14s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

.PHONY: up
up: .venv/installed ## Deploy a stack's regions with a real `pulumi up`, by default on this machine, and print their endpoints (STACK=local)
	@$(RUCKETCTL) up --stack $(STACK)

.PHONY: test
test: .venv/installed ## Set up and run the quick suite: unit tests, a real server and a real cluster
	@$(PYTEST) $(QUICK_TESTS) -n 2 --dist loadfile

.PHONY: test-all
test-all: .venv/installed ## Run the remaining tests, except deployments: simulations, power cuts, real clients
	@$(PYTEST) tests $(addprefix --ignore ,$(QUICK_TESTS) $(DEPLOYMENT_TESTS)) -p tests.scheduling -n 3 --no-loadscope-reorder

##@ Regions

.PHONY: status
status: .venv/installed ## Show the regions, and the state of their nodes
	@$(RUCKETCTL) status --stack $(STACK)

.PHONY: outputs
outputs: .venv/installed ## Print endpoints and credentials as one JSON object (secrets masked unless SHOW_SECRETS=1)
	@$(RUCKETCTL) outputs --stack $(STACK)

.PHONY: credentials
credentials: .venv/installed ## Print AWS_… variables of a region, for eval "$(make -s credentials REGION=eu)"
	@$(RUCKETCTL) credentials --stack $(STACK) $(if $(REGION),--region $(REGION)) $(if $(S3_USER),--user $(S3_USER))

.PHONY: env
env: .venv/installed ## Print the environment for plain pulumi commands, for eval "$(make -s env)"
	@$(RUCKETCTL) env --stack $(STACK)

.PHONY: finish
finish: .venv/installed ## Finish an upgrade, region after region: from then on there is no way back
	@$(RUCKETCTL) finish --stack $(STACK)

.PHONY: rollback
rollback: .venv/installed ## Bring hosts and pods back to the release before the last upgrade, until it is finished
	@$(RUCKETCTL) rollback --stack $(STACK)

.PHONY: preview
preview: .venv/installed ## Show what `make up` would change, or why it would be refused
	@$(RUCKETCTL) preview --stack $(STACK)

.PHONY: reboot
reboot: .venv/installed ## Reboot the hosts, as a new kernel needs it, each once its cluster can do without it
	@$(RUCKETCTL) reboot --stack $(STACK)

.PHONY: down
down: .venv/installed ## End the regions; the stack file says whether data is kept
	@$(RUCKETCTL) down --stack $(STACK)

.PHONY: image
image: .venv/installed ## Build the container image (BASE=python:3.11-slim TAG=rucket:latest ARCH=arm64)
	@$(RUCKETCTL) image $(if $(BASE),--base $(BASE)) $(if $(TAG),--tag $(TAG)) $(if $(ARCH),--arch $(ARCH))

.PHONY: tools
tools: .venv/installed ## Install the pinned Pulumi tools (`make up` does it, too)
	@$(RUCKETCTL) tools

##@ Development

.PHONY: setup
setup: .venv/installed ## Make .venv with all that rucket, its tests and its tools need

.venv/installed: platform/locks/dev.txt
	@exec 1>&2 # what `make -s env` and its like print has to stay clean
	$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11))' || { echo "Rucket needs Python 3.11 or newer; $(PYTHON) is $$($(PYTHON) --version). Say which one: make PYTHON=python3.12 …" >&2; exit 1; }
	test ! -L .venv || { echo ".venv is a link to $$(readlink .venv), which others may be using; clearing it is not ours to do: run make there" >&2; exit 1; }
	python=$(if $(filter file,$(origin PYTHON)),$$($(PYTHON) platform/rucket_platform/choose_python.py),$(PYTHON))
	echo "Setting up .venv of $$($$python --version), $$python (about half a minute) …"
	$$python -m venv --clear .venv
	.venv/bin/python -m pip install --quiet --disable-pip-version-check --use-pep517 --require-hashes -r platform/locks/dev.txt
	.venv/bin/python -m pip install --quiet --disable-pip-version-check --no-deps --no-build-isolation -e .
	touch $@

.PHONY: unit
unit: .venv/installed ## Unit and property tests
	@$(PYTEST) tests/unit tests/unit_platform tests/unit_chaos tests/unit_conformance tests/unit_loadtests tests/golden tests/model tests/fuzz tests/simulator tests/test_tidy.py tests/test_scheduling.py tests/test_locks.py tests/test_documentation.py tests/test_workflows.py

.PHONY: docs
docs: .venv/installed site ## Build the documentation site, and check its links, commands, settings, metrics and terms
	@$(PYTEST) tests/test_documentation.py tests/test_terminology.py tests/test_workflows.py

.PHONY: docs-pages
docs-pages: .venv/installed ## Regenerate the references for settings, metrics, the CLI, S3 operations and the admin API
	@for page in settings_page metrics_page reference_pages; do .venv/bin/python -m tests.$$page; done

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
coverage: .tools/coverage/installed ## Line coverage of the unit tests, by file, in dist/coverage
	@export PYTHONPATH=$$PWD/.tools/coverage
	$(MAKE) --no-print-directory unit PYTEST=".venv/bin/python -m coverage run -m pytest"
	.venv/bin/python -m coverage html --quiet
	.venv/bin/python -m coverage report --skip-covered

.tools/coverage/installed: platform/locks/coverage.txt | .venv/installed
	@rm -rf .tools/coverage
	.venv/bin/python -m pip install --quiet --disable-pip-version-check --require-hashes --target .tools/coverage -r $<
	touch $@

.PHONY: search
search: .venv/installed ## Property tests and decoders with new random examples (TIMES=20)
	@for time in $$(seq $(or $(TIMES),1)); do
		$(PYTEST) tests -m hypothesis --hypothesis-profile search -n 2 -q
		.venv/bin/python -m tests.fuzz --seconds 60
	done

.PHONY: simulate
simulate: .venv/installed ## Simulated nodes and clusters with crashes, from seeds (SEEDS=1..1000 for a long run)
	@$(if $(SEEDS),.venv/bin/python -m tests.simulation $(SEEDS),$(PYTEST) tests/simulation)

.PHONY: storage
storage: .venv/installed ## Power cuts at every operation, mutants, bit rot (EXHAUSTIVE=1 for all of it)
	@$(if $(EXHAUSTIVE),RUCKET_STORAGE_EXHAUSTIVE=1) $(PYTEST) tests/storage

.PHONY: functional
functional: .venv/installed ## S3 by boto3 and raw HTTP against a real server
	@$(PYTEST) tests/functional

.PHONY: clients
clients: .venv/installed ## boto3, aws, rclone, s3cmd, restic and s3fs against a real server
	@$(PYTEST) tests/clients

.PHONY: crash
crash: .venv/installed ## kill -9 cycles against a real server (CYCLES=200 for the long run)
	@RUCKET_CRASH_CYCLES="$(or $(CYCLES),12)" $(PYTEST) tests/crash -s

.PHONY: deploy-test
deploy-test: tools ## The real Pulumi engine: up, change, heal, grow, destroy
	@$(PYTEST) tests/deploy $(DEPLOYING) -m "not long"

.PHONY: deploy-test-all
deploy-test-all: tools ## The same with the long tests, as processes and in containers
	@$(PYTEST) tests/deploy $(DEPLOYING)
	.venv/bin/python -m tests.containers.engine -- $(PYTEST) tests/deploy -k containers $(DEPLOYING)

.PHONY: containers-test
containers-test: tools ## The image and nodes in containers; installs and starts Docker if there is none (as root)
	@.venv/bin/python -m tests.containers.engine -- $(PYTEST) tests/containers tests/deploy -k containers $(DEPLOYING) -m "not long"

.PHONY: chart-test
chart-test: .venv/installed ## The Helm chart: lint, and what it makes of its values (gets Helm by micromamba if there is none)
	@helm=$$($(PLATFORM).tools.helm)
	"$$helm" lint --strict --quiet infra/charts/rucket
	$(PYTEST) tests/charts

.PHONY: kubernetes-test
kubernetes-test: .venv/installed ## The chart on a local Kubernetes, with a power cut (as root); with IMAGE=REPOSITORY:TAG [VALUES=FILE] on the one that kubectl uses
ifeq ($(origin IMAGE),command line) # a variable of the shell by that name is no leave to use kubectl's context
	@IMAGE="$(IMAGE)" VALUES="$(VALUES)" $(PYTEST) tests/kubernetes/test_on_a_cluster.py
else
	@.venv/bin/python -m tests.kubernetes.local $(PYTEST) tests/kubernetes/test_power_cut.py
endif

.PHONY: kubernetes-test-all
kubernetes-test-all: tools ## All tests on a local Kubernetes: the manual's commands, certificates, an ingress, full volumes, regions by a stack file, chaos (as root)
	@.venv/bin/python -m tests.kubernetes.downloads
	.venv/bin/python -m tests.kubernetes.local $(PYTEST) tests/kubernetes $(ARGS)

.PHONY: kubernetes-proof
kubernetes-proof: tools ## What clients notice while ten pods grow, upgrade, reboot, are lost and cut off (ARGS="--steps grow reboot --cut-s 60")
	@.venv/bin/python -m tests.kubernetes.local .venv/bin/python -m tests.kubernetes.proof $(ARGS)

.PHONY: chart-files
chart-files: .venv/installed ## Renew the chart's copies of alerts and dashboards, and the manifest for clusters without Helm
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
hosts-test: tools ## A region on three local machines, by SSH, and the tests of `installed-test` (as root; needs systemd-container and openssh-server, and for two tests haproxy, nginx and libnginx-mod-stream)
	@$(PYTEST) tests/hosts tests/installed -m "not long"

.PHONY: hosts-test-all
hosts-test-all: tools ## The same with the long tests: bad input, faults, a team, hosts without Python (also podman, crun, docker, jq and libfaketime)
	@$(PYTEST) tests/hosts

.PHONY: hosts-proof
hosts-proof: tools ## What clients notice while ten hosts grow, upgrade, reboot, are lost and cut off (ARGS="--steps grow reboot --cut-s 60")
	@.venv/bin/python -m tests.hosts.proof $(ARGS)

.PHONY: monitoring-test
monitoring-test: ## Alert rules against healthy and broken fleets (needs promtool, of Debian's package prometheus)
	@command -v promtool >/dev/null || { echo "promtool isn't installed: apt install prometheus, or take it from Prometheus' release" >&2; exit 1; }
	promtool check config platform/monitoring/prometheus.yaml
	promtool test rules platform/monitoring/*_test.yaml

.PHONY: format
format: .venv/installed ## Format the code
	@.venv/bin/ruff format .
	@.venv/bin/ruff check --fix --quiet . || true

.PHONY: lint
lint: .venv/installed ## Ruff: style and hazards
	@.venv/bin/ruff format --check .
	@.venv/bin/ruff check .

.PHONY: types
types: .venv/installed ## mypy --strict
	@.venv/bin/mypy

.PHONY: layers
layers: .venv/installed ## Import contracts between layers
	@.venv/bin/lint-imports

.PHONY: check
check: lint types layers ## All three: lint, types, layers

.PHONY: lock
lock: ## Resolve the dependencies anew into platform/locks (needs uv on PATH)
	@printf 'hatchling\neditables\n' | uv pip compile pyproject.toml - --extra platform --group dev --universal --generate-hashes --no-emit-index-url --python-version 3.11 --no-header --no-annotate --no-strip-extras -q -o platform/locks/dev.txt
	@uv pip compile pyproject.toml -c platform/locks/dev.txt --universal --generate-hashes --no-emit-index-url --python-version 3.11 --no-header --no-annotate --no-strip-extras -q -o platform/locks/server.txt
	@for group in audit coverage docs; do uv pip compile --group $$group --universal --generate-hashes --no-emit-index-url --python-version 3.11 --no-header --no-annotate --no-strip-extras -q -o platform/locks/$$group.txt; done
	@uv pip compile pyproject.toml --resolution lowest-direct --universal --generate-hashes --no-emit-index-url --python-version 3.11 --no-header --no-annotate --no-strip-extras -q -o platform/locks/lowest.txt

##@ Dependencies and releases

.PHONY: audit
audit: .tools/audit/installed ## Known vulnerabilities of all locked packages (asks PyPI)
	@.tools/audit/bin/pip-audit --disable-pip --require-hashes --progress-spinner off -r platform/locks/dev.txt

.PHONY: licenses
licenses: .tools/audit/installed ## Licences of the server's dependencies; fails on one that pyproject.toml doesn't allow
	@packages=$$(sed -nE 's/^([a-z0-9-]+).*==.*/\1/p' platform/locks/server.txt)
	.tools/audit/bin/pip-licenses --python .venv/bin/python --order license --packages $$packages

.PHONY: release
release: .tools/audit/installed ## Wheel and bill of materials in dist/release (TAG=v0.1.0 has to name the version)
	@rm -rf dist/release
	.venv/bin/python -m pip wheel --quiet --disable-pip-version-check --no-deps --no-build-isolation --wheel-dir dist/release .
	$(if $(TAG),test -f "dist/release/rucket-$(TAG:v%=%)-py3-none-any.whl" || { echo "$(TAG) isn't the version in pyproject.toml: $$(ls dist/release)" >&2; exit 1; })
	.tools/audit/bin/python -W ignore -m cyclonedx_py requirements --pyproject pyproject.toml --output-file dist/release/rucket.cdx.json platform/locks/server.txt
	ls dist/release

.PHONY: release-bundle
release-bundle: .venv/installed ## Combine dist/images into one image and package the chart for it (REPOSITORY=ghcr.io/owner/rucket; needs skopeo)
	@.venv/bin/python -m rucket_platform.image.release_bundle "$(REPOSITORY)"

.tools/audit/installed: platform/locks/audit.txt | .venv/installed
	@.venv/bin/python -m venv --clear .tools/audit
	.tools/audit/bin/python -m pip install --quiet --disable-pip-version-check --require-hashes -r $<
	touch $@

##@ Proof kits

.PHONY: conformance
conformance: .venv/installed ## Ceph's s3-tests: make conformance SUITE=path-or-url [ARGS="--select D2 --endpoint URL --users FILE"]
	@.venv/bin/python -m conformance run --suite "$(SUITE)" $(ARGS)

.PHONY: load
load: .venv/installed ## Load tests: make load [PROFILE=mixed] [ARGS="--shape knee --endpoint URL --thresholds FILE"]
	@.venv/bin/python -m loadtests run $(or $(PROFILE),mixed) $(ARGS)

.PHONY: chaos
chaos: .venv/installed ## Faults under load: make chaos [SCENARIOS="kill-all latency"] [ARGS="--endpoint URL"]
	@.venv/bin/python -m chaos run $(or $(SCENARIOS),all) $(ARGS)

.PHONY: planted
planted: .venv/installed ## Plant faults in copies of Rucket, and show which tests find each, and how fast
	@.venv/bin/python -m tests.planted

##@ Measurement

.PHONY: bench
bench: .venv/installed ## Speed, with ratios to peers: make bench ARGS="--peer minio=http://127.0.0.1:9100,KEY,SECRET"
	@.venv/bin/python -m loadtests.bench $(ARGS)

.PHONY: bench-engines
bench-engines: .venv/installed ## SQLite beside LMDB, on the index's own rows
	@.venv/bin/python -m tests.benchmarks.engines $(ARGS)

.PHONY: bench-requests
bench-requests: .venv/installed ## CPU time of requests in gateway and node processes, without HTTP: make bench-requests ARGS="--only LIST --profile"
	@.venv/bin/python -m tests.benchmarks.request_path $(ARGS)

.PHONY: requests-gate
requests-gate: .venv/installed ## Fail if a request calls many more functions than in a released version
	@.venv/bin/python -m tests.benchmarks.request_gate $(ARGS)

.PHONY: bench-blobs
bench-blobs: .venv/installed ## Durable blobs a second, as files and in segments
	@.venv/bin/python -m tests.benchmarks.blob_writes $(ARGS)

.PHONY: bench-objects
bench-objects: .venv/installed ## Millions of small objects in one node's store: make bench-objects ARGS="--objects 10000000"
	@.venv/bin/python -m tests.benchmarks.small_objects_store $(ARGS)

.PHONY: bench-gate
bench-gate: .venv/installed ## Fail if requests take more CPU time than the stored baseline
	@.venv/bin/python -m loadtests.bench --quick --rounds 4 --seconds 1 --only '^16 clients ((PUT|GET) (1|64) KiB|HEAD|DELETE|LIST)' --cpu-gate loadtests/bench/cpu_baseline.json $(ARGS)

.PHONY: bench-cluster
bench-cluster: .venv/installed ## A cluster: death and loss of a node, speed beside a single server: make bench-cluster ARGS="--minio FILE --report DIR"
	@.venv/bin/python -m loadtests.bench.cluster $(ARGS)

.PHONY: bench-growth
bench-growth: .venv/installed ## Throughput of 1 to 7 nodes with the same CPU each, and the limits of larger clusters; needs root
	@.venv/bin/python -m loadtests.bench.growth $(ARGS)

.PHONY: bench-budget
bench-budget: .venv/installed ## System calls, messages and syncs of one request to a cluster; needs strace
	@.venv/bin/python -m loadtests.bench.request_budget $(ARGS)

.PHONY: budget-gate
budget-gate: .venv/installed ## Fail if a request to a cluster takes more of them than the stored budget; needs strace
	@.venv/bin/python -m loadtests.bench.request_budget --most loadtests/bench/request_budget.json $(ARGS)

.PHONY: bench-regions
bench-regions: .venv/installed ## Two regions: lag, catching up, loss of a region: make bench-regions ARGS="--minio FILE --mc FILE"
	@.venv/bin/python -m loadtests.bench.regions $(ARGS)

.PHONY: bench-memory
bench-memory: .venv/installed ## PSS of all processes with a million objects, and for each idle connection
	@.venv/bin/python -m loadtests.bench.memory $(ARGS)
