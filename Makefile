# Everything a person or the CI runs. `make` alone explains itself.
# Needs Python 3.11+ and make; the rest is installed into .venv from uv.lock.

# Without PYTHON=, the first python3 on PATH that was built with its optimisations, as those of Linux distributions are.
# Any other takes about 15 % more processor time.
QUICK_PYTHON := import ensurepip, sys, sysconfig; options = str(sysconfig.get_config_var("CONFIG_ARGS")); \
  sys.exit(sys.version_info < (3, 11) or not ("--enable-optimizations" in options or sys.base_prefix == "/usr"))
PYTHON ?= $(or $(shell for each in $$(which -a python3); do \
  $$each -c '$(QUICK_PYTHON)' && echo $$each && break; done 2>/dev/null),python3)
BIN    := .venv/bin
STAMP  := .venv/.synced
PREFIX ?= $(if $(filter 0,$(shell id -u)),/usr/local,$(HOME)/.local)

.DEFAULT_GOAL := help
.DELETE_ON_ERROR:

.PHONY: help
help: ## Show this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  \033[1m%-15s\033[0m %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: install
install: $(BIN)/uv ## Install the command swoosh for you, or for everybody if you are root (PREFIX=)
	@UV_PROJECT_ENVIRONMENT=$(PREFIX)/lib/swoosh $(BIN)/uv sync --quiet --locked --python $(PYTHON) --no-default-groups --extra otel --extra notify --no-editable \
	  --compile-bytecode --reinstall-package swoosh
	@mkdir -p $(PREFIX)/bin && ln -sfn ../lib/swoosh/bin/swoosh $(PREFIX)/bin/swoosh
	@command -v swoosh >/dev/null || echo 'Type this once, and add it to your shell profile: export PATH="$(PREFIX)/bin:$$PATH"'

.PHONY: venv
venv: $(STAMP) ## Make .venv and install exactly what uv.lock names

$(BIN)/uv:
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11))' || \
	  { echo "SWOOSH needs Python 3.11 or newer; try: make PYTHON=python3.11 $(MAKECMDGOALS)" >&2; exit 1; }
	@echo 'The first time, this takes about a minute.'
	@$(BIN)/python -m ensurepip >/dev/null 2>&1 || $(PYTHON) -m venv --clear .venv  # an earlier try may have left half of it
	@$(BIN)/python -m pip install --quiet --ignore-installed uv

$(STAMP): $(BIN)/uv pyproject.toml uv.lock
	@$(BIN)/uv sync --quiet --locked --compile-bytecode
	@touch $@

.PHONY: demo
demo: $(STAMP) ## The page, with scripted agents at work on a small project, until Ctrl-C
	@$(BIN)/python -m chaos demo

.PHONY: screenshots
screenshots: $(STAMP) ## Take the manual's pictures of the page anew, from the demo; needs Chromium
	@$(BIN)/python -m chaos screenshots

.PHONY: demo-faults
demo-faults: $(STAMP) ## Agents write a small book together on three nodes, while much goes wrong
	@$(BIN)/python -m chaos book

.PHONY: demo-dashboards
demo-dashboards: $(STAMP) ## Three busy nodes with alerts in Prometheus and dashboards in Grafana, where they are installed
	@$(BIN)/python -m chaos dashboards

.PHONY: test
test: $(STAMP) ## The fast suite, about five minutes on two cores
	@$(BIN)/python -m pytest -n 2

.PHONY: test-system
test-system: $(STAMP) ## The slow suite: real processes, real disks, killed leaders
	@$(BIN)/python -m pytest -m system --ignore tests/real_agents

TOOLS       := $(HOME)/.cache/swoosh-test-tools
NPM_INSTALL := npm install --silent --no-audit --no-fund --no-package-lock --ignore-scripts --prefix

.PHONY: gitea
gitea: ## Install Gitea from conda-forge for the slow suite, unless it is on PATH; needs micromamba
	@if command -v gitea >/dev/null || [ -x $(TOOLS)/gitea/bin/gitea ]; then :; \
	elif command -v micromamba >/dev/null; then \
	  micromamba create --quiet --yes --prefix $(TOOLS)/gitea --override-channels --channel conda-forge gitea=1.25.5; \
	else echo "neither gitea nor micromamba is installed: the tests against a real Gitea are skipped" >&2; fi

.PHONY: test-tools
test-tools: gitea ## Install the programs that the slow suite drives: Gitea, and from npm a coding agent, an inspector of MCP servers, and axe-core
	@$(NPM_INSTALL) $(TOOLS) @openai/codex@0.177.3 @modelcontextprotocol/inspector@1.0.5 axe-core@4.14.1

AGENTS ?= claude codex gemini opencode
REAL_AGENTS = bwrap --dev-bind / / --unshare-net $(BIN)/python -m pytest -m system -k '$(subst $() , or ,$(strip $(AGENTS)))'

.PHONY: agent-tools
agent-tools: $(STAMP) test-tools ## Install the real coding agents from npm (AGENTS=)
	@for name in $(filter-out codex,$(AGENTS)); do $(NPM_INSTALL) $(TOOLS)/$$name $$($(BIN)/python -c \
	  "from cluster.agents.adapters.registry import AGENTS; print(AGENTS['$$name'].package)") || exit 1; done

.PHONY: test-agents
test-agents: agent-tools ## Real coding agents with a stand-in model, in a network that has only loopback (AGENTS=)
	@$(REAL_AGENTS) tests/real_agents

.PHONY: agent-events
agent-events: agent-tools ## Record anew what the real agents print, for the fast tests; read the diff (AGENTS=)
	@REWRITE=1 $(REAL_AGENTS) tests/real_agents/test_programs.py::test_the_events_say_what_happened

FROM  ?= 0
SEEDS ?= 300
NODES ?= 3

.PHONY: sim
sim: $(STAMP) ## Whole nodes under seeded faults on virtual time (FROM= SEEDS= NODES=)
	@$(BIN)/python -m chaos.simulation seeds --from $(FROM) --seeds $(SEEDS) --nodes $(NODES)

.PHONY: sim-mutants
sim-mutants: $(STAMP) ## Does the simulation see planted bugs?
	@$(BIN)/python -m chaos.simulation mutants

.PHONY: sim-agents
sim-agents: $(STAMP) ## Agents and mergers crash, hang and lie on those nodes (FROM= SEEDS=)
	@$(BIN)/python -m chaos.simulation --agents seeds --from $(FROM) --seeds $(SEEDS)

.PHONY: sim-agents-mutants
sim-agents-mutants: $(STAMP) ## Does the agents' simulation see a planted bug for each guarantee?
	@$(BIN)/python -m chaos.simulation --agents mutants --seeds 300

.PHONY: sim-hours
sim-hours: HOURS = 10
sim-hours: $(STAMP) ## Ten calm hours on virtual time: does a node hold more and more? (HOURS=)
	@$(BIN)/python -m chaos.simulation hours --hours $(HOURS)

TRANSITIONS ?= 100000

.PHONY: growth
growth: $(STAMP) ## What does a long history cost? (NODES= TRANSITIONS=, or PROJECTS= to generate it)
	@$(BIN)/python -m chaos growth --nodes $(NODES) --transitions $(TRANSITIONS) $(if $(PROJECTS),--generated $(PROJECTS))

EACH ?= 10

.PHONY: api-fuzz
api-fuzz: $(STAMP) ## Requests generated from the API description, sent to three nodes (EACH= SEED=)
	@$(BIN)/python -m chaos fuzz --each $(EACH) $(if $(SEED),--seed $(SEED))

HOURS ?= 2

.PHONY: soak
soak: $(STAMP) ## Hours of mixed load while everything breaks, one after the other and in pairs (HOURS= or MINUTES=, SEED= RELEASE= CALM=1)
	@$(BIN)/python -m chaos soak $(if $(filter file,$(origin MINUTES)),--hours $(HOURS),--minutes $(MINUTES)) \
	  $(if $(SEED),--seed $(SEED)) $(if $(RELEASE),--release $(RELEASE)) $(if $(CALM),--calm)

SECONDS ?= 60

.PHONY: fuzz
fuzz: $(STAMP) ## Damaged input for each parser, guided by coverage where atheris installs (SECONDS= for each)
	@$(BIN)/uv pip install --quiet --python $(BIN)/python atheris || true
	@$(BIN)/python -m chaos.fuzz --seconds $(SECONDS)

BEATS ?= 500

.PHONY: beats
beats: $(STAMP) ## Do real nodes keep the time windows of a real broker? (BEATS=)
	@$(BIN)/python -m chaos beats --beats $(BEATS)

FAULT ?= kill
TIMES ?= 10

.PHONY: failover
failover: $(STAMP) ## What do callers behind HAProxy notice? (FAULT=kill or restart, TIMES=)
	@$(BIN)/python -m chaos failover --fault $(FAULT) --times $(TIMES)

CUTS ?= 1000

.PHONY: power-cuts
power-cuts: $(STAMP) ## Power is lost below a node's disk, again and again: what was acknowledged is still there (CUTS=)
	@$(BIN)/python -m chaos power-cuts --times $(CUTS)

REPOSITORY ?= .
RANGE ?= HEAD~40..HEAD

.PHONY: replay
replay: $(STAMP) ## Script agents rebuild commits from tasks in a random order (REPOSITORY= RANGE= SEED=)
	@$(BIN)/python -m chaos replay --repository "$(REPOSITORY)" --range "$(RANGE)" $(if $(SEED),--seed $(SEED))

.PHONY: rehearsal
rehearsal: $(STAMP) ## Replace a simulated WHOOSH part by part, turn back and replace it again; leaders are killed
	@$(BIN)/python -m chaos rehearsal

.PHONY: deploy-check
deploy-check: $(STAMP) ## The files of deploy/, each through a checker that knows its language; says what was skipped
	@$(BIN)/python -m pytest -q -rs -m '' tests/deploy

.PHONY: check
check: $(STAMP) ## Style, types, import directions, dependencies
	$(BIN)/ruff check
	$(BIN)/ruff format --check
	$(BIN)/mypy
	$(BIN)/lint-imports
	$(BIN)/deptry .

.PHONY: chaos
chaos: $(STAMP) ## PLAN=name: real nodes, real faults, a verdict; without a name, the plans (SEED=, OPTIONS=--keep)
	@$(BIN)/python -m chaos plans $(PLAN) $(if $(SEED),--seed $(SEED)) $(OPTIONS)

.PHONY: format
format: $(STAMP) ## Put the code into the form that `check` wants
	@$(BIN)/ruff check --fix --quiet
	@$(BIN)/ruff format --quiet

.PHONY: scenarios
scenarios: $(STAMP) ## Write what the stories in tests/scenarios print anew; read the diff before you commit it
	@REWRITE=1 $(BIN)/python -m pytest -q tests/core/test_scenarios.py -k test_story

.PHONY: golden
golden: $(STAMP) ## Freeze statechart.yaml, with a log that it judged, when a release has a new one
	@$(BIN)/python -m tests.replay.record

.PHONY: rules
rules: $(STAMP) ## Accept a refactoring of released guards and effects that decide as before
	@$(BIN)/python -m tests.replay.rules

.PHONY: bench-core
bench-core: $(STAMP) ## How many transitions a second the pure core decides, without disk or network
	@$(BIN)/python -m chaos core

.PHONY: bench
bench: $(STAMP) ## Throughput, latency and CPU time of three real nodes, beside Restate and etcd if installed (ONLY=systems, headers or paths; QUICK=1)
	@$(BIN)/python -m chaos bench $(if $(ONLY),--only $(ONLY)) $(if $(QUICK),--rounds 1 --seconds 1 --pairs 10)

.PHONY: bench-browser
bench-browser: $(STAMP) ## How soon the page shows a change, and a large board, diff or transcript; needs Chromium
	@$(BIN)/python -m chaos browser

.PHONY: bench-pages
bench-pages: $(STAMP) ## What a node loses while 50 people look at its page
	@$(BIN)/python -m chaos pages

MINUTES ?= 10

.PHONY: bench-steady
bench-steady: $(STAMP) ## Ten minutes at 70 % of the peak and what grows meanwhile, then five times the peak (MINUTES=)
	@$(BIN)/python -m chaos steady --minutes $(MINUTES)

.PHONY: bench-floods
bench-floods: $(STAMP) ## What a flood by one caller, project or address costs the others, with and without a limit; needs HAProxy (FLOOD= ROUNDS=)
	@$(BIN)/python -m chaos floods $(if $(FLOOD),--flood $(FLOOD)) $(if $(ROUNDS),--rounds $(ROUNDS))

.PHONY: bench-audit
bench-audit: $(STAMP) ## How long `swoosh audit` takes to verify 10,000 merges
	@$(BIN)/python -m chaos audit

.PHONY: bench-workspaces
bench-workspaces: $(STAMP) ## The time from a claim to the start of the agent's command, beside `git worktree add` (REPOSITORY=)
	@$(BIN)/python -m chaos workspaces $(if $(filter command,$(origin REPOSITORY)),--repository "$(REPOSITORY)")

.PHONY: bench-agents
bench-agents: $(STAMP) ## Check runs and CPU time for a merged task, and tasks an hour beside a serial queue (ROWS=)
	@$(BIN)/python -m chaos agents $(if $(ROWS),--row $(ROWS))

.PHONY: bench-scheduling
bench-scheduling: $(STAMP) ## How soon simulated agents finish random graphs of tasks, and the conflicts that hints avoid
	@$(BIN)/python -m chaos.bench.scheduling

.PHONY: docs
docs: $(STAMP) ## Write the generated pages anew (steps, keys, facts, codes, settings, limits, metrics, openapi.json)
	@$(BIN)/python -m docs.generate

.PHONY: faults
faults: $(STAMP) ## Write the manual's table of faults anew, by creating each on three real nodes
	@$(BIN)/python -m chaos faults

.PHONY: dashboards
dashboards: $(STAMP) ## Write the Grafana dashboards of deploy/grafana from their list of panels
	@$(BIN)/python deploy/grafana/dashboards.py

.PHONY: clean
clean: ## Remove caches and what runs left behind; keeps .venv
	@rm -rf .hypothesis .import_linter_cache .mypy_cache .pytest_cache .ruff_cache build dist data out
	@find . -name __pycache__ -type d -not -path './.venv/*' -prune -exec rm -rf {} +
