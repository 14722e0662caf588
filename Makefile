# Everything a person or the CI runs. `make` alone lists the targets, under the headings that begin with ##@.
# Needs make and any Python from 3.11 on. The rest is installed into .venv from uv.lock, with a Python 3.14 that uv finds
# or downloads, or that PYTHON= names.

BIN    := .venv/bin
STAMP  := .venv/.synced
PREFIX ?= $(if $(filter 0,$(shell id -u)),/usr/local,$(HOME)/.local)

# --locked would refuse the lock file wherever the user has configured uv. `make check` tests that it is current.
UV_SYNC := uv sync --quiet --frozen --compile-bytecode

# Some systems set NAME to the name of the machine. Only the command line may choose these.
NAME :=
KIND :=

# Two runs of make in a fresh clone would both create .venv.
LOCKED := $(if $(shell command -v flock),flock .ci/create-venv)

.DEFAULT_GOAL := help
.DELETE_ON_ERROR:

# Python's container images set this. Each program would then compile SWOOSH again.
unexport PYTHONDONTWRITEBYTECODE

# Each suite remembers its own failures, and FAILED=1 repeats only those.
PYTEST = $(BIN)/python -m pytest --continue-on-collection-errors -o cache_dir=.pytest_cache/$@ \
  $(if $(FAILED),--last-failed,--cache-clear) $(if $(FAIL_ON_SKIP),--fail-on-skip)
# Tests often wait, so there are more workers than cores. The tests of a file share a worker, and so their nodes.
USUAL_WORKERS = 3
SPLIT_FILES = -n $(or $(WORKERS),$(USUAL_WORKERS)) -p tests.helpers.split_files --dist each --max-worker-restart 0
SLOW_TESTS = $(PYTEST) -n $(or $(WORKERS),$(USUAL_WORKERS)) --dist loadfile --ignore tests/real_agents

TRACKED_FILES := git -c core.quotePath=false ls-files --deduplicate --error-unmatch .

TOOLS       := $(HOME)/.cache/swoosh-test-tools
NPM_INSTALL := npm install --silent --no-audit --no-fund --no-package-lock --ignore-scripts --prefix

# $(call conda_install,PROGRAM,PACKAGE)
conda_install = if command -v $1 >/dev/null || [ -x $(TOOLS)/$1/bin/$1 ]; then :; \
  elif command -v micromamba >/dev/null; then \
    micromamba create --quiet --yes --prefix $(TOOLS)/$1 --override-channels --channel conda-forge $2; \
  else echo "neither $1 nor micromamba is installed: the tests that need $1 are skipped" >&2; fi

##@ Start here

.PHONY: install
install: ## Install the swoosh command for you, or for all users if you are root (PREFIX=)
	@umask 022 && PREFIX="$(PREFIX)" UV_PROJECT_ENVIRONMENT="$(PREFIX)/lib/swoosh" sh .ci/with-python $(UV_SYNC) \
	  --no-default-groups --extra otel --extra notify --no-editable --reinstall-package swoosh
	@umask 022 && mkdir -p "$(PREFIX)/bin" && ln -sfn ../lib/swoosh/bin/swoosh "$(PREFIX)/bin/swoosh"
	@command -v swoosh >/dev/null || echo 'Type this once, and add it to your shell profile: export PATH="$(PREFIX)/bin:$$PATH"'

.PHONY: demo
demo: $(STAMP) ## Let a council of scripted agents turn a design brief into merged work, while the leader is killed (OPTIONS='--agent claude')
	@$(BIN)/swoosh dev --demo $(OPTIONS)

.PHONY: test
test: $(STAMP) ## Run the fast tests; about four minutes on two cores (FAILED=1 repeats those that failed; TESTS=)
	@$(PYTEST) -q $(if $(FAILED)$(TESTS),-n 2 $(TESTS),$(SPLIT_FILES))

.PHONY: format
format: $(STAMP) ## Format the code as `make check` requires
	@$(BIN)/ruff check --fix-only --quiet
	@$(BIN)/ruff format --quiet

.PHONY: check
check: $(STAMP) ## Check style, types, import directions, dependencies and the list of files
	@failed=; for tool in 'ruff check' 'ruff format --check' mypy lint-imports 'deptry .' 'uv lock --check --quiet'; do \
	  echo "$$tool"; $(BIN)/$$tool || failed="$$failed, $$tool"; done; \
	[ ! -e .git ] || $(TRACKED_FILES) | diff .ci/manifest - || failed="$$failed, .ci/manifest (run \`make manifest\`)"; \
	[ -z "$$failed" ] || { echo "failed:$${failed#,}" >&2; exit 1; }

.PHONY: docs
docs: $(STAMP) ## Regenerate the manual's reference, llms.txt and openapi.json from the code
	@$(BIN)/python -m docs.generate

.PHONY: test-system
test-system: $(STAMP) ## Run the slow tests, with real processes, real disks and killed leaders (FAILED=1, WORKERS=)
	@$(SLOW_TESTS) -m 'system and not extended'

.PHONY: test-all
test-all: $(STAMP) ## Run all checks and test suites, the long simulations and their planted bugs (FAILED=1, WORKERS=, AGENTS=)
	@$(BIN)/python .ci/steps.py $(if $(FAILED),--failed) \
	  $(foreach target,test-tools check check-js test-sdk test-system test-extended test-ecosystems test-agents acceptance sim,'make $(target)') \
	  '.ci/as-new-user test TESTS="-m \"slow or not system\""' \
	  'make mutants' 'make sim KIND=bootstraps SEEDS=30' 'make compare-rules OPTIONS=--seeds=30' \
	  'make sim KIND=agents SEEDS=64' 'make mutants KIND=agents' \
	  $(foreach kind,members operations councils whoosh migration,'make sim KIND=$(kind) SEEDS=30' 'make mutants KIND=$(kind)')

##@ More checks and tests

.PHONY: acceptance
acceptance: $(STAMP) ## Test the design brief's five criteria on three real nodes under faults; needs HAProxy (SEED=)
	@$(BIN)/python -m chaos acceptance $(if $(SEED),--seed $(SEED))

BIOME_VERSION := 2.6.13
BIOME         := $(TOOLS)/biome-$(BIOME_VERSION)/node_modules/.bin/biome

test-agents: $(BIOME)

$(BIOME):
	@$(NPM_INSTALL) $(TOOLS)/biome-$(BIOME_VERSION) @biomejs/biome@$(BIOME_VERSION)

# Biome checks imports only below the folder of its configuration, so it runs on a copy of both.
.PHONY: check-js
check-js: $(BIOME) ## Lint the page's JavaScript: undefined names, unused code and wrong imports; needs npm
	@copy=$$(mktemp -d) && trap 'rm -r "$$copy"' EXIT && cp .ci/biome.json "$$copy" && \
	  cp --parents $$(find cluster/http/static -name '*.js') "$$copy" && \
	  cd "$$copy" && $(BIOME) lint --error-on-warnings --max-diagnostics none

.PHONY: test-extended
test-extended: USUAL_WORKERS = 0
test-extended: $(STAMP) ## Run the tests that are too expensive for CI, one at a time (FAILED=1, WORKERS=)
	@$(SLOW_TESTS) -m extended --ignore tests/ecosystems

.PHONY: test-ecosystems
test-ecosystems: $(STAMP) go ## Merge work in projects of uv, Poetry, pip, tox, npm, pnpm, Cargo, Go and CMake, with the real tools (FAILED=1)
	@$(BIN)/uv venv --quiet --allow-existing --python $(BIN)/python $(TOOLS)/python
	@$(BIN)/uv pip install --quiet --compile-bytecode --python $(TOOLS)/python poetry==2.5.4 tox==4.73.0
	@$(NPM_INSTALL) $(TOOLS)/pnpm pnpm@12.32.0
	@$(PYTEST) -m system tests/ecosystems

AGENTS ?= claude codex gemini opencode
REAL_AGENTS = bwrap --dev-bind / / --unshare-net $(PYTEST) -m system -k '$(subst $() , or ,$(strip $(AGENTS)))'

.PHONY: test-agents
test-agents: agent-tools ## Test real coding agents against a stand-in model, in a network that has only loopback (AGENTS=)
	@$(REAL_AGENTS) tests/real_agents

.PHONY: test-agents-smoke
test-agents-smoke: AGENTS = codex
test-agents-smoke: agent-tools ## Run only the tests in which the real Codex takes tasks from the start to the merge
	@$(REAL_AGENTS) tests/real_agents/test_commands.py::test_a_task_is_done_reviewed_checked_and_merged

# Nodes cannot run on this Python yet, since rocksdict has no build for it. The tests' nodes keep their data in memory.
SDK_PYTHON := 3.15
SDK_VENV   := .venv/sdk-$(SDK_PYTHON)

.PHONY: test-sdk
test-sdk: $(STAMP) ## Run the tests of the SDK and the reducer on Python 3.15, and replay the recorded logs there (FAILED=1)
	@$(BIN)/uv venv --quiet --no-project --allow-existing --python $(SDK_PYTHON) $(SDK_VENV)
	@$(BIN)/uv export --quiet --frozen --no-hashes --no-default-groups --group test --no-emit-project --no-emit-package rocksdict | \
	  $(BIN)/uv pip install --quiet --no-config --python $(SDK_VENV) --requirements - --editable swoosh
	@cp tests/helpers/standins/no_rocksdict.py $(SDK_VENV)/lib/python$(SDK_PYTHON)/site-packages/rocksdict.py
	@$(subst $(BIN),$(SDK_VENV)/bin,$(PYTEST)) -q -n 2 -m 'not extended' tests/client tests/core tests/replay/test_golden_log.py

.PHONY: deploy-check
deploy-check: $(STAMP) ## Validate each file in deploy/ with a checker for its format; says which were skipped
	@$(BIN)/python -m pytest -q -rs -m '' tests/deploy

.PHONY: compare-rules
compare-rules: $(STAMP) ## Give the same generated logs to the last release and to this code, and compare the results; about 40 minutes of CPU (OPTIONS=--help)
	@$(BIN)/python -m tests.replay.comparison $(OPTIONS)

##@ Generated files

.PHONY: manifest
manifest: ## After `git add` or `git rm`: list the files that git tracks in .ci/manifest; packages contain no others
	@files=$$($(TRACKED_FILES)) && echo "$$files" >.ci/manifest

.PHONY: scenarios
scenarios: $(STAMP) ## Regenerate the expected output in tests/scenarios; read the diff before you commit it
	@REWRITE=1 $(BIN)/python -m pytest -q tests/core/test_scenarios.py -k test_story

.PHONY: rules
rules: $(STAMP) ## Accept changed code in released guards and effects; only if they decide exactly as before
	@$(BIN)/python -m tests.replay.rules

.PHONY: golden
golden: $(STAMP) ## For a release with a new statechart: freeze statechart.yaml, and record a log to replay under it
	@$(BIN)/python -m tests.replay.record

.PHONY: screenshots
screenshots: $(STAMP) ## Regenerate the manual's screenshots from the sample; needs Chromium
	@$(BIN)/python -m chaos screenshots

.PHONY: agent-events
agent-events: agent-tools ## Record the real agents' output again, for the fast tests; read the diff (AGENTS=)
	@REWRITE=1 $(REAL_AGENTS) tests/real_agents/test_programs.py::test_the_events_say_what_happened

.PHONY: faults
faults: $(STAMP) ## Cause each common fault on three real nodes, and print how soon the status shows it
	@$(BIN)/python -m chaos faults

.PHONY: dashboards
dashboards: $(STAMP) ## Regenerate the Grafana dashboards in deploy/grafana from their list of panels
	@$(BIN)/python deploy/grafana/dashboards.py

##@ More demos

.PHONY: demo-faults
demo-faults: $(STAMP) ## Show agents writing a small book on three nodes, while faults are injected
	@$(BIN)/python -m chaos book

.PHONY: demo-dashboards
demo-dashboards: $(STAMP) ## Run three busy nodes, with Prometheus alerts and Grafana dashboards if those are installed
	@$(BIN)/python -m chaos dashboards

##@ Simulations on virtual time

FROM  ?= 0
SEEDS ?= 300
NODES ?= 3

# Without KIND, whole nodes are simulated. chaos/simulation/README.md describes the other kinds.
SIMULATION = $(BIN)/python -m chaos.simulation $(if $(KIND),--$(KIND))

.PHONY: sim
sim: $(STAMP) ## Simulate on virtual time, with faults chosen by a seed (KIND=members, bootstraps, operations, agents, councils, whoosh or migration; FROM= SEEDS= NODES=)
	@$(SIMULATION) seeds --from $(FROM) --seeds $(SEEDS) --nodes $(NODES)

# Directed tests find the bugs of two kinds, so those need no seeds.
.PHONY: mutants
mutants: $(STAMP) ## Check that a simulation finds the bugs that were planted on purpose (KIND= as for sim)
	@$(SIMULATION) mutants $(if $(KIND),--seeds $(if $(filter members operations,$(KIND)),0,300))

.PHONY: sim-hours
sim-hours: HOURS = 10
sim-hours: $(STAMP) ## Simulate ten hours without faults, to see whether a node keeps growing (HOURS=)
	@$(BIN)/python -m chaos.simulation hours --hours $(HOURS)

.PHONY: model
model: $(STAMP) ## Model-check the protocol for changing members, with and without each of its rules; needs Spin
	@$(BIN)/python -m chaos.model.check

##@ Faults and fuzzing

.PHONY: chaos
chaos: $(STAMP) ## Run the fault plan PLAN= on real nodes and judge the result; without PLAN, list the plans (SEED=, OPTIONS=--keep)
	@$(BIN)/python -m chaos plans $(PLAN) $(if $(SEED),--seed $(SEED)) $(OPTIONS)

HOURS ?= 2

.PHONY: soak
soak: $(STAMP) ## Run mixed load for hours, with faults injected singly and in pairs (HOURS= or MINUTES=, SEED= RELEASE= CALM=1)
	@$(BIN)/python -m chaos soak $(if $(MINUTES),--minutes $(MINUTES),--hours $(HOURS)) \
	  $(if $(SEED),--seed $(SEED)) $(if $(RELEASE),--release $(RELEASE)) $(if $(CALM),--calm)

FAULT ?= kill
TIMES ?= 10

.PHONY: failover
failover: $(STAMP) ## Measure what callers behind HAProxy notice of a failover (FAULT=kill or restart, TIMES=)
	@$(BIN)/python -m chaos failover --fault $(FAULT) --times $(TIMES)

# The option $(2) with the value of the variable $(1), if that is set on the command line.
given = $(if $(filter command,$(origin $(1))),$(2) $($(1)))

.PHONY: network-faults
network-faults: $(STAMP) ## Measure what callers notice of silent nodes, links and name servers; needs root and HAProxy (FAULT= TIMES= SECONDS=, OPTIONS=--help)
	@$(BIN)/python -m chaos network-faults $(call given,FAULT,--fault) $(call given,TIMES,--times) $(call given,SECONDS,--seconds) $(OPTIONS)

.PHONY: load-balancer-faults
load-balancer-faults: $(STAMP) ## Run WHOOSH's agents and Gitea's webhooks through faults behind each load balancer, and count failed calls; needs `make test-tools` (ONLY=haproxy, traefik, caddy or nginx)
	@$(BIN)/python -m pytest -q -s -rs -m extended tests/system/load_balancers/test_faults.py $(if $(ONLY),-k $(ONLY))

.PHONY: member-changes
member-changes: $(STAMP) ## Go from one to three to five to three real nodes behind HAProxy, and measure how long writes pause
	@$(BIN)/python -m chaos members

CUTS ?= 1000

.PHONY: power-cuts
power-cuts: $(STAMP) ## Simulate power cuts of a node's disk, also with a damaged file, and check that no acknowledged write is lost (CUTS=)
	@$(BIN)/python -m chaos power-cuts --times $(CUTS)

BEATS ?= 500

.PHONY: beats
beats: $(STAMP) ## Check that real nodes keep to the time windows from a real message broker (BEATS=)
	@$(BIN)/python -m chaos beats --beats $(BEATS)

EACH ?= 10

.PHONY: api-fuzz
api-fuzz: $(STAMP) ## Send three nodes requests that are generated from the API description (EACH= SEED=)
	@$(BIN)/python -m chaos fuzz --each $(EACH) $(if $(SEED),--seed $(SEED))

SECONDS ?= 60

.PHONY: fuzz
fuzz: $(STAMP) ## Feed damaged input to each parser, guided by coverage if atheris can be installed (SECONDS= for each)
	@$(BIN)/uv pip install --quiet --python $(BIN)/python atheris || true
	@$(BIN)/python -m chaos.fuzz --seconds $(SECONDS)

REPOSITORY ?= .
RANGE ?= HEAD~40..HEAD

.PHONY: replay
replay: $(STAMP) ## Have scripted agents rebuild a repository's commits as tasks, in random order (REPOSITORY= RANGE= SEED=)
	@$(BIN)/python -m chaos replay --repository "$(REPOSITORY)" --range "$(RANGE)" $(if $(SEED),--seed $(SEED))

##@ Replacing WHOOSH

.PHONY: rehearsal
rehearsal: $(STAMP) ## Rehearse replacing a simulated WHOOSH, rolling back and replacing it again, while leaders are killed
	@$(BIN)/python -m chaos rehearsal

.PHONY: load-balancer-migration
load-balancer-migration: $(STAMP) ## Migrate 10,000 tasks and 2,000 projects under faults behind each load balancer; needs `make test-tools` (ONLY=haproxy, traefik, caddy or nginx)
	@$(BIN)/python -m pytest -q -s -rs -m extended tests/system/load_balancers/test_migration.py $(if $(ONLY),-k $(ONLY))

.PHONY: whoosh-traffic
whoosh-traffic: $(STAMP) ## Send 15,000 issues and 30 agents through HAProxy to WHOOSH's routes, while leaders are killed (SIZE=small, SEED=)
	@$(BIN)/python -m chaos whoosh-traffic $(if $(SIZE),--size $(SIZE)) $(if $(SEED),--seed $(SEED))

.PHONY: whoosh-councils
whoosh-councils: $(STAMP) ## Take 20 councils of WHOOSH's agents through two cycles, while leaders are killed (SIZE=small, SEED=)
	@$(BIN)/python -m chaos whoosh-councils $(if $(SIZE),--size $(SIZE)) $(if $(SEED),--seed $(SEED))

##@ Benchmarks

BENCH_MODULE_scheduling := chaos.bench.scheduling
BENCH_MODULE_idle       := tests.benchmarks.idle
BENCH_MODULE_waiting    := tests.benchmarks.waiting

.PHONY: bench
bench: $(STAMP) ## Measure throughput, latency and CPU time beside etcd and Restate, or what NAME= says: agents, audit, blocking, browser, commands, core, floods, growth, idle, large, memory, pages, restore, retention, scheduling, slow-parts, steady, take, waiting or workspaces (ONLY=, OPTIONS=--help)
	@$(BIN)/python -m $(or $(BENCH_MODULE_$(NAME)),chaos $(or $(NAME),bench)) $(call given,ONLY,--only) $(OPTIONS)

##@ Tools and housekeeping

.PHONY: venv
venv: $(STAMP) ## Create .venv, with exactly the packages in uv.lock

$(BIN)/uv: FORCE
	@$(LOCKED) sh .ci/create-venv

FORCE:

# Without the stamp, an interrupted install may have left half of a package.
$(STAMP): $(BIN)/uv pyproject.toml uv.lock
	@UV_PROJECT_ENVIRONMENT=.venv $(LOCKED) sh -c '$(BIN)/$(UV_SYNC) --python $(BIN)/python $$(rm $@ 2>/dev/null || echo --reinstall) && touch $@'

.PHONY: test-tools
test-tools: gitea go helm load-balancers ## Install the programs that the slow suite drives: Gitea, Go, Helm, Traefik, Caddy, HAProxy 3, and from npm a coding agent, an inspector of MCP servers, axe-core, Mocha, and tools for the API description
	@$(NPM_INSTALL) $(TOOLS) @openai/codex@0.183.0 @modelcontextprotocol/inspector@2.21.0 axe-core@4.14.2
	@$(NPM_INSTALL) $(TOOLS)/mocha mocha@12.0.3
	@$(NPM_INSTALL) $(TOOLS)/openapi openapi-typescript@7.13.0 typescript@5.9.3 @types/node@26.6.13 @redocly/cli@2.101.1

.PHONY: agent-tools
agent-tools: $(STAMP) test-tools ## Install the real coding agents from npm (AGENTS=)
	@for name in $(filter-out codex,$(AGENTS)); do $(NPM_INSTALL) $(TOOLS)/$$name $$($(BIN)/python -c \
	  "from cluster.agents.adapters.registry import ADAPTERS_BY_NAME; print(ADAPTERS_BY_NAME['$$name'].package)") || exit 1; done

.PHONY: gitea
gitea: ## Install Gitea from conda-forge for the slow suite, unless it is on PATH; needs micromamba
	@$(call conda_install,gitea,gitea=1.25.5)

.PHONY: go
go: ## Install Go from conda-forge for the tests of the Go client, unless it is on PATH; needs micromamba
	@$(call conda_install,go,go-nocgo=1.26.3)

.PHONY: helm
helm: ## Install Helm from conda-forge for the tests of the chart, unless it is on PATH; needs micromamba
	@$(call conda_install,helm,kubernetes-helm=4.2.0)

.PHONY: load-balancers
load-balancers: ## Install Traefik and Caddy from conda-forge, unless they are on PATH, and Debian 13's HAProxy 3, for the tests of their configurations; needs micromamba and mmdebstrap
	@$(call conda_install,traefik,traefik=3.7.1)
	@$(call conda_install,caddy,caddy=2.11.2)
	@sh .ci/install-haproxy3 $(TOOLS)/haproxy3

.PHONY: clean
clean: ## Remove caches and what runs left behind; keeps .venv
	@rm -rf .hypothesis .import_linter_cache .mypy_cache .pytest_cache .ruff_cache build dist data out
	@find . -name __pycache__ -type d -not -path './.venv/*' -prune -exec rm -rf {} +

.PHONY: help
help: ## Show this list
	@awk -F ':.*## ' '/^##@ / { printf "%s%s\n", gap, substr($$0, 5); gap = "\n" } \
	  /^[a-z-]+:.*## / { printf "  \033[1m%-20s\033[0m %s\n", $$1, $$2 }' $(MAKEFILE_LIST)
