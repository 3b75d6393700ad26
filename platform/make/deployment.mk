##@ Deployment

.PHONY: outputs
outputs: .venv/installed ## Print endpoints and credentials as one JSON object (secrets masked unless SHOW_SECRETS=1)
	@$(RUCKETCTL) outputs --stack $(STACK)

.PHONY: credentials
credentials: .venv/installed ## Print a region's AWS_… variables, for eval "$(make -s credentials REGION=eu)"
	@$(RUCKETCTL) credentials --stack $(STACK) $(if $(REGION),--region $(REGION)) $(if $(S3_USER),--user $(S3_USER)) $(ARGS)

.PHONY: logs
logs: .venv/installed ## Print the logs of the nodes: make logs REGION=eu ARGS='--node eu-1 --follow'
	@$(RUCKETCTL) logs --stack $(STACK) $(if $(REGION),--region $(REGION)) $(ARGS)

.PHONY: run
run: .venv/installed ## Run a rucket command on a node: make run REGION=eu ARGS='admin job list'
	@$(RUCKETCTL) run --stack $(STACK) $(if $(REGION),--region $(REGION)) $(ARGS)

.PHONY: secrets
secrets: .venv/installed ## Save the master keys and all other secrets that a restore needs: make secrets OUTPUT=FILE
	@$(RUCKETCTL) secrets --stack $(STACK) --output "$(or $(OUTPUT),$(error Set OUTPUT to the file to create))"

.PHONY: backup
backup: .venv/installed ## Run the scheduled backups now, and wait for them (REGION=eu selects one)
	@$(RUCKETCTL) backup --stack $(STACK) $(if $(REGION),--region $(REGION))

.PHONY: compare
compare: .venv/installed ## List the objects that differ between buckets and their copies
	@$(RUCKETCTL) compare --stack $(STACK) $(ARGS)

.PHONY: pin
pin: .venv/installed ## Move all clients of the endpoint to a region, and keep them there: make pin REGION=us
	@$(RUCKETCTL) pin --stack $(STACK) --region "$(or $(REGION),$(error Set REGION to the region for the clients))" $(ARGS)

.PHONY: unpin
unpin: .venv/installed ## Let the endpoint return to its preferred region
	@$(RUCKETCTL) unpin --stack $(STACK)

.PHONY: away
away: .venv/installed ## Let the other regions work without a region that is down: make away REGION=eu ARGS=--yes
	@$(RUCKETCTL) away --stack $(STACK) $(or $(REGION),$(error Set REGION to the region that is down)) $(ARGS)

.PHONY: env
env: .venv/installed ## Print the environment for plain pulumi commands, for eval "$(make -s env)"
	@$(RUCKETCTL) env --stack $(STACK)

.PHONY: finish
finish: .venv/installed ## Finalize an upgrade, one region at a time. You cannot roll back afterwards
	@$(RUCKETCTL) finish --stack $(STACK)

.PHONY: rollback
rollback: .venv/installed ## Roll hosts and pods back to the previous release, unless the upgrade is finalized
	@$(RUCKETCTL) rollback --stack $(STACK) $(ARGS)

.PHONY: preview
preview: .venv/installed ## Show what `make up` would change, or why it would be refused
	@$(RUCKETCTL) preview --stack $(STACK) $(ARGS)

.PHONY: reboot
reboot: .venv/installed ## Reboot the hosts, for example for a new kernel. Each host waits until it is safe to stop
	@$(RUCKETCTL) reboot --stack $(STACK)

.PHONY: image
image: .venv/installed ## Build the container image (BASE=python:3.15-slim TAG=rucket:latest ARCH=arm64)
	@$(RUCKETCTL) image $(if $(BASE),--base $(BASE)) $(if $(TAG),--tag $(TAG)) $(if $(ARCH),--arch $(ARCH))

.PHONY: tools
tools: .venv/installed ## Install the pinned Pulumi tools (`make up` also installs them)
	@$(RUCKETCTL) tools
