##@ Test suites

# FILES="tests/hosts/test_edits.py" limits `deploy-test`, `hosts-test-all` or `kubernetes-test-all` to some files.
FILES :=

.PHONY: unit
unit: .venv/installed ## Run the unit and property tests
	@$(PYTEST) tests/unit tests/golden tests/model tests/fuzz tests/simulator tests/test_tidy.py tests/test_scheduling.py tests/test_locks.py tests/test_documentation.py tests/test_workflows.py

.PHONY: test-for
test-for: .venv/installed ## Run the unit tests of source files or folders: make test-for SOURCE=rucket/state/grants [ARGS=-x]
	@files=$$(.venv/bin/python -m tests.support.related_tests $(SOURCE))
	$(PYTEST) $$files $(SELECTION) $(ARGS)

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
simulate: .venv/installed ## Run seeded simulations of nodes and clusters with crashes (SEEDS=1..1000 SIMULATOR=product ARGS="--workload conflicts" for a long run)
	@$(if $(SEEDS),.venv/bin/python -m tests.simulation$(SIMULATOR:%=.%) $(ARGS) $(SEEDS),$(PYTEST) tests/simulation/$(SIMULATOR))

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
	@RUCKET_OPENTOFU="$(or $(OPENTOFU),$(error Set OPENTOFU to a conda environment. See docs/getting-started/clients.md))" $(PYTEST) tests/clients/opentofu/lifecycle.py tests/clients/opentofu/team.py

.PHONY: crash
crash: .venv/installed ## Run kill -9 cycles against a real server (CYCLES=200 for a long run)
	@RUCKET_CRASH_CYCLES="$(or $(CYCLES),12)" $(PYTEST) tests/crash -s

.PHONY: deploy-test
deploy-test: tools ## Test deployment with the real Pulumi engine: create, update, repair, grow and destroy
	@$(PYTEST) $(or $(FILES),tests/deploy) $(DEPLOYING) $(SELECTION)

.PHONY: deploy-test-all
deploy-test-all: tools ## Run all deployment tests, including the long tests, with processes and containers
	@$(PYTEST) tests/deploy $(DEPLOYING) $(SHARDING)
	# A shard may have no container tests, for which pytest exits with 5.
	.venv/bin/python -m tests.containers.engine -- $(PYTEST) tests/deploy -k containers $(DEPLOYING) $(SHARDING) $(if $(SHARD),|| test $$? = 5)

.PHONY: containers-test
containers-test: tools ## Test the image and nodes in containers (as root, installs and starts Docker if it is missing)
	@.venv/bin/python -m tests.containers.engine -- $(PYTEST) tests/containers tests/deploy -k containers $(DEPLOYING) $(SELECTION)

.PHONY: brokers-test
brokers-test: .venv/installed ## Test notifications with RabbitMQ and Kafka (installed with micromamba and Maven) and Debian's NATS, Redis and Mosquitto
	@$(PYTEST) tests/brokers -n 2

.PHONY: minio-test
minio-test: .venv/installed ## Test with the real mc, MinIO, Garage and SeaweedFS (installed with micromamba) and with Debian's Ceph
	@$(PYTEST) tests/minio -n 2 --dist loadfile --timeout 900

.PHONY: outage-test
outage-test: .venv/installed ## Take restic, OpenTofu, Delta Lake and Debian's docker-registry through the outage of a region (needs micromamba)
	@$(PYTEST) tests/clients/outage/two_regions.py

.PHONY: postgres-test
postgres-test: .venv/installed ## Move a running cluster to the newest PostgreSQL with logical replication (installs it with micromamba)
	@$(PYTEST) tests/postgres --timeout 900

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
	.venv/bin/python -m tests.kubernetes.local $(PYTEST) $(or $(FILES),tests/kubernetes) $(SHARDING) $(ARGS)

.PHONY: kubernetes-proof
kubernetes-proof: tools ## Measure client impact while a ten-pod cluster is expanded, upgraded, rebooted, damaged and partitioned (ARGS="--steps grow reboot --cut-s 60")
	@.venv/bin/python -m tests.kubernetes.local .venv/bin/python -m tests.kubernetes.proof $(ARGS)

.PHONY: chaos-test
chaos-test: .venv/installed ## Run one shard of the scenarios of `make chaos`: make chaos-test SHARD=2/4
	@shard=$(or $(SHARD),1/1)
	scenarios=$$(.venv/bin/python -m tests.support.chaos_shard $$shard)
	.venv/bin/python -m chaos run $$scenarios --report dist/chaos-shards/$${shard%/*} $(ARGS)

.PHONY: soak
soak: .venv/installed ## Run a cluster with small disks under load for an hour, with restarts (as root): make soak ARGS="--nodes 5 --report DIR"
	@.venv/bin/python -m chaos.soak $(ARGS)

.PHONY: installed-test
installed-test: tools ## Install the wheel outside the checkout and deploy from there, to processes and (as root) to hosts
	@$(PYTEST) tests/installed

.PHONY: hosts-test
hosts-test: tools ## Deploy a region to three local machines over SSH, and run `installed-test` (needs root, systemd-container and openssh-server. Two tests need haproxy, nginx and libnginx-mod-stream)
	@$(PYTEST) tests/hosts tests/installed $(SELECTION)

.PHONY: hosts-test-all
hosts-test-all: tools ## Run all host tests, including bad input, faults, team use and hosts without Python (also needs podman, crun, docker, jq and libfaketime)
	@$(PYTEST) $(or $(FILES),tests/hosts) $(SHARDING)

.PHONY: hosts-proof
hosts-proof: tools ## Measure client impact while a ten-host cluster is expanded, upgraded, rebooted, damaged and partitioned (ARGS="--steps grow reboot --cut-s 60")
	@.venv/bin/python -m tests.hosts.proof $(ARGS)

.PHONY: monitoring-test
monitoring-test: ## Test the alert rules against healthy and broken fleets (needs promtool, from the Debian package prometheus)
	@command -v promtool >/dev/null || { echo "promtool is not installed. Run 'apt install prometheus', or download a Prometheus release." >&2; exit 1; }
	promtool check config platform/monitoring/prometheus.yaml
	promtool test rules platform/monitoring/*_test.yaml

.PHONY: planted
planted: .venv/installed ## Run mutation tests, and show which tests detect each mutation and how quickly
	@.venv/bin/python -m tests.planted
