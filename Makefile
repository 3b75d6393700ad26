# The everyday commands. The files in platform/make define all other targets, which `make help-all` lists.

SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help
.ONESHELL:

PYTHON ?= python3
STACK ?= local
PYTEST ?= .venv/bin/python -m pytest
DOCUMENTATION_TESTS := $(addprefix tests/test_,documentation.py workflows.py)
DEPLOYMENT_TESTS := $(addprefix tests/,deploy containers charts kubernetes hosts installed release)
# SLOW=skip omits the tests that are marked as slow, and SLOW=only runs only those tests.
SLOW := include
MARKS_include := not long
MARKS_skip := not long and not slow
MARKS_only := not long and slow
MARKS = $(or $(MARKS_$(SLOW)),$(error SLOW must be include, skip or only))
SELECTION = -m "$(MARKS)"
# SHARD=2/4 runs the second quarter of a long suite.
SHARDING = $(if $(SHARD),-p tests.support.shards --shard $(SHARD))
DEPLOYING := -n 2 --dist loadfile --timeout 900
PLATFORM := .venv/bin/python -m rucket_platform
# Started as a module, rucketctl names make targets in its messages.
RUCKETCTL := $(PLATFORM).ctl
LIST_TARGETS := awk 'BEGIN {FS = ":.*\#\# "} /^\#\#@/ {printf "\n%s\n", substr($$0, 5)} /^[a-z-]+:.*\#\# / {printf "  %-20s %s\n", $$1, $$2}'

##@ Deploy

.PHONY: up
up: .venv/installed ## Deploy a stack with `pulumi up` and print its endpoints (the default, STACK=local, runs on this machine)
	@$(RUCKETCTL) up --stack $(STACK) $(ARGS)

.PHONY: verify
verify: .venv/installed ## Check the deployed stack
	@$(RUCKETCTL) verify --stack $(STACK) $(ARGS)

.PHONY: status
status: .venv/installed ## Show the regions and the state of their nodes
	@$(RUCKETCTL) status --stack $(STACK)

.PHONY: down
down: .venv/installed ## Stop and remove the regions. Erasing their data needs `data: delete`, and a yes or ARGS=--yes
	@$(RUCKETCTL) down --stack $(STACK) $(ARGS)

##@ Verify

.PHONY: conformance
conformance: .venv/installed ## Run Ceph's s3-tests: make conformance SUITE=path-or-url [ARGS="--select D2 --endpoint URL --users FILE"]
	@.venv/bin/python -m conformance run --suite "$(SUITE)" $(ARGS)

.PHONY: load
load: .venv/installed ## Run load tests: make load [PROFILE=mixed] [ARGS="--shape knee --endpoint URL --thresholds FILE"]
	@.venv/bin/python -m loadtests run $(or $(PROFILE),mixed) $(ARGS)

.PHONY: chaos
chaos: .venv/installed ## Inject faults under load: make chaos [SCENARIOS="kill-all latency"] [ARGS="--endpoint URL"]
	@.venv/bin/python -m chaos run $(or $(SCENARIOS),all) $(ARGS)

##@ Develop

.PHONY: test
test: .venv/installed ## Set up and run the quick suite: unit tests, a real server and a real cluster
	@$(PYTEST) $$(<tests/quick_suite.txt) -m quick -n 2 --dist loadfile

.PHONY: test-all
test-all: .venv/installed ## Run the remaining tests, except deployments: simulations, power cuts, real clients
	@$(PYTEST) tests $(addprefix --ignore ,$(DOCUMENTATION_TESTS) $(DEPLOYMENT_TESTS) tests/brokers tests/browser tests/minio tests/postgres) -p tests.support.scheduling -n 3 --no-loadscope-reorder -m "$(MARKS) and not quick" $(SHARDING)

.PHONY: check
check: lint types layers ## Run lint, types and layers

.PHONY: ci-full
ci-full: ## Run the release suite, except the steps that have passed on this code (PARTS=extended or PARTS=fresh runs the longer suites)
	@.ci/full $(PARTS)

.PHONY: ci-status
ci-status: ## Show which steps of ci-full have not passed on the current code
	@.ci/full --status $(PARTS)

.PHONY: help-all
help-all: ## List all targets
	@$(LIST_TARGETS) $(MAKEFILE_LIST)

.PHONY: help
help: ## Show this list
	@$(LIST_TARGETS) $(firstword $(MAKEFILE_LIST))

include $(sort $(wildcard platform/make/*.mk))
