# Quorate. `make help` lists the targets.
SHELL := /bin/bash
.DEFAULT_GOAL := help

PYTHON ?= python3
DESTDIR ?=
VENV := .venv
BIN := $(VENV)/bin
QUORATE := $(BIN)/quorate
# The lab's name. For a second lab: `make lab LAB=second SUBNET=172.30.78.0/24`.
LAB ?= quorate
SUBNET ?=
RELEASE ?= 12
# The lab's database: galera, or ndb (MySQL Cluster, built from source on first use).
DB ?= galera
# Further services: cloud can boot servers, and full adds Cinder, Heat and Ceilometer.
PROFILE ?= default
# The scenarios for `make chaos`, and the report directory.
SCENARIOS ?= all
REPORT ?=
# How often `make chaos-compare` runs them.
ROUNDS ?= 1
# With VIP=1, both of its labs have virtual IPs, a public network and a link monitor.
VIP ?=
# Its peer: the agents of ocf:heartbeat, or keepalived and HAProxy with Kolla-Ansible's settings, which implies VIP=1.
PEER ?= heartbeat
REPORT := $(or $(REPORT),chaos-$(shell date +%Y%m%d-%H%M%S))
# The jobs for `make nightly` (by default all of them), and the stages for `make stage`. See tests/gate/stages.py.
JOB ?=
STAGE ?=
PEER_heartbeat = --name $(LAB)-heartbeat --topology lab/topologies/heartbeat$(if $(VIP),-vip).yaml
PEER_keepalived = --name $(LAB) --peer keepalived --topology lab/topologies/vip.yaml
ROUND = $(QUORATE) chaos run $(SCENARIOS) --seed $$round
UP = $(QUORATE) lab up --name $(LAB) --release $(RELEASE) --db $(DB) --profile $(PROFILE) $(if $(SUBNET),--subnet $(SUBNET))
# The tests of one file run in one process, because they share expensive fixtures.
OFFLINE = $(BIN)/pytest --numprocesses 4 --dist loadfile tests/unit tests/conformance
UNLESS_ROOT = $(if $(filter 0,$(shell id -u)),, and not root)
# The offline tests run these programs and libraries. Debian 13 has a package for each fence agent.
FENCE_AGENTS = $(if $(filter 13.%,$(shell cat /etc/debian_version 2>/dev/null)),fence-agents-apc fence-agents-ipmilan,fence-agents)
TEST_PACKAGES = corosync erlang-base $(FENCE_AGENTS) galera-4 git haproxy ipmitool logrotate memcached nftables \
  openssh-server pcs python3-oslo.config python3-pyghmi resource-agents shellcheck socat systemd
export QUORATE_LAB = $(LAB)
export QUORATE_SUBNET = $(SUBNET)
export QUORATE_RELEASE = $(RELEASE)
# Many CI images set this. Each worker and each command under test would then compile the same modules again.
unexport PYTHONDONTWRITEBYTECODE
# Only these two pairs of targets may run side by side.
ifneq ($(MAKECMDGOALS),lab-images lab-packages)
ifneq ($(MAKECMDGOALS),offline-tests check)
.NOTPARALLEL:
endif
endif
INSTALLER = PYTHONPATH=.src $(PYTHON) -BSm quorate.admin.installer

.PHONY: help
help: ## List the targets
	@grep -hE '^[a-z0-9-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/^([a-z0-9-]+):.*## (.*)/  make \1\t\2/' | expand -t 30

.PHONY: demo
demo: ## Without Docker: generate a CIB, load it with crmsh, verify it and simulate the loss of each node
	@examples/demo.sh

.PHONY: lab
lab: lab-setup ## Start the three-node lab, run the smoke scenarios and write an HTML report
ifeq ($(PROFILE),default)
	$(QUORATE) chaos run smoke --name $(LAB) --release $(RELEASE) --db $(DB) $(if $(SUBNET),--subnet $(SUBNET)) --report $(REPORT)
else
	$(UP)
	$(QUORATE) chaos run cloud --name $(LAB) --release $(RELEASE) --report $(REPORT)
endif

.PHONY: lab-down
lab-down: $(VENV)/.runtime ## Remove the lab: containers, network, state (images stay)
	$(QUORATE) lab down --name $(LAB)

.PHONY: test
test: packages $(VENV)/.installed ## Run the static checks and the offline tests, without Docker
	@$(MAKE) --no-print-directory --jobs=2 offline-tests check

# Some tests run make, which must not inherit --jobs.
.PHONY: offline-tests
offline-tests: $(VENV)/.installed
	MAKEFLAGS= $(OFFLINE) -m 'not slow$(UNLESS_ROOT)'

.PHONY: test-lab
test-lab: engine $(VENV)/.installed ## On the lab: load the CIB, run ocf-tester, kill each service, fence a node, cause a total outage
	$(UP)
	$(BIN)/pytest --verbose --durations 15 --junit-xml build/junit/core.xml -m lab tests/lab --stage core

.PHONY: test-all
test-all: engine packages $(VENV)/.installed ## Run or resume the release gate, which ends with one verdict; removes the lab
	$(BIN)/python -m tests.gate all

.PHONY: nightly
nightly: engine packages $(VENV)/.installed ## Run or resume the nightly jobs, which have all other tests; removes the lab (JOB)
	$(BIN)/python -m tests.gate nightly $(JOB)

.PHONY: stage
stage: engine packages $(VENV)/.installed ## Run stages of the gate or of the nightly jobs; removes the lab (STAGE)
	$(BIN)/python -m tests.gate stage $(STAGE)

.PHONY: check
check: $(VENV)/.installed docs check-scripts ## Run ruff, shellcheck, erlc, mypy and the import checks, and check the documentation
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/mypy
	$(BIN)/lint-imports

.PHONY: check-scripts
check-scripts:
	@command -v shellcheck >/dev/null && command -v erlc >/dev/null || lab/setup.sh only shellcheck erlang-base
	tests/check_scripts.sh

.PHONY: coverage
coverage: packages $(VENV)/.installed ## Measure the branch coverage of the tests that need no lab, for each package
	rm -rf build/coverage
	$(BIN)/coverage run -m pytest --numprocesses 4 --dist loadfile tests/unit tests/conformance -m 'not slow$(UNLESS_ROOT)'
	$(BIN)/coverage combine --quiet
	$(BIN)/coverage html --quiet --directory build/coverage/html
	@for package in admin agents cib cli lab lib; do \
	  printf '%-7s %s %%\n' $$package "$$($(BIN)/coverage report --include "$$package/*" --format total --precision 1)"; done
	@echo "The lines are in build/coverage/html/index.html."

.PHONY: docs
docs: $(VENV)/.installed ## Check the documentation against the code, and build it in build/docs
	$(BIN)/python -m tests.documentation.check
	$(BIN)/mkdocs build --strict

.PHONY: reference
reference: $(VENV)/.installed ## Update the generated sections of the documentation
	$(BIN)/python -m tests.documentation.generate

.PHONY: chaos
chaos: engine $(VENV)/.runtime ## Run fault scenarios under client load and write a report (SCENARIOS, REPORT)
	$(QUORATE) chaos run $(SCENARIOS) --name $(LAB) --release $(RELEASE) $(if $(SUBNET),--subnet $(SUBNET)) --report $(REPORT)

.PHONY: chaos-compare
chaos-compare: engine $(VENV)/.installed ## Compare Quorate with a peer, then remove both labs (PEER, SCENARIOS, ROUNDS, VIP, REPORT)
# The labs run one at a time, so that they do not compete for CPU.
# Invalid verdicts belong in the comparison, so exit code 1 ends it only if the lab did not get as far as a report.
	$(if $(PEER_$(PEER)),,$(error PEER must be heartbeat or keepalived))
	$(QUORATE) lab down --name $(LAB)-$(PEER)
	for round in $$(seq $(ROUNDS)); do $(ROUND) --name $(LAB) $(if $(VIP)$(filter keepalived,$(PEER)),--topology lab/topologies/vip.yaml) \
	  --report $(REPORT)/quorate/$$round; [ $$? -le 1 ] && [ -e $(REPORT)/quorate/$$round/report.json ] || exit; done
	$(QUORATE) lab down --name $(LAB)
	for round in $$(seq $(ROUNDS)); do $(ROUND) $(PEER_$(PEER)) \
	  --report $(REPORT)/$(PEER)/$$round; [ $$? -le 1 ] && [ -e $(REPORT)/$(PEER)/$$round/report.json ] || exit; done
	$(QUORATE) lab down --name $(LAB)-$(PEER)
	$(QUORATE) chaos compare $(REPORT)/quorate $(REPORT)/$(PEER) --html $(REPORT)/index.html

.PHONY: bench
bench: $(VENV)/.installed ## List the benchmarks, or run one on the lab: make bench ARGS='idle-cpu --seconds 60'
	$(BIN)/python -m tests.bench $(or $(ARGS),--help)

.PHONY: prove
prove: packages $(VENV)/.installed ## Simulate failures on every lab topology (PROVE adds options)
	set -e; for file in lab/topology.yaml lab/topologies/*.yaml; do $(QUORATE) cib prove -q $(PROVE) $$file; done

.PHONY: engine
engine: ## Install the missing packages and start Docker if it is not running
	@lab/setup.sh engine

# Docker is installed beside the Python environment, and then the images are built beside the host's other packages.
.PHONY: lab-setup lab-engine lab-images lab-packages
lab-setup:
	@$(MAKE) --no-print-directory --jobs=2 lab-images lab-packages && echo "setup: finished after $$SECONDS s"
lab-engine:
	@lab/setup.sh engine debootstrap debian-archive-keyring ca-certificates && echo "setup: Docker is usable after $$SECONDS s"
lab-images: lab-engine $(VENV)/.runtime
	@$(BIN)/python -m quorate.cli.lab.images $(RELEASE)
lab-packages: lab-engine
	@lab/setup.sh lab

.PHONY: packages
packages: ## Install the missing Debian packages for `make test`, with sudo unless you are root
	@lab/setup.sh packages $(TEST_PACKAGES)

.PHONY: constraints
constraints: $(VENV)/.installed ## Pin the installed versions of the development environment in constraints.txt
	$(BIN)/python -m tests.constraints >constraints.txt

# .runtime stands for what the quorate command needs, and .installed for that and the development tools.
$(VENV)/.installed: EXTRAS := [dev]
$(VENV)/.runtime: EXTRAS :=
# Debian's python3 cannot create a venv with pip until python3-venv is installed.
$(VENV)/.runtime $(VENV)/.installed: pyproject.toml constraints.txt
	@$(PYTHON) -c 'import ensurepip' 2>/dev/null || lab/setup.sh only python3-venv
	@echo "setup: Python environment in $(VENV) (up to a minute; the output is in $(VENV)/pip.log)"
# The lock serialises concurrent runs of make in this checkout.
	@set -e; exec 9<pyproject.toml; flock 9; if [ $@ -nt pyproject.toml ] && [ $@ -nt constraints.txt ]; then exit; fi; \
	  $(BIN)/python -m pip --version >/dev/null 2>&1 || $(PYTHON) -m venv --clear $(VENV); \
	  $(BIN)/python -m pip install --disable-pip-version-check --constraint constraints.txt --editable '.$(EXTRAS)' \
	    >$(VENV)/pip.log 2>&1 || { tail -n 15 $(VENV)/pip.log >&2; exit 1; }; \
	  touch $(VENV)/.runtime $@

.PHONY: install
install: ## Install or upgrade the agents and node commands without a package (DESTDIR)
	$(INSTALLER) install "$(DESTDIR)/"

.PHONY: uninstall
uninstall: ## Remove what `make install` installed (DESTDIR)
	$(INSTALLER) uninstall "$(DESTDIR)/"

.PHONY: deb
deb: ## Build the node package, dist/quorate-agents_VERSION_all.deb (needs debhelper)
	$(INSTALLER) build-package dist

.PHONY: clean
clean: ## Remove the Python environment and caches
	rm -rf $(VENV) build dist .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache
