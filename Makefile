# Every command of this project. `make help` lists them; tests/README.md says which of them CI runs.

PY      := .venv/bin/python
PROGRAM := .venv/.program
SMALL   := .venv/.quick
STAMP   := .venv/.installed
INSTALL := -m pip install --quiet --disable-pip-version-check --constraint constraints.txt
PROJECT := --build-constraint constraints.txt --no-compile --editable .
PROTOS  := $(sort $(wildcard proto/*.proto))

# The calls of these two are served by the gateway, so they get stubs. The virtual path makes protoc
# write imports that are right as they stand. The test of generated code gives another OUT.
SERVICE_PROTOS := proto/bank.proto proto/ledger.proto
PROTOC  := $(PY) -m grpc_tools.protoc -Ibankd/pb=proto
OUT     := .

TYPESCRIPT := clients/typescript
MODULES    := $(TYPESCRIPT)/node_modules/.package-lock.json
BUILT      := $(TYPESCRIPT)/build/client.test.mjs
# First with what npm has in its cache. That may be too old for the versions in package-lock.json.
NPM_CI     := npm ci --no-audit --no-fund --ignore-scripts

# The tools run on the Python of .python-version, because beancount and atheris have no build for a newer one. It is run,
# not only looked up: version managers leave shims that exist and refuse to start. If the machine lacks it, uv fetches it.
VERSION        := $(shell cat .python-version)
FETCHED_PYTHON := .tools/fetched/bin/python
PYTHON ?= $(shell python$(VERSION) -c 'import venv, ensurepip' 2>/dev/null && echo python$(VERSION) || echo $(FETCHED_PYTHON))
NEED_PYTHON := $(filter $(FETCHED_PYTHON),$(PYTHON))

# Where Python is told not to keep what it has compiled, every process compiles all of it again: a node's start takes twice as long.
unexport PYTHONDONTWRITEBYTECODE

.DEFAULT_GOAL := help
.PHONY: help setup uwsgi constraints proto proto-python proto-typescript typescript docs site format check lint ruff types test test-short test-gate test-long test-windows test-newest coverage e2e demo bench-peers performance campaign faults planted fuzz clean

help:  ## list the commands
	@sed -n 's/^\([a-z0-9-]*\):.*##  *\(.*\)/  make \1\t\2/p' $(MAKEFILE_LIST) | expand -t 20

setup: $(STAMP)  ## make .venv with the project and everything that its tests need

# The demo needs only the program, and the quick tests only some tools, so there are three steps. pip before 25.3 lacks
# flags that we use, hence the upgrade first. Each stamp comes last: an interrupted setup is simply run again.
$(PROGRAM): pyproject.toml constraints.txt .python-version | $(NEED_PYTHON)
	$(PYTHON) -m venv --clear .venv
	$(PY) $(INSTALL) --no-compile --upgrade pip
	$(PY) $(INSTALL) $(PROJECT)
	@touch $@

$(SMALL): $(PROGRAM)
	$(PY) $(INSTALL) --build-constraint constraints.txt --no-compile --group quick --group beancount
	@touch $@

$(STAMP): $(SMALL)
	$(PY) $(INSTALL) --build-constraint constraints.txt --no-compile --group dev
	@touch $@

$(FETCHED_PYTHON):
	@python3 -c 'import venv, ensurepip' || { echo "error: PYTHON_MISSING: neither python$(VERSION) nor a python3 with venv" \
		"was found (on Debian: apt-get install python3 python3-venv; or: make setup PYTHON=/path/to/python)" >&2; exit 1; }
	python3 -m venv --clear .tools/uv
	.tools/uv/bin/python $(INSTALL) uv
	.tools/uv/bin/uv venv --clear --no-project --python $(VERSION) .tools/fetched

# Debian's plugin is for Debian's own Python, so pip compiles uWSGI for ours.
uwsgi: $(STAMP)  ## add uWSGI to .venv, for the long tests of embedded banks; needs a C compiler
	$(PY) $(INSTALL) --group uwsgi

# It takes .venv as it is: after a change to pyproject.toml, the old constraints may allow no setup.
constraints: | $(NEED_PYTHON)  ## renew constraints.txt: pin the newest versions that pyproject.toml allows
	@test -x .venv/bin/uv || { $(PYTHON) -m venv .venv && $(PY) $(INSTALL) uv; }
	.venv/bin/uv pip compile --quiet --upgrade --universal --python-version $(VERSION) --no-annotate --all-extras \
		--group dev --group fuzz --group site --group uwsgi --group install --custom-compile-command "make constraints" \
		--output-file constraints.txt pyproject.toml

proto: proto-python proto-typescript  ## generate the messages of the nodes and of clients/typescript from proto/

proto-python: $(SMALL)
	rm -f $(OUT)/bankd/pb/*_pb2.py $(OUT)/bankd/pb/*_pb2.pyi $(OUT)/bankd/pb/*_pb2_grpc.py
	$(PROTOC) --python_out=$(OUT) --pyi_out=$(OUT) $(PROTOS)
	$(PROTOC) --grpc_python_out=$(OUT) $(SERVICE_PROTOS)

proto-typescript: $(STAMP) $(MODULES)
	mkdir -p $(OUT)/$(TYPESCRIPT)/src/pb
	$(PROTOC) -I$(TYPESCRIPT) --plugin=$(TYPESCRIPT)/node_modules/.bin/protoc-gen-es --es_opt=target=ts,import_extension=js \
		--es_out=$(OUT)/$(TYPESCRIPT)/src/pb $(SERVICE_PROTOS) $(TYPESCRIPT)/error_details.proto

typescript: $(BUILT)  ## build the client for Node.js in clients/typescript, and its tests

$(BUILT): $(MODULES) $(wildcard $(addprefix $(TYPESCRIPT)/,*.json src/*.ts src/*/*.ts test/*))
	cd $(TYPESCRIPT) && npm run pretest
	@touch $@

$(MODULES): $(TYPESCRIPT)/package-lock.json
	@command -v npm >/dev/null || { echo "error: NPM_MISSING: clients/typescript needs Node.js 26 and npm" >&2; exit 1; }
	cd $(TYPESCRIPT) && { $(NPM_CI) --prefer-offline --silent || $(NPM_CI); }
	@touch $@

docs: $(STAMP)  ## generate docs/reference/configuration.md from the config classes, docs/reference/bankctl.md and docs/reference/bankd.md from the commands, the Python reference from the docstrings, and the routes in docs/guide/http.md
	$(PY) -c 'from pathlib import Path; from bankd.base.config.render import reference_page; Path("docs/reference/configuration.md").write_text(reference_page())'
	$(PY) -m docs.generators.bankctl_page > docs/reference/bankctl.md
	$(PY) -m docs.generators.bankd_page > docs/reference/bankd.md
	$(PY) -m docs.generators.python_page
	$(PY) -m docs.generators.routes_table

# The site is made from the pages alone. So its tools have an environment of their own, and `make setup` stays short.
SITE_TOOLS := .tools/site

site: $(SITE_TOOLS)/.installed  ## build the manual as a static site with search, in dist/site
	$(SITE_TOOLS)/bin/mkdocs build
	@echo "to read it: $(SITE_TOOLS)/bin/python -m http.server --bind 127.0.0.1 --directory dist/site"

$(SITE_TOOLS)/.installed: pyproject.toml constraints.txt .python-version | $(NEED_PYTHON)
	$(PYTHON) -m venv --clear $(SITE_TOOLS)
	$(SITE_TOOLS)/bin/python $(INSTALL) --upgrade pip
	$(SITE_TOOLS)/bin/python $(INSTALL) --group site
	@touch $@

format: $(SMALL)  ## format the sources with ruff
	$(PY) -m ruff format .
	$(PY) -m ruff check --fix .

check: lint  ## format, lint, types, generated code, layers, links, planted diffs
	$(PY) -m pytest -q tests/project/test_generated_code.py tests/project/test_layers.py tests/project/test_docs.py \
		tests/faults/planted_bugs/test_bugs.py::test_a_bug_fits_the_shipped_text

lint: ruff types

ruff: $(SMALL)
	$(PY) -m ruff format --check .
	$(PY) -m ruff check .

types: $(STAMP)
	$(PY) -m mypy

# The same commit gives the same result: seeds are fixed, and so is the order of sets. There are more workers than
# cores, because some tests mostly wait (tests/conftest.py).
CORES     := $(shell nproc 2>/dev/null || getconf _NPROCESSORS_ONLN)
IN_GROUPS := --dist loadgroup --no-loadscope-reorder
PYTEST    := PYTHONHASHSEED=0 $(PY) -m pytest $(IN_GROUPS)

# The marks of tests/markers.py. Without a path or a mark, pytest leaves these tests out.
HEAVY := seeds or clusters or faults or tools
LONG  := $(HEAVY) or slow
QUICK := --numprocesses $$(($(CORES) + 1)) --maxprocesses 12

# In a fresh checkout, each worker would compile all tests for itself. So two processes share that work first.
COMPILED := .venv/.compiled
COLLECT  := $(PY) -m pytest --collect-only -qq -m "not ($(LONG))" >/dev/null

test: $(SMALL)  ## ruff, and the tests that need only Python and little time
	@$(MAKE) --no-print-directory --jobs=2 ruff test-short

test-short: $(COMPILED)
	$(PYTEST) $(QUICK)

$(COMPILED): $(SMALL)
	$(COLLECT) tests/[a-e]*/ & $(COLLECT) tests/[f-z]*/; wait
	@touch $@

LONG_PYTEST := $(PYTEST) --numprocesses $$(($(CORES) + 2)) --maxprocesses 12 --durations=100

test-gate: $(STAMP)  ## the sample of the long tests that CI runs for each change
	$(LONG_PYTEST) --gate

test-long: $(STAMP)  ## all other tests: many seeds, faults, and other tools; LONG=seeds runs one kind
	$(LONG_PYTEST) -m "$(LONG)"

NEED_BEANCOUNT := tests/books/test_journal.py tests/books/test_reports.py
NEWEST_PYTHON ?= python3.15
NEWEST        := .tools/newest

test-newest:  ## the quick tests and the `slow` ones on another Python, NEWEST_PYTHON=python3.15
	$(NEWEST_PYTHON) -m venv --clear $(NEWEST)
	$(NEWEST)/bin/python $(INSTALL) --upgrade pip
	$(NEWEST)/bin/python $(INSTALL) $(PROJECT) --group test
	PYTHONHASHSEED=0 $(NEWEST)/bin/python -m pytest $(IN_GROUPS) $(QUICK) $(addprefix --ignore=,$(NEED_BEANCOUNT)) \
		-m "not ($(HEAVY))"

coverage: $(STAMP)  ## list the lines that the quick tests never run; TESTS=tests/client runs all tests of a path instead
	$(PY) -m coverage erase
	-PYTHONHASHSEED=0 $(PY) -m coverage run -m pytest $(IN_GROUPS) $(or $(TESTS),$(QUICK))
	$(PY) -m coverage combine --quiet
	$(PY) -m coverage report

ON_WINDOWS := tests/windows tests/testing/test_banks.py tests/testing/test_faults.py tests/embedded/test_import_history.py

test-windows: $(STAMP)  ## embedded banks and the fixtures with a Python for Windows, under wine; needs root, debootstrap and micromamba
	tests/windows/wine.sh python -u -m pytest -p no:cacheprovider $(ON_WINDOWS)

e2e: $(STAMP)  ## only the tests that start real processes
	$(PY) -m pytest -m processes

demo: $(PROGRAM)  ## three real nodes, a killed leader, and the money still right
	.venv/bin/bankd demo --tour

bench-peers: $(STAMP)  ## the same work on PostgreSQL, etcd and this project; ROWS=one-caller,reads ROUNDS=3 SECONDS=2 choose
	$(PY) -m bench.compare.peers $(if $(ROWS),--rows $(ROWS)) $(if $(ROUNDS),--rounds $(ROUNDS)) $(if $(SECONDS),--seconds $(SECONDS))

# Each step is a module of bench/ that writes its own table. A step that fails does not stop the others.
STEPS := compare.peers compare.zones compare.embedded compare.old_bank compare.grpc_load features.tls features.connections features.webhooks features.options features.backup_wait scale.memory
PAGES := docs/reference/performance.md bench/README.md docs/operate/backup.md

performance: $(STAMP)  ## measure the tables of the manual again, and write them there (about 40 minutes, on a quiet machine); STEPS=scale.memory chooses
	@failed=; \
	for step in $(STEPS); do \
		echo "$$(date +%T) python -m bench.$$step"; \
		$(PY) -m bench.$$step --page $(PAGES) || failed="$$failed $$step"; \
	done; \
	$(PY) -m bench.readme README.md $(PAGES) || exit; \
	test -z "$$failed" || { echo "error: steps have failed. To repeat them: make performance STEPS='$${failed# }'" >&2; exit 1; }

# Seeds are drawn unless FROM says where to begin; SEEDS and HOURS both end it, whichever comes first. IN_PROCESS ignores HOURS.
# A seed that fails becomes a test: docs/internals/testing.md, "Keep a regression".
campaign: $(STAMP)  ## run fresh seeds until SEEDS=1000 or HOURS=2 are over; FROM=seed; MESH=1: meshes; IN_PROCESS=1: nodes and clients in one process
	$(if $(IN_PROCESS),$(PY) -m tests.faults.in_process $(or $(FROM),$$(date +%s)) $(or $(SEEDS),100),.venv/bin/bankd sim \
		$(if $(MESH),--mesh) $(if $(FROM),--from $(FROM)) $(if $(SEEDS),--count $(SEEDS)) $(if $(HOURS),--hours $(HOURS)))

faults: $(STAMP)  ## real processes under real faults for MINUTES=10, from SEED=1 on; needs root
	$(PY) -u -m tests.faults.processes $(if $(MINUTES),--minutes $(MINUTES)) $(if $(SEED),--seed $(SEED))

planted: $(STAMP)  ## search for every planted bug, and renew the table in tests/faults/planted_bugs/README.md
	$(PY) -m tests.faults.planted_bugs --all

FUZZ_TARGETS := $(basename $(notdir $(wildcard tests/fuzz/targets/[a-z]*.py)))

fuzz: $(STAMP)  ## fuzz each of our parsers for MINUTES=10 of CPU time; TARGET=log chooses one of tests/fuzz/targets
	$(PY) $(INSTALL) --group fuzz
	@status=0; for target in $(or $(TARGET),$(FUZZ_TARGETS)); do \
		$(PY) -m tests.fuzz $$target $(if $(MINUTES),--minutes $(MINUTES)) || status=1; done; exit $$status

clean:  ## remove everything that make made
	rm -rf .venv .mypy_cache .ruff_cache .pytest_cache .hypothesis dist $(SITE_TOOLS) $(NEWEST) .tools/coverage .tools/fuzz $(addprefix $(TYPESCRIPT)/,node_modules dist build)
	find bankd bankctl tests bench docs -name __pycache__ -type d -prune -exec rm -rf {} +
