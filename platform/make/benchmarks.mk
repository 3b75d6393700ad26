##@ Benchmarks

.PHONY: bench
bench: .venv/installed ## Run workload files on one server, and on other stores: make bench ARGS="--minio FILE --garage FILE --weed FILE"
	@.venv/bin/python -m loadtests.bench.kit single $(ARGS)

.PHONY: bench-page
bench-page: .venv/installed ## Write the tables of docs/reference/performance.md and the README's headline: ARGS=--only=NAME
	@.venv/bin/python -m loadtests.bench.page $(ARGS)

.PHONY: bench-sdk
bench-sdk: .venv/installed ## Compare boto3's multipart transfers over TLS with MinIO: make bench-sdk ARGS="--minio FILE"
	@.venv/bin/python -m loadtests.bench.sdk $(ARGS)

.PHONY: bench-requests
bench-requests: .venv/installed ## Measure CPU time per request in gateway and node processes, without HTTP: make bench-requests ARGS="--only LIST --profile"
	@.venv/bin/python -m tests.benchmarks.request_path $(ARGS)

.PHONY: bench-identity
bench-identity: .venv/installed ## Fail if IAM exceeds its CPU limits with 100,000 users: make bench-identity ARGS="--users 1000"
	@.venv/bin/python -m tests.benchmarks.identity $(ARGS)

.PHONY: bench-console
bench-console: .venv/installed ## Fail if a console page is too large or too slow, or if a busy console slows S3 requests (needs chromium)
	@.venv/bin/python -m tests.benchmarks.console $(ARGS)

.PHONY: bench-stack
bench-stack: .venv/installed ## Compare up, preview, status and credentials with an empty Pulumi program: make bench-stack ARGS="--contents 50"
	@.venv/bin/python -m tests.benchmarks.edit_loop $(ARGS)

.PHONY: requests-gate
requests-gate: .venv/installed ## Fail if a request calls many more functions than in a released version
	@.venv/bin/python -m tests.benchmarks.request_gate $(ARGS)

.PHONY: uploads-gate
uploads-gate: .venv/installed ## Fail if boto3's uploads over TLS call many more functions per MiB than the stored baseline
	@.venv/bin/python -m tests.benchmarks.upload_gate $(ARGS)

.PHONY: bench-comparison
bench-comparison: .venv/installed ## Count the false and the missed alarms of `rucketctl load alternate`: ARGS="--trials 5"
	@.venv/bin/python -m tests.benchmarks.comparison_trials $(ARGS)

.PHONY: bench-jobs
bench-jobs: .venv/installed ## Fail if ten times the objects cost a background job more than twelve times the CPU: make bench-jobs ARGS="--only repair scrub"
	@.venv/bin/python -m tests.benchmarks.growth $(ARGS)

.PHONY: bench-gate
bench-gate: .venv/installed ## Fail if requests are slower or take more CPU time than in another build: make bench-gate BASELINE=PATH/bin/rucket
	@.venv/bin/python -m loadtests.bench.kit single --rows put-1KiB put-64KiB get-1KiB mixed-64KiB list --rounds 12 --tolerance 25 --baseline "$(or $(BASELINE),$(error Set BASELINE to the rucket program of another build))" $(ARGS)

.PHONY: bench-light-load
bench-light-load: .venv/installed ## Fail if a machine with eight disks wakes up too often at one small GET per second
	@.venv/bin/python -m loadtests.bench.light_load $(ARGS)

.PHONY: bench-cluster
bench-cluster: .venv/installed ## Run workload files on three nodes, and on other stores: make bench-cluster ARGS="--minio FILE --garage FILE"
	@.venv/bin/python -m loadtests.bench.kit cluster $(ARGS)

.PHONY: bench-database-sizing
bench-database-sizing: .venv/installed ## Count PostgreSQL's statements, traffic, connections and size with 3, 9 and 13 nodes
	@.venv/bin/python -m loadtests.bench.database_sizing $(ARGS)

.PHONY: bench-sizing
bench-sizing: .venv/installed ## Measure the errors of `rucketctl load size` on two clusters with different CPU shares (needs root)
	@.venv/bin/python -m loadtests.bench.sizing $(ARGS)

.PHONY: bench-budget
bench-budget: .venv/installed ## Count the system calls, messages and syncs of one request to a cluster (needs strace)
	@.venv/bin/python -m loadtests.bench.request_budget $(ARGS)

.PHONY: budget-gate
budget-gate: .venv/installed ## Fail if a request to a cluster exceeds the stored budget of system calls, messages and syncs (needs strace)
	@.venv/bin/python -m loadtests.bench.request_budget --limits loadtests/bench/request_budget.json $(ARGS)

.PHONY: bench-regions
bench-regions: .venv/installed ## Measure the requests, CPU time and memory with which two equal regions compare their objects
	@.venv/bin/python -m tests.benchmarks.region_comparison $(ARGS)

.PHONY: bench-memory
bench-memory: .venv/installed ## Measure the memory (PSS) of all processes with a million objects, and per idle connection
	@.venv/bin/python -m loadtests.bench.memory $(ARGS)

.PHONY: bench-rate-limits
bench-rate-limits: .venv/installed ## Send ten times a user's rate limits, and measure that user's rate and a second user's latency
	@.venv/bin/python -m loadtests.bench.overload.rate_limits $(ARGS)

.PHONY: bench-limited-clients
bench-limited-clients: .venv/installed ## Give real clients a minute of work at a rate limit (installs DuckDB with micromamba)
	@.venv/bin/pytest tests/clients/limits/minute_of_work.py -n 4 -rsP $(ARGS)
