# GNU make. "make" alone tells what there is.
#
# Nothing has to be installed by hand but Go, git and make on Debian: demo and
# test install the Debian packages that they miss, as root or through sudo.

GO ?= $(or $(shell command -v go),/usr/local/go/bin/go)
BIN ?= bin/pgha
# A release is what VERSION says; what is built between two has the number of commits, too,
# so that each is newer than the one before. Outside of git there is none to tell.
VERSION ?= v$(shell cat VERSION)$(shell n=$$(git rev-list --count HEAD 2>/dev/null) && echo "-$$n-g$$(git describe --always --exclude '*' --dirty)")

# All is compiled in one way, and so only once; the race detector alone wants another.
export CGO_ENABLED = 0
export GOFLAGS += -trimpath

# What the tests run, beside what the Go programs among them bring along.
TEST_PACKAGES = \
	postgresql patroni python3-etcd python3-dnspython python3-idna haproxy pgbouncer pgbackrest nftables \
	debootstrap systemd systemd-container dbus util-linux mount iproute2 procps \
	sslscan openssl ca-certificates python3 python3-yaml gcc libc6-dev e2fsprogs \
	nmap openssh-server openssh-client ansible-core chromium prometheus locales \
	python3-psycopg2 libpostgresql-jdbc-java bsh nodejs

# Beside them, what it takes to boot a virtual machine.
SCAN_PACKAGES = qemu-system-x86 seabios openssh-client

# As a user, only what needs it runs as root: compiling does not.
SUDO := $(if $(filter 0,$(shell id -u)),,sudo)
ROOT_EXEC := $(if $(SUDO),-exec 'sudo -E')

# Room for two cores that whole clusters share; a run that hangs shows its
# goroutines. make test has vetted all before. No result is kept: go cannot know what
# other programs a test runs, and would take a minute to note what files it reads.
GO_TEST = $(GO) test -count=1 -vet=off -timeout 60m $(ROOT_EXEC)
# The schedules of the gate's simulation are many, and have no goroutines to race.
PLAYED = Simulation|Mutations
# With a summary at its end; bin/NAME.log has the whole output.
RUN_TESTS = bin/runner bin/$(1).log $(GO_TEST)
# The packages with tests of their own, and what they are made of. The race detector's
# compiler takes minutes for etcd: it looks at packages with that in make race.
UNIT = $(GO) list -test -f '{{.ImportPath}} {{.Deps}}' ./... | sed -n 's/\.test / /p' | grep -Ev '^pgha/tests/(major|systemd|day2|backups|upgrade|ordinary|e2e|security|faults) '
# Nor does it earn its time where one goroutine reads files or waits for another program.
PLAIN = go.etcd.io/|^pgha/(assets|assets/grafana|haproxy|harden|pgbackrest|pgbouncer|sqladmin|systemd|tests/deps)[[:space:]]
# In an order in which so many at once end together.
LANES ?= 4
SCENARIOS = ./tests/e2e ./tests/day2 ./tests/systemd ./tests/security ./tests/ordinary ./tests/backups ./tests/faults ./tests/upgrade

LINT = $(GO) tool -modfile=tools/go.mod golangci-lint

.DEFAULT_GOAL := help
.PHONY: help install package release build demo test debian13 major soak scan bench unit race scenarios deps fuzz check fmt-check vet lint clean

help: ## show this list
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  make %-10s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

build: ## build bin/pgha, one static binary
	$(GO) build -tags urfave_cli_no_docs -buildvcs=false -ldflags '-s -w -X pgha/api.Version=$(VERSION)' -o $(BIN) ./cmd/pgha
	@LC_ALL=C ldd $(BIN) 2>&1 | grep -Eq 'not a dynamic|statically' || { echo "$(BIN) is not static" >&2; exit 1; }

install: build ## install bin/pgha as /usr/local/bin/pgha
	$(SUDO) install -D -m 755 $(BIN) $(DESTDIR)/usr/local/bin/pgha

# arm64 as well: make package ARCH=arm64
ARCH ?= $(shell $(GO) env GOARCH)

package: ## make a Debian package in dist/ (ARCH, MAINTAINER)
	@GOARCH=$(ARCH) $(MAKE) --no-print-directory build BIN=dist/pgha-$(VERSION)-linux-$(ARCH)
	@GOARCH= $(GO) build -buildvcs=false -o bin/manual ./cmd/pgha
	@packaging/build dist/pgha-$(VERSION)-linux-$(ARCH) $(VERSION) $(ARCH) bin/manual

release: ## make what is published, in dist/: programs, packages, an apt repository, checksums (GPG_KEY, MAINTAINER)
	@rm -rf dist
	@for arch in amd64 arm64; do $(MAKE) --no-print-directory package ARCH=$$arch || exit; done
	@$(GO) run ./packaging/sbom dist/pgha-$(VERSION)-linux-amd64 $(VERSION) > dist/pgha-$(VERSION).cdx.json
	@packaging/index dist
	@cd dist && sha256sum pgha* > SHA256SUMS && if [ "$$GPG_KEY" ]; then gpg --batch --yes -u "$$GPG_KEY" --armor --detach-sign SHA256SUMS; fi && ls -l

demo: build ## bring up a real three-node cluster on this machine and pull its primary's plug
	$(SUDO) $(BIN) demo --yes

test: deps build vet bin/runner ## install what the tests need and run them all
# Whole clusters wait for much of their time: the packages' tests have what they leave,
# and a third of a share if nothing is left: on less, the programs that they run time out.
	@$(MAKE) --no-print-directory -j 2 UNDER='nice -n 5' unit scenarios

unit: bin/runner ## test the packages
# Four at once: some compile while others wait.
	CGO_ENABLED=1 $(UNDER) $(call RUN_TESTS,unit-race) -race -p 4 -skip '$(PLAYED)' $$($(UNIT) | grep -Ev '$(PLAIN)' | cut -d ' ' -f 1)
	$(UNDER) $(call RUN_TESTS,unit) -p 4 $$($(UNIT) | grep -E '$(PLAIN)' | cut -d ' ' -f 1)
	$(UNDER) $(GO) test -timeout 30m -v -run '$(PLAYED)' ./gate

race: deps bin/runner ## test the packages, all of them with the race detector
	CGO_ENABLED=1 $(call RUN_TESTS,race) -race -p 4 $$($(UNIT) | cut -d ' ' -f 1)

# Built each time: go knows what has changed.
bin/runner: FORCE
	@$(GO) build -buildvcs=false -o $@ ./tests/runner

FORCE:

# What runs in them is the program as it is shipped, compiled already; the race
# detector would see the clients alone. Four packages at once keep two cores busy;
# where room to spare matters more, LANES=2.
# Clusters on hardened hosts take longest: make scan does them. What has two releases of
# Debian is for make debian13.
scenarios: build bin/runner ## test whole clusters and booted hosts
	PGHA_BIN=$(abspath $(BIN)) $(call RUN_TESTS,scenarios) -p $(LANES) -skip 'HardenedHosts|TwoReleases|TestOrdinary/.*/another_release' $(SCENARIOS)

debian13: deps build ## test booted hosts on Debian 13, and two data nodes with different releases' C library
	PGHA_SUITE=trixie PGHA_BIN=$(abspath $(BIN)) $(GO_TEST) -v ./tests/systemd/...
	PGHA_BIN=$(abspath $(BIN)) $(GO_TEST) -v -run 'TestOrdinary/successor/another_release' ./tests/ordinary

# Any two that Debian has: 18 comes from its testing release.
FROM ?= 15
TO ?= 17

major: deps build ## upgrade a cluster from PostgreSQL 15 (FROM) to 17 (TO), back, and there again, under writes
	PGHA_FROM=$(FROM) PGHA_TO=$(TO) PGHA_BIN=$(abspath $(BIN)) $(GO_TEST) -v ./tests/major

# A run takes hours: ROUNDS=1 does each fault once.
ROUNDS ?= 20
# of the gate's simulation, with seeds that no run has had before
SCHEDULES ?= 5000000

soak: deps build ## do every fault 20 times (ROUNDS) and write docs/FAULTS.md
	PGHA_SCHEDULES=$(SCHEDULES) PGHA_FIRST=$$(date +%s)00000 $(GO) test -timeout 48h -v -run Simulation ./gate
	PGHA_BIN=$(abspath $(BIN)) PGHA_SOAK=$(ROUNDS) CGO_ENABLED=1 $(GO) test -race -timeout 48h $(ROOT_EXEC) -v -run TestFaults ./tests/faults
	PGHA_BIN=$(abspath $(BIN)) PGHA_TIMES=$(ROUNDS) $(GO) test -timeout 12h $(ROOT_EXEC) -v -run TestInstant ./tests/faults
	PGHA_BIN=$(abspath $(BIN)) PGHA_SOAK=$(ROUNDS) CGO_ENABLED=1 $(GO) test -race -timeout 2h $(ROOT_EXEC) -v -run TestThree ./tests/e2e
	PGHA_BIN=$(abspath $(BIN)) PGHA_SOAK=$(ROUNDS) $(GO) test -timeout 2h $(ROOT_EXEC) -v -run TestSwitchover ./tests/day2

# It takes long, as the processor is emulated.
SUITES ?= bookworm trixie

scan: deps build ## run a cluster on hardened hosts; let OpenSCAP and Lynis look before and after; write docs/HARDENING.md
	PGHA_BIN=$(abspath $(BIN)) $(GO_TEST) -v -run HardenedHosts ./tests/systemd
	@$(SUDO) bin/install-packages $(SCAN_PACKAGES)
	$(GO) build -buildvcs=false -o bin/scan ./tests/scan
	@set -e; for suite in $(SUITES); do \
		$(SUDO) env PGHA_SUITE=$$suite PGHA_BIN=$(abspath $(BIN)) PGHA_CACHE=$(PGHA_CACHE) bin/scan; \
	done

# Beside the tests' packages, what pgha is measured against.
BENCH_PACKAGES = etcd-server postgresql-contrib
# Which rows, and how often each: see docs/BENCHMARKS.md.
ROWS ?=
RUNS ?= 5

bench: deps build ## measure outages and costs of pgha and of Debian's packages (ROWS, RUNS); write docs/BENCHMARKS.md
ifeq ($(ROWS),major)
# On hosts of its own, and for the terminal alone.
	PGHA_BIN=$(abspath $(BIN)) $(GO_TEST) -run '^$$' -bench Pause -benchtime $(RUNS)x ./tests/major
else
	@$(SUDO) bin/install-packages $(BENCH_PACKAGES)
	$(GO) build -buildvcs=false -o bin/bench ./tests/bench
	@$(SUDO) env PGHA_BIN=$(abspath $(BIN)) ROWS="$(ROWS)" RUNS=$(RUNS) SYSTEMS="$(SYSTEMS)" PROFILE="$(PROFILE)" KEEP=$(KEEP) SIZE=$(SIZE) bin/bench
endif

FUZZTIME ?= 30s

fuzz: ## feed each decoder of what others send with made-up input for FUZZTIME
	@set -e; for dir in $$(grep -rlE '^func Fuzz' --include='*_test.go' . | xargs -n 1 dirname | sort -u); do \
		for name in $$(grep -ohE '^func Fuzz[A-Za-z0-9]+' $$dir/*_test.go | cut -d ' ' -f 2); do \
			echo "$$dir $$name"; \
			$(GO) test $(ROOT_EXEC) -run '^$$' -fuzz "^$$name$$" -fuzztime $(FUZZTIME) $$dir; \
		done; \
	done

deps: ## install the Debian packages that the tests need
	@$(GO) build -buildvcs=false -o bin/install-packages ./tests/packages
	@$(SUDO) bin/install-packages $(TEST_PACKAGES)

check: fmt-check vet lint ## format, vet and lint

fmt-check:
	@out=$$(find . -name '*.go' -not -path './.*' -exec gofmt -l {} +); \
	if [ -n "$$out" ]; then echo "not formatted by gofmt:" >&2; echo "$$out" >&2; exit 1; fi

vet: ## run go vet
	$(GO) vet ./...

lint: ## run the linters; the first run builds them
	$(LINT) run

clean: ## remove what the build and the tests keep
	$(SUDO) rm -rf bin .cache /var/cache/pgha-tests
