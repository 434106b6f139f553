# GNU make. "make" alone lists the targets; CONTRIBUTING.md describes the test tiers.
#
# Only Go, git and make must be installed. The targets install missing Debian packages, as root or through sudo.

GO ?= $(or $(shell command -v go),/usr/local/go/bin/go)
BIN ?= bin/pgha
# The VERSION file names the release. In a git checkout the commit count is appended, so that each build sorts after the
# previous build.
VERSION ?= v$(shell cat VERSION)$(shell n=$$(git rev-list --count HEAD 2>/dev/null) && echo "-$$n-g$$(git describe --always --exclude '*' --dirty)")

# Shared flags let all targets reuse the build cache. Only the race detector needs others.
export CGO_ENABLED = 0
export GOFLAGS += -trimpath

# The release whose packages the demo, the tests and the benchmarks use, such as bookworm, trixie or testing. Without it they use the
# machine's own. Go always compiles on the machine itself. A variable of the environment with this common name has no effect.
SYSTEM =
MAIN_SYSTEM = trixie
ON_SYSTEM = $(if $(SYSTEM),"$(CURDIR)/bin/system" $(SYSTEM))

# The PostgreSQL version of the system, which is part of the names of extension packages.
CODENAME = $(or $(SYSTEM),$(shell sed -n 's/^VERSION_CODENAME=//p' /etc/os-release))
PG_MAJOR = $(or $(patsubst $(CODENAME):%,%,$(filter $(CODENAME):%,bookworm:15 trixie:17 noble:16)),18)
# Ubuntu packages Chromium only as a snap, which cannot use the tests' directories.
BROWSER_PACKAGE = $(if $(filter noble resolute,$(CODENAME)),,chromium)
# Earlier versions have JIT compilation in the package of the server.
JIT_PACKAGE = $(if $(filter 18,$(PG_MAJOR)),postgresql-18-jit)
# Debian packages for make test, and for all larger test targets.
TEST_PACKAGES = \
	postgresql patroni python3-etcd python3-dnspython python3-idna haproxy pgbouncer pgbackrest nftables \
	util-linux mount iproute2 procps e2fsprogs openssl ca-certificates locales postgresql-$(PG_MAJOR)-cron gcc libc6-dev $(JIT_PACKAGE)
FULL_PACKAGES = $(TEST_PACKAGES) \
	debootstrap systemd systemd-container dbus sslscan python3 python3-yaml \
	nmap openssh-server openssh-client debian-archive-keyring prometheus \
	python3-aiosmtpd slapd bsh gpg gpg-agent $(CLIENT_PACKAGES)
# The drivers and compilers of tests/kit/clients.
CLIENT_PACKAGES = \
	libpq-dev python3-psycopg2 python3-psycopg python3-asyncpg python3-sqlalchemy python3-django ruby ruby-activerecord ruby-pg \
	default-jdk-headless libpostgresql-jdbc-java libhikaricp-java libslf4j-java nodejs

EXTENDED_PACKAGES = $(FULL_PACKAGES) \
	ansible-core etcd-server $(BROWSER_PACKAGE) postgresql-$(PG_MAJOR)-postgis-3 postgresql-$(PG_MAJOR)-partman xfsprogs $(VM_PACKAGES) \
	$(if $(filter $(MAIN_SYSTEM),$(CODENAME)),$(OTHER_PROGRAMS))
# The programs of TestOtherPrograms. Debian 12 lacks ntfy and pgvector.
OTHER_PROGRAMS = \
	barman samba-ad-dc samba-ad-provision ntfy postgresql-$(PG_MAJOR)-pgvector prometheus-alertmanager nagios-nrpe-server nagios-nrpe-plugin sudo
# Packages for booting a virtual machine.
VM_PACKAGES = qemu-system-x86 seabios busybox-static kmod

# Only steps that need root use sudo; compiling does not.
SUDO := $(if $(filter 0,$(shell id -u)),,sudo)
GO_BIN = $(shell $(GO) env GOROOT)/bin
PRIVILEGED = $(if $(SUDO),"$(CURDIR)/tests/tools/privileged.sh" "$(GO_BIN)")
# AS_ROOT runs a command as root on the system, with go in its PATH.
AS_ROOT = $(or $(PRIVILEGED),env PATH="$(GO_BIN):$$PATH") $(ON_SYSTEM)
ROOT_EXEC = -exec '$(PRIVILEGED) "$(CURDIR)/tests/tools/cputime.sh" $(ON_SYSTEM) $(ON_POSTGRES)'

# Results are not cached, because go cannot know which other programs a test runs. make lint runs vet.
GO_TEST = env PGHA_BIN=$(abspath $(BIN)) $(GO) test -count=1 -vet=off -timeout 60m $(ROOT_EXEC)
ALL_TAGS = full,extended

# The number of clusters that run at once.
LANES ?= 3
# tests/tools/runner/tiers.go selects the tests of each tier. ONLY and EXCEPT name directories below tests/suites.
run_tier = bin/runner -tier $(1) -lanes $(LANES) -only '$(ONLY)' -except '$(EXCEPT)' $(GO_TEST)

# The three files that are older than the Python checks are exempt.
PYTHON = $(filter-out ./assets/patroni_hook.py ./assets/patroni_launcher.py ./tests/suites/applications/testdata/psycopg.py,\
	$(shell find . -name '*.py' -not -path './.git/*' -not -path './.cache/*'))
PYTHON_SOURCE = $(shell printf '%s\n' $(PYTHON) | grep -Ev '/(tests|testdata)/|/test_[^/]*$$|_test\.py$$')

.DEFAULT_GOAL := help
.PHONY: help install package release build demo unit test test-slow test-full test-clusters test-extended scenario race ubuntu newest major soak endurance lifetime churn recovery scan bench fuzz \
	broken-hosts azure host-events sites drill screenshot go-version system test-deps full-deps extended-deps deps \
	check fmt-check compile-tests lint lint-python lint-workflows vulncheck clean

help: ## show this list
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  make %-14s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

BUILD_FLAGS = -tags urfave_cli_no_docs -buildvcs=false -ldflags '-s -w -X pgha/api.Version=$(VERSION)'

build: go-version ## build bin/pgha, one static binary
	$(GO) build $(BUILD_FLAGS) -o $(BIN) ./cmd/pgha
	@LC_ALL=C ldd $(BIN) 2>&1 | grep -Eq 'not a dynamic|statically' || { echo "$(BIN) is not static" >&2; exit 1; }

install: build ## install bin/pgha as /usr/local/bin/pgha
	$(SUDO) install -D -m 755 $(BIN) $(DESTDIR)/usr/local/bin/pgha

# arm64 as well: make package ARCH=arm64
ARCH ?= $(shell $(GO) env GOARCH)

package: ## build a Debian package in dist/ (ARCH, MAINTAINER)
	@GOARCH=$(ARCH) $(MAKE) --no-print-directory build BIN=dist/pgha-$(VERSION)-linux-$(ARCH)
	@GOARCH= $(GO) build -buildvcs=false -o bin/manual ./cmd/pgha
	@packaging/build dist/pgha-$(VERSION)-linux-$(ARCH) $(VERSION) $(ARCH) bin/manual

release: ## build release artifacts in dist/: binaries, packages, an apt repository, checksums (GPG_KEY, MAINTAINER)
	@rm -rf dist
	@for arch in amd64 arm64; do $(MAKE) --no-print-directory package ARCH=$$arch || exit; done
	@$(GO) run ./packaging/sbom dist/pgha-$(VERSION)-linux-amd64 $(VERSION) > dist/pgha-$(VERSION).cdx.json
	@packaging/index dist
	@cd dist && sha256sum pgha* > SHA256SUMS && if [ "$$GPG_KEY" ]; then gpg --batch --yes -u "$$GPG_KEY" --armor --detach-sign SHA256SUMS; fi && ls -l

demo: build system ## start a three-node cluster on this machine and kill its primary (SYSTEM)
	@$(AS_ROOT) $(BIN) demo --yes

screenshot: extended-deps build ## save the web page after a real failover as docs/images/failover.png
	@mkdir -p docs/images
	PGHA_FAILOVER_IMAGE=$(abspath bin/failover.png) $(GO_TEST) -tags $(ALL_TAGS) -v -run '^TestFailoverScreenshot$$' ./tests/suites/operations
	cp bin/failover.png docs/images/failover.png

unit: go-version ## run go test ./... without privileges; root runs it as the user nobody
	tests/tools/unprivileged.sh $(GO) test ./...

test: test-deps build bin/runner ## run the unit tests, the quick integration tests and the smoke tests of a cluster (SYSTEM)
	@$(call run_tier,test)

test-slow: test-deps build bin/runner ## run the slow integration tests: Patroni, backups, restores, an upgrade from the release (SYSTEM)
	@$(call run_tier,slow)

test-full: deps build bin/runner ## run the cluster suites, the race detector, booted hosts and a major upgrade (SYSTEM, ONLY, EXCEPT)
	@$(call run_tier,full)

test-clusters: deps build bin/runner ## run only the cluster suites of make test-full (SYSTEM, ONLY, EXCEPT)
	@$(call run_tier,clusters)

POSTGRES_PARTS = extended-postgres-14 extended-postgres-16
EXTENDED_PARTS = extended-scenarios extended-alone extended-race-daemon extended-kernels extended-newest extended-oldest $(POSTGRES_PARTS)
.PHONY: $(EXTENDED_PARTS)

# The parts must not overlap, and a failure must not hide the results of the later parts.
test-extended: ## run the extended tests on Debian 13 (SYSTEM), two other systems, PostgreSQL 14 and 16, Debian's kernels, and make unit
	@$(MAKE) --no-print-directory --keep-going --jobs=1 $(EXTENDED_PARTS) unit

extended-scenarios extended-alone extended-race-daemon: SYSTEM = $(MAIN_SYSTEM)
$(POSTGRES_PARTS): override SYSTEM = $(MAIN_SYSTEM)
extended-newest: override SYSTEM = testing
extended-oldest: override SYSTEM = bookworm
# A cluster's test fails if one of its daemons has reported a data race.
extended-race-daemon: private BIN = bin/pgha-race
extended-race-daemon: bin/pgha-race

# Each part calls make for its packages: a prerequisite would be made only once, for the first system.
PART_DEPS = extended-deps
extended-newest $(POSTGRES_PARTS): PART_DEPS = test-deps
extended-oldest: PART_DEPS = full-deps
# micromamba is not visible inside a SYSTEM. Without it only TestDeletedBackups fails, so the other tests still run.
extended-scenarios: .cache/minio/installed
.cache/minio/installed:
	-tests/tools/minio.sh
$(POSTGRES_PARTS): ON_POSTGRES = "$(CURDIR)/tests/tools/postgres.sh" $(@:extended-postgres-%=%)
$(POSTGRES_PARTS): extended-%: .cache/%/installed
.cache/postgres-%/installed:
	tests/tools/postgres.sh $*
$(EXTENDED_PARTS): extended-%: build bin/runner
	@$(MAKE) --no-print-directory $(PART_DEPS) SYSTEM=$(SYSTEM)
	@$(call run_tier,$*) -timeout 4h

scenario: bin/runner ## run one test or scenario of any tier: NAME=TestThree/witness_lost (SYSTEM)
	@level=$$(bin/runner -scenario "$$NAME" -level) && $(MAKE) --no-print-directory $$level-deps build
	@bin/runner -scenario "$$NAME" $(GO_TEST)

race: deps bin/runner ## test all packages with the race detector
	@$(call run_tier,race)

# Always built: go knows which sources have changed.
bin/runner bin/system: bin/%: go-version
	@$(GO) build -buildvcs=false -o $@ ./tests/tools/$*

bin/pgha-race: go-version
	CGO_ENABLED=1 $(GO) build -race $(BUILD_FLAGS) -o $@ ./cmd/pgha

bin/install-packages: go-version
	@$(GO) build -buildvcs=false -o $@ ./tests/tools/packages

# An old Go, such as Debian 12's, would only report a syntax error in go.mod. Go 1.21 and later download the right version.
go-version:
	@$(GO) list -m >/dev/null || \
		{ echo "pgha needs Go $$(sed -n 's/^go //p' go.mod) or newer: see https://go.dev/doc/install, or set GO=/path/to/go" >&2; exit 1; }

drill: deps build ## compare the drill with an independent client, and run it with other settings; needs an idle machine
	$(GO_TEST) -tags $(ALL_TAGS) -v -run '^TestDrill(Accuracy|Variants)' ./tests/suites/drill

sites: deps build ## run all tests and faults of a second site
	$(GO_TEST) -tags $(ALL_TAGS) -timeout 3h -v ./tests/suites/sites
	$(GO_TEST) -tags $(ALL_TAGS) -v -run 'TestFaults/site-' ./tests/suites/faults
	$(GO_TEST) -tags $(ALL_TAGS) -p 1 -v -run 'WithSites|SiteMove|WithRemoteNode' ./tests/suites/notify ./tests/suites/systemd ./tests/suites/major

# noble is Ubuntu 24.04, resolute is 26.04.
UBUNTU ?= noble

ubuntu: extended-deps build ## test booted hosts with Ubuntu's packages (UBUNTU); needs Ubuntu's mirror and keyring
	PGHA_SUITE=$(UBUNTU) $(GO_TEST) -tags $(ALL_TAGS) -v ./tests/suites/systemd/...

newest: deps build ## test the programs of Debian testing in the sandbox, on booted hosts
	PGHA_SUITE=testing $(GO_TEST) -tags $(ALL_TAGS) -v -run TestManagedPrograms ./tests/suites/systemd

host-events: deps build ## pause hosts after a notice from a stand-in for Azure, and measure the clients' waits
	$(GO_TEST) -tags $(ALL_TAGS) -v -run TestHostPause ./tests/suites/hostevents

# Any two PostgreSQL versions in Debian; 18 comes from testing.
FROM ?= 15
TO ?= 17

major: deps build ## upgrade from PostgreSQL 15 (FROM) to 17 (TO), roll back and upgrade again, under writes
	PGHA_FROM=$(FROM) PGHA_TO=$(TO) $(GO_TEST) -tags $(ALL_TAGS) -v ./tests/suites/major

# A run takes hours; ROUNDS=1 injects each fault once.
ROUNDS ?= 20
# The number of gate simulation schedules. Each run uses new seeds.
SCHEDULES ?= 5000000

# The lifetime test: the first seed, the number of seeds, the steps of each, and the test restores between two steps.
SEED ?= $(shell date +%s)
SEEDS ?= 20
STEPS ?= 20
PROBES ?= 3

lifetime: deps build ## check random sequences of failures, backups and restores against a model (SEED, SEEDS, STEPS)
	PGHA_SEED=$(SEED) PGHA_SEEDS=$(SEEDS) PGHA_STEPS=$(STEPS) PGHA_PROBES=$(PROBES) \
		$(GO_TEST) -tags $(ALL_TAGS) -timeout 48h -v -run TestLifetime ./tests/suites/lifetime
	$(GO_TEST) -tags $(ALL_TAGS) -v -run TestNotifyTargetsAfterRecovery ./tests/suites/notify

# A version of tests/tools/postgres.sh; empty for that of the system.
POSTGRES =

churn: ON_POSTGRES = $(if $(POSTGRES),"$(CURDIR)/tests/tools/postgres.sh" $(POSTGRES))
churn: deps build $(if $(POSTGRES),.cache/postgres-$(POSTGRES)/installed) ## compare rows after generated statements during a rejoin and a backup (SEED, SEEDS, POSTGRES)
	PGHA_SEED=$(SEED) PGHA_SEEDS=$(SEEDS) $(GO_TEST) -tags $(ALL_TAGS) -timeout 12h -v -run TestFileChurn ./tests/suites/backups

recovery: deps build ## break clusters, and recover them only as pgha status advises (STATES: seeds or names)
	PGHA_STATES="$(STATES)" $(GO_TEST) -tags $(ALL_TAGS) -timeout 48h -v -run TestRecoveryStates ./tests/suites/recovery

# The cases of make broken-hosts: a regular expression, the part of them to run, and the directory of the results.
CASES ?=
SHARD ?= 1/1
RESULTS ?= bin/broken-hosts

broken-hosts: deps build ## break each file, package, unit, port and role of booted hosts, and follow pgha status (CASES, SHARD, RESULTS)
	PGHA_CASES='$(value CASES)' PGHA_SHARD=$(SHARD) PGHA_RESULTS=$(abspath $(RESULTS)) \
		$(GO_TEST) -tags $(ALL_TAGS) -timeout 48h -v -run TestBrokenHosts ./tests/suites/systemd

MINUTES ?= 120

endurance: deps build ## repeat faults and routine work on the same daemons, and record their memory and descriptors (MINUTES)
	PGHA_MINUTES=$(MINUTES) $(GO_TEST) -tags $(ALL_TAGS) -timeout 0 -v -run TestEndurance ./tests/suites/faults

soak: deps build endurance lifetime ## run make endurance and make lifetime, inject every fault 20 times (ROUNDS), write docs/design/FAULTS.md
	PGHA_SCHEDULES=$(SCHEDULES) PGHA_FIRST=$$(date +%s)00000 $(GO) test -tags full -timeout 48h -v -run Simulation ./internal/gate
	PGHA_BIN=$(abspath $(BIN)) PGHA_SOAK=$(ROUNDS) CGO_ENABLED=1 $(GO) test -tags full -race -timeout 48h $(ROOT_EXEC) -v -run TestFaults ./tests/suites/faults
	PGHA_BIN=$(abspath $(BIN)) PGHA_TIMES=$(ROUNDS) $(GO) test -tags full -timeout 12h $(ROOT_EXEC) -v -run TestInstant ./tests/suites/faults
	PGHA_BIN=$(abspath $(BIN)) PGHA_SOAK=$(ROUNDS) CGO_ENABLED=1 $(GO) test -tags full -race -timeout 2h $(ROOT_EXEC) -v -run TestThree ./tests/suites/bootstrap
	PGHA_BIN=$(abspath $(BIN)) PGHA_SOAK=$(ROUNDS) $(GO) test -tags full -timeout 2h $(ROOT_EXEC) -v -run TestSwitchover ./tests/suites/operations

# Debian releases to scan. Scans are slow because the CPU is emulated.
SUITES ?= bookworm trixie

scan: deps build ## run a cluster on hardened hosts; scan with OpenSCAP and Lynis before and after; write docs/reference/HARDENING.md
	$(GO_TEST) -tags $(ALL_TAGS) -v -run HardenedHosts ./tests/suites/systemd
	@$(SUDO) bin/install-packages $(VM_PACKAGES) openssh-client
	$(GO) build -buildvcs=false -o bin/scan ./tests/tools/scan
	@set -e; for suite in $(SUITES); do \
		$(SUDO) env PGHA_SUITE=$$suite PGHA_BIN=$(abspath $(BIN)) PGHA_CACHE=$(PGHA_CACHE) bin/scan; \
	done

# Additional packages for the benchmark baseline.
BENCH_PACKAGES = etcd-server postgresql-contrib
# The rows to measure and the runs per row: see docs/design/BENCHMARKS.md.
ROWS ?=
RUNS ?= $(if $(filter cloud% growth%,$(ROWS)),1,3)
# BUILD=no measures the existing binary. Each result changes the manual in it, so a new build would be another one.
BUILD = yes

bench: deps $(if $(filter no,$(BUILD)),,build) ## measure outages and costs of pgha and of Debian's packages (ROWS, RUNS); write docs/design/BENCHMARKS.md
ifeq ($(ROWS),major)
# This row uses its own hosts and only prints its result.
	$(GO_TEST) -tags $(ALL_TAGS) -run '^$$' -bench Pause -benchtime $(RUNS)x ./tests/suites/major
else ifeq ($(ROWS),verify)
	$(GO_TEST) -tags $(ALL_TAGS) -run '^$$' -bench Verification -benchtime $(RUNS)x ./tests/suites/backups
else ifeq ($(ROWS),sftp)
	$(GO_TEST) -tags $(ALL_TAGS) -run '^$$' -bench SFTPBackup -benchtime $(RUNS)x ./tests/suites/backups
else ifeq ($(ROWS),import)
	$(GO_TEST) -tags $(ALL_TAGS) -run '^$$' -bench Comparison -benchtime $(RUNS)x ./internal/ops/dbimport
else
	@$(AS_ROOT) bin/install-packages $(BENCH_PACKAGES)
	$(GO) build -buildvcs=false -o bin/bench ./tests/tools/bench
	@$(AS_ROOT) env PGHA_BIN=$(abspath $(BIN)) \
		ROWS="$(ROWS)" RUNS=$(RUNS) SYSTEMS="$(SYSTEMS)" PROFILE="$(PROFILE)" KEEP=$(KEEP) bin/bench
endif

azure: ## validate contrib/azure and plan it with a mocked provider; needs tofu or micromamba
	tests/tools/azure.sh

FUZZTIME ?= 30s

fuzz: system ## fuzz each decoder of external input for FUZZTIME
	@set -e; for dir in $$(grep -rlE '^func Fuzz' --include='*_test.go' . | xargs -n 1 dirname | sort -u); do \
		for name in $$(grep -ohE '^func Fuzz[A-Za-z0-9]+' $$dir/*_test.go | cut -d ' ' -f 2); do \
			echo "$$dir $$name"; \
			$(GO) test -tags full $(ROOT_EXEC) -run '^$$' -fuzz "^$$name$$" -fuzztime $(FUZZTIME) $$dir; \
		done; \
	done

deps: full-deps ## install the Debian packages of make test and make test-full (SYSTEM)

test-deps: DEBIAN_PACKAGES = $(TEST_PACKAGES)
full-deps: DEBIAN_PACKAGES = $(FULL_PACKAGES)
extended-deps: DEBIAN_PACKAGES = $(EXTENDED_PACKAGES)
test-deps full-deps extended-deps: system
	@echo "These Debian packages are needed$(if $(SYSTEM), in the system $(SYSTEM)), and are installed if missing: $(DEBIAN_PACKAGES)" | fold -s
	@$(MAKE) --no-print-directory bin/install-packages
	@$(AS_ROOT) bin/install-packages $(DEBIAN_PACKAGES)

ifneq ($(SYSTEM),)
system: bin/system bin/install-packages
	@$(SUDO) bin/install-packages debootstrap debian-archive-keyring
	@$(PRIVILEGED) bin/system $(SYSTEM)
endif

check: go-version fmt-check compile-tests lint lint-python lint-workflows ## check the format, compile and lint all test tiers

fmt-check:
	@out=$$(find . -name '*.go' -not -path './.*' -exec $(GO_BIN)/gofmt -l {} +); \
	if [ -n "$$out" ]; then echo "not formatted by gofmt:" >&2; echo "$$out" >&2; exit 1; fi

# Each tier must compile without the files of the higher ones. make lint runs vet's analyzers, once, on the files of all tiers.
compile-tests: ## compile the tests of each tier
	@set -e; for tags in '' integration full $(ALL_TAGS); do $(GO) list -export -test -tags "$$tags" ./... >/dev/null; done

# Less garbage collection saves CPU time, both in building the linter and in running it.
lint: export GOGC = 400
lint: export GOMEMLIMIT = 4GiB
lint: ## run vet's analyzers and the other Go linters; the first run builds them
	$(GO) tool -modfile=.ci/tools/go.mod golangci-lint run

lint-python: bin/install-packages ## run flake8 on Python files, and mypy on those that are not tests
	$(if $(PYTHON),$(SUDO) bin/install-packages flake8 mypy && /usr/bin/flake8 --max-line-length 140 $(PYTHON))
	$(if $(PYTHON_SOURCE),/usr/bin/mypy --strict --cache-dir .cache/mypy $(PYTHON_SOURCE))

lint-workflows: ## check the GitHub Actions workflows
	$(GO) tool -modfile=.ci/tools/actionlint/go.mod actionlint .github/workflows/*.yml

# Not part of make check: its result changes without a commit, and it needs Go's online database of vulnerabilities.
vulncheck: go-version ## list the known vulnerabilities in the Go code that pgha calls
	$(GO) tool -modfile=.ci/tools/govulncheck/go.mod govulncheck -tags urfave_cli_no_docs ./cmd/pgha

clean: ## remove build output and test caches
	$(SUDO) rm -rf bin .cache /var/cache/pgha-tests
