//go:build full && extended

package systemd_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/cache"
	"pgha/tests/kit/machine"
	"pgha/tests/kit/testbed"
)

// TestMixedDebianReleases joins a host whose newer Debian release no longer ships the cluster's PostgreSQL version. Both data
// nodes must work as the primary.
func TestMixedDebianReleases(t *testing.T) {
	n := machine.NewNet(t)
	cs := &clusterSuite{net: n, n1: n.BootSuite(t, "n1", "bookworm"), n2: n.BootSuite(t, "n2", "trixie"),
		witness: n.BootSuite(t, "witness", "trixie")}
	ctx := timeoutContext(t, 20*time.Minute)
	preloadBookwormPackages(ctx, t, cs.n2)
	for _, m := range cs.machines() {
		if err := m.Copy(bin, installPath); err != nil {
			t.Fatal(err)
		}
	}
	joins := cs.initFirstNode(ctx, t)
	if out := runLogged(ctx, t, cs.n2, 0, append(nonInteractiveArgs(joins[0]), "--dry-run")...); !strings.Contains(out, "Debian 12") {
		t.Error("the dry run does not say that apt is told of Debian 12")
	}
	runLogged(ctx, t, cs.n2, 0, nonInteractiveArgs(joins[0])...)
	runLogged(ctx, t, cs.witness, 0, nonInteractiveArgs(joins[1])...)
	cs.waitFaultTolerant(t)
	if out := mustRun(ctx, t, cs.n2, "apt-get", "--simulate", "autoremove"); strings.Contains(out, "postgresql-15") {
		t.Errorf("apt autoremove would take what runs:\n%s", out)
	}
	for _, m := range []*machine.Machine{cs.n1, cs.n2} {
		t.Log(mustRun(ctx, t, m, "sh", "-c", ". /etc/os-release; echo $PRETTY_NAME; patroni --version; haproxy -v | head -n 1"))
	}

	cs.testClientConnections(t)
	w := cs.startWriter(t, cs.n1, cs.n2)
	for _, to := range []*machine.Machine{cs.n2, cs.n1} {
		runLogged(ctx, t, cs.n1, 0, "pgha", "switchover", to.Name())
		waitStatus(t, cs.witness, to.Name()+" to be the primary", func(s api.Status) bool { return s.Leader == to.Name() })
		cs.waitFaultTolerant(t)
		cs.waitForAck(t, w)
	}
	cs.stopAndVerifyWrites(t, w)
	waitStatus(t, cs.n1, "the status to say why backups go to one disk", func(s api.Status) bool {
		return strings.Contains(strings.Join(s.ToDo, "\n"), "different versions of pgBackRest")
	})
}

// waitFaultTolerant waits until the cluster can survive the loss of any node. With mixed releases it never becomes healthy,
// because the pgBackRest versions are incompatible.
func (cs *clusterSuite) waitFaultTolerant(t *testing.T) {
	t.Helper()
	for _, m := range cs.machines() {
		waitStatus(t, m, "the loss of any one node to be survivable", func(s api.Status) bool {
			return s.Survives
		})
	}
}

// checkMajorUpgrade upgrades PostgreSQL on the new Debian release, rolls back, upgrades again and finishes.
func (cs *clusterSuite) checkMajorUpgrade(t *testing.T, w *testbed.Writer) {
	t.Helper()
	ctx := timeoutContext(t, 30*time.Minute)
	checkVersion := func(major string) {
		t.Helper()
		for _, m := range []*machine.Machine{cs.n1, cs.n2} {
			if got := runLogged(ctx, t, m, 0, "pgha", "psql", "--node", m.Name(),
				"-XAtc", "SHOW server_version"); !strings.HasPrefix(got, major+".") {
				t.Errorf("%s runs PostgreSQL %s, want %s", m.Name(), got, major)
			}
		}
	}
	checkVersion("15")
	for _, m := range []*machine.Machine{cs.n1, cs.n2} { // simulate files left by PostgreSQL 15 updates
		mustRun(ctx, t, m, "touch", "/etc/apt/sources.list.d/pgha-postgresql-15.sources", "/etc/apt/preferences.d/pgha-postgresql-15.pref")
	}
	changeVersion := func(major, flag string) {
		t.Helper()
		runLogged(ctx, t, cs.n1, 0, "pgha", "upgrade", "postgres", flag, "--yes")
		waitHealthy(t, cs.machines()...)
		checkVersion(major)
	}
	changeVersion("17", "--to=17")
	cs.waitForAck(t, w)
	cs.stopAndVerifyWrites(t, w) // verify first: the rollback loses writes made since the upgrade
	changeVersion("15", "--back")
	w = cs.startWriter(t, cs.n1, cs.n2)
	changeVersion("17", "--to=17")
	runLogged(ctx, t, cs.n1, 0, "pgha", "upgrade", "postgres", "--finish", "--yes")
	checkVersion("17")
	cs.waitForAck(t, w)
	cs.stopAndVerifyWrites(t, w)
	for _, m := range []*machine.Machine{cs.n1, cs.n2} {
		if remaining := mustRun(ctx, t, m, "sh", "-c",
			"ls -d /var/lib/pgha/postgres/15 /usr/lib/postgresql/15/bin/postgres /etc/apt/*/pgha-postgresql-15.* 2>/dev/null || true"); strings.TrimSpace(remaining) != "" {
			t.Errorf("%s still has %s", m.Name(), remaining)
		}
	}
}

// TestRollingDebianUpgrade upgrades Debian host by host, following docs/guides/os-update.md, and then upgrades PostgreSQL, all
// under writes.
func TestRollingDebianUpgrade(t *testing.T) {
	n := machine.NewNet(t)
	cs := &clusterSuite{net: n, n1: n.BootSuite(t, "n1", "bookworm"), n2: n.BootSuite(t, "n2", "bookworm"),
		witness: n.BootSuite(t, "witness", "bookworm")}
	ctx := timeoutContext(t, time.Hour)
	cs.ensureCluster(t)
	cs.testClientConnections(t)
	w := cs.startWriter(t, cs.n1, cs.n2)
	for _, m := range []*machine.Machine{cs.n2, cs.n1} {
		preloadTrixiePackages(ctx, t, m)
		runLogged(ctx, t, m, 0, "sh", "-c", "grep -rl bookworm /etc/apt/sources.list* | xargs sed -i 's/bookworm/trixie/g'")
		runLogged(ctx, t, m, 0, "apt", "update")
		runLogged(ctx, t, m, 0, "env", "DEBIAN_FRONTEND=noninteractive", "apt", "full-upgrade", "--yes", "tzdata-legacy")
		cs.waitForAck(t, w)
		if err := m.Reboot(ctx); err != nil {
			t.Fatal(err)
		}
		cs.waitFaultTolerant(t)
		cs.waitForAck(t, w)
		if out := mustRun(ctx, t, m, "sh", "-c",
			". /etc/os-release; echo $VERSION_CODENAME; pgha psql --node $(hostname) -XAtc 'SHOW server_version'"); !strings.HasPrefix(out, "trixie\n15.") {
			t.Errorf("%s has %s", m.Name(), out)
		}
		if out := mustRun(ctx, t, m, "apt-get", "--simulate", "autoremove"); strings.Contains(out, "postgresql-15") ||
			strings.Contains(out, "patroni") {
			t.Errorf("apt autoremove would take what runs:\n%s", out)
		}
		if m == cs.n2 {
			runLogged(ctx, t, m, 0, "pgha", "switchover", "--yes")
			cs.waitFaultTolerant(t)
		}
	}
	waitHealthy(t, cs.machines()...)
	runLogged(ctx, t, cs.n1, 0, "pgha", "collation")
	cs.checkMajorUpgrade(t, w)
}

// preloadBookwormPackages gives an offline machine the Debian 12 packages for PostgreSQL 15.
func preloadBookwormPackages(ctx context.Context, t *testing.T, m *machine.Machine) {
	t.Helper()
	preloadPackages(ctx, t, m, "bookworm", "apt download postgresql-15 postgresql-client-15 libicu72 libldap-2.5-0 libllvm14 libgnutls30 libunistring2")
}

// preloadTrixiePackages gives a Debian 12 machine the packages for the upgrades to Debian 13 and PostgreSQL 17.
func preloadTrixiePackages(ctx context.Context, t *testing.T, m *machine.Machine) {
	t.Helper()
	preloadPackages(ctx, t, m, "trixie", `apt full-upgrade --yes --download-only tzdata-legacy
apt install --yes --download-only postgresql-17 pgbackrest # which comes by itself a moment after the second data node`)
}

// preloadPackages copies a Debian release's package lists to a machine, along with the packages that the fetch script downloads
// given the machine's installed packages.
func preloadPackages(ctx context.Context, t *testing.T, m *machine.Machine, suite, fetch string) {
	t.Helper()
	script := cache.MirrorFunctions + `mirror=$(mirror_of trixie)
mkdir -p lists/partial cache/archives/partial
cp "$MACHINE/dpkg/status" status # apt would follow the links in its path
[ ! -e "$MACHINE/apt/extended_states" ] || cp "$MACHINE/apt/extended_states" extended_states
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $SUITE main" >sources.list
apt() {
	apt-get -q -o Dir::Etc::sourcelist="$PWD/sources.list" -o Dir::Etc::sourceparts=/dev/null -o Dir::State::lists="$PWD/lists" -o Dir::Cache="$PWD/cache" \
		-o Dir::State::status="$PWD/status" -o Dir::State::extended_states="$PWD/extended_states" \
		-o APT::Sandbox::User=root -o Acquire::Languages=none -o Acquire::IndexTargets::deb::DEP-11::DefaultEnabled=false -o Acquire::Retries=5 "$@"
}
apt update
`
	const pack = `
mkdir -p to/lib/apt/lists to/cache/apt/archives
mv lists/*_* to/lib/apt/lists
find . -name '*.deb' -exec mv -t to/cache/apt/archives {} +
tar --create --file=all.tar --directory=to lib cache`
	state, err := m.Path("/var/lib")
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(ctx, "sh", "-ec", script+fetch+pack)
	cmd.Dir = t.TempDir()
	cmd.Env = append(os.Environ(), "SUITE="+suite, "MACHINE="+state)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("fetch packages of %s: %v: %s", suite, err, out)
	}
	// Keep the lists, although the machine does not have their source yet.
	mustRun(ctx, t, m, "sh", "-c", `echo 'APT::Get::List-Cleanup "false";' >/etc/apt/apt.conf.d/90lists`)
	if err := m.Copy(filepath.Join(cmd.Dir, "all.tar"), "/all.tar"); err != nil {
		t.Fatal(err)
	}
	mustRun(ctx, t, m, "sh", "-c", "tar --extract --no-same-owner --directory=/var --file=/all.tar && rm /all.tar")
}
