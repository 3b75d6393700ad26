##@ Development

.PHONY: setup
setup: .venv/installed ## Create .venv with the dependencies of Rucket, its tests and its tools

# A project that links to this Makefile and to .venv has no pyproject.toml.
.venv/installed: platform/locks/dev.txt $(wildcard pyproject.toml)
	@exec 1>&2 # Keep stdout clean for targets such as `make -s env`.
	install_rucket() { .venv/bin/python -m pip install --quiet --disable-pip-version-check --no-deps --no-build-isolation -e .; touch $@; }
	# The dependencies are unchanged, but `rucket --version` reads the installed metadata.
	if [ "$?" = pyproject.toml ]; then test -L .venv || install_rucket; exit; fi
	$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 15))' || { echo "Rucket needs Python 3.15 or newer, but $(PYTHON) is $$($(PYTHON) --version). Choose another interpreter: make PYTHON=python3.15 …" >&2; exit 1; }
	test ! -L .venv || { echo ".venv is a link to $$(readlink .venv), which other checkouts may be using, so it was not rebuilt. Run make in the checkout that owns it." >&2; exit 1; }
	echo "Setting up .venv with $$($(PYTHON) --version) (about a minute) …"
	$(PYTHON) -m venv --clear .venv
	pip_install() { .venv/bin/python -m pip install --quiet --disable-pip-version-check --use-pep517 --no-compile --require-hashes -r "$$1"; }
	uv_install() { .venv/bin/uv pip install --quiet --system-certs --python .venv/bin/python --require-hashes -r "$$1"; }
	# uv needs a third of pip's CPU time, but it ignores a mirror or a proxy in pip's configuration.
	if [[ $$(.venv/bin/python -m pip config list) =~ \.(index-url|no-index|proxy)= ]]; then
		pip_install platform/locks/dev.txt
	elif ! { pip_install platform/locks/installer.txt && uv_install platform/locks/dev.txt; }; then
		echo "uv could not install the dependencies. Trying pip instead …"
		pip_install platform/locks/dev.txt
	fi
	# Compile Rucket too, because otherwise every process of the first deployment would do so. The excluded
	# packages are large and rarely imported. Some packages ship files that are not valid for this Python.
	.venv/bin/python -W ignore -m compileall -qq -j 0 -x '/(debugpy|mypyc?|playwright|SelfTest)/' .venv/lib rucket platform/rucket_platform || true
	install_rucket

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
	@.venv/bin/lint-imports .ci/import-contracts.toml

.PHONY: chart-files
chart-files: .venv/installed ## Update the chart's copies of the alerts and dashboards, and the manifest for clusters without Helm
	@helm=$$($(PLATFORM).tools.helm)
	.venv/bin/python -m docs.generators.alerts
	cp platform/monitoring/dashboards/*.json infra/charts/rucket/files/dashboards/
	manifest=docs/examples/kubernetes/rucket.yaml
	made=$$(sed '/^---$$/,$$d' $$manifest; "$$helm" template rucket infra/charts/rucket --set auth.existingSecret=rucket --no-hooks)
	printf '%s\n' "$$made" > $$manifest

.PHONY: docs
docs: .venv/installed site ## Build the documentation site, and check its links, commands, settings and metrics
	@$(PYTEST) $(DOCUMENTATION_TESTS)

.PHONY: docs-pages
docs-pages: .venv/installed ## Regenerate the derived source files, the alerts and the references for settings, metrics, the CLI, S3 operations and the admin API
	@for page in derived_sources alerts settings_page metrics_page reference_pages stack_file_page; do .venv/bin/python -m docs.generators.$$page; done
	@.venv/bin/python -m tests.contract.promises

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
