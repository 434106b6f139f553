package main

import (
	"maps"
	"slices"
)

// The directories below suitesDir start real clusters.
const (
	suitesDir     = "tests/suites/"
	clusterSuites = suitesDir + "..."
	smokeSuite    = suitesDir + "smoke"
	upgradeSuite  = suitesDir + "upgrade"
)

// longestSuites start first, in this order, so that the lanes end together.
var longestSuites = []string{
	"recovery", "operations", "systemd", "backups", "applications", "faults", "bootstrap", "security", "pairs", "sites", "major", "powercut",
}

// These lists name directories and top-level tests.
var (
	// slowPackages have integration tests that would keep make test from ending within ten minutes. make test-slow runs these.
	slowPackages = []string{
		upgradeSuite, "internal/ops/backup/...", "internal/ops/dbimport", "internal/ops/restore/...", "internal/pg/datacheck",
		"internal/pg/patroni", "internal/pg/pgbackrest", "internal/pg/pgbouncer", "internal/pg/postgres/tablerestore",
	}
	// sequentialPackages have little concurrent code of their own, or spend their time in etcd or bcrypt. Only make race checks them
	// for data races.
	sequentialPackages = []string{
		"api", "assets", "assets/grafana", "cmd/pgha", "docs", "embedded", "systemd",
		"tests/checks/deps", "tests/checks/etcd", "tests/checks/recoverymodel",
		"tests/kit/clients", "tests/kit/clustertest", "tests/kit/testbed", "tests/tools/bench", "tests/tools/scan",
		"internal/host/harden", "internal/lab/demobed", "internal/model/cluster", "internal/model/config", "internal/node/install",
		"internal/pg/haproxy", "internal/pg/pgbackrest", "internal/pg/pgbouncer", "internal/pg/sqladmin",
		"internal/ui/bundle", "internal/ui/doctor", "internal/ui/watch", "internal/ui/web",
	}
	// simulatingPackages have long simulations at the level full, which are too slow for the race detector.
	simulatingPackages = []string{"internal/gate", "internal/node/selffence"}
	// aloneTests measure short waits or starve other tests.
	aloneTests = []string{"TestDrillAccuracy", "TestHostPauseWait", "TestEveryCPUFault"}
	// kernelTests boot an emulated machine.
	kernelTests = []string{"tests/checks/kernels"}
	// debian12Tests cannot run on a later system. The first replaces a part of it with that of Debian 13. The second needs two minor
	// versions of PostgreSQL, and each point release of a current Debian removes the older one.
	debian12Tests = []string{"TestCollationOfAnotherRelease", "TestMinorUpdate"}
	// faultTests inject every fault that does not starve other tests.
	faultTests  = []string{"TestFailover", "TestEveryFault", "TestEverySiteFault", "TestForcedFailoverAfterRollback"}
	poolerTests = []string{"TestPooledClients", "TestPoolerOfRelease", "internal/pg/pgbouncer"}
)

// group is the part of a tier that one go test command runs. The groups of a tier run concurrently.
type group struct {
	log      string
	tests    catalog
	parallel int // the number of packages that run at once
	race     bool
	noRetry  bool
}

// tiers returns the groups of each tier. lanes is the number of clusters that may run at once. The Makefile chooses a tier's system.
func tiers(all catalog, lanes int) map[string][]group {
	// The race detector would see only the clients of a cluster. The tier race-daemon runs on a daemon that is built with it.
	packages := all.except(clusterSuites).at(unit, integration, full)
	withoutRace := slices.Concat(sequentialPackages, simulatingPackages)
	// A failure in concurrent code may depend on scheduling. Only such tests are retried in make test and make test-slow.
	concurrent := packages.except(sequentialPackages...).at(unit, integration)
	predictable := all.only(append([]string{clusterSuites}, sequentialPackages...)...).at(unit, integration)
	scenarios := all.at(extended).except(slices.Concat(aloneTests, kernelTests, debian12Tests)...)
	newest := all.only(slices.Concat(faultTests, []string{smokeSuite, "TestPatchOrder"})...)
	// Several patches to Patroni apply only to Debian 12's version.
	oldest := all.only(slices.Concat(faultTests, poolerTests, debian12Tests, []string{"internal/pg/patroni"})...)
	clusters := group{log: "test-full", tests: all.only(clusterSuites).at(full), parallel: lanes}
	return map[string][]group{
		"test": {
			{log: "test", tests: predictable.except(slowPackages...), parallel: 2, noRetry: true},
			{log: "test-concurrent", tests: concurrent.except(slowPackages...), parallel: 2},
			{log: "test-units", tests: all.only(slowPackages...).at(unit), parallel: 1},
		},
		"slow": {
			// TestReleased has its own group, so that it starts at once. A retry would hide an upgrade that fails only at times.
			{log: "test-slow-upgrade", tests: all.only(upgradeSuite).at(integration), parallel: 1, noRetry: true},
			{log: "test-slow", tests: predictable.only(slowPackages...).except(upgradeSuite).at(integration), parallel: 1, noRetry: true},
			{log: "test-slow-concurrent", tests: concurrent.only(slowPackages...).at(integration), parallel: 2},
		},
		"full": {
			clusters,
			{log: "test-full-packages", tests: packages.only(withoutRace...).at(full), parallel: 1},
			{log: "test-full-race", tests: packages.except(withoutRace...), parallel: 2, race: true},
			{log: "test-full-race-simulations", tests: packages.only(simulatingPackages...).at(unit, integration), parallel: 1, race: true},
		},
		"clusters":  {clusters},
		"scenarios": {{log: "extended-scenarios", tests: scenarios, parallel: lanes}},
		"alone":     {{log: "extended-alone", tests: all.only(aloneTests...), parallel: 1}},
		"kernels":   {{log: "extended-kernels", tests: all.only(kernelTests...).at(extended), parallel: 1}},
		"newest":    {{log: "extended-newest", tests: newest, parallel: lanes}},
		"oldest":    {{log: "extended-oldest", tests: oldest, parallel: lanes}},
		// No Debian release has these versions.
		"postgres-14": {{log: "extended-postgres-14", tests: all.only(smokeSuite), parallel: 1}},
		"postgres-16": {{log: "extended-postgres-16", tests: all.only(smokeSuite), parallel: 1}},
		// The suite operations changes the cluster in the most ways.
		"race-daemon": {{log: "extended-race-daemon", tests: all.only(suitesDir+"operations").at(unit, integration, full), parallel: 1}},
		"race":        {{log: "race", tests: packages, parallel: 4, race: true, noRetry: true}},
	}
}

func tierNames() []string { return slices.Sorted(maps.Keys(tiers(nil, 0))) }
