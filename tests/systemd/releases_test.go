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
	"pgha/internal/lab/testbed"
	"pgha/tests/systemd/machine"
)

// TestTwoReleases: a host of the next release of Debian comes into a cluster whose
// PostgreSQL that no longer has, and either of them can be the primary.
func TestTwoReleases(t *testing.T) {
	n := machine.Network(t)
	j := &journey{net: n, n1: n.BootSuite(t, "n1", "bookworm"), n2: n.BootSuite(t, "n2", "trixie"), w: n.BootSuite(t, "witness", "trixie")}
	ctx := within(t, 20*time.Minute)
	mirrorFormer(ctx, t, j.n2)
	for _, m := range j.all() {
		if err := m.Copy(bin, program); err != nil {
			t.Fatal(err)
		}
	}
	joins := j.initFirstNode(ctx, t)
	if out := enter(ctx, t, j.n2, 0, append(typed(joins[0]), "--dry-run")...); !strings.Contains(out, "Debian 12") {
		t.Error("the dry run does not say that apt is told of Debian 12")
	}
	enter(ctx, t, j.n2, 0, typed(joins[0])...)
	enter(ctx, t, j.w, 0, typed(joins[1])...)
	j.survivable(t)
	if out := must(ctx, t, j.n2, "apt-get", "--simulate", "autoremove"); strings.Contains(out, "postgresql-15") {
		t.Errorf("apt autoremove would take what runs:\n%s", out)
	}
	for _, m := range []*machine.Machine{j.n1, j.n2} {
		t.Log(must(ctx, t, m, "sh", "-c", ". /etc/os-release; echo $PRETTY_NAME; patroni --version; haproxy -v | head -n 1"))
	}

	j.clients(t)
	w := j.writer(t, j.n1, j.n2)
	for _, to := range []*machine.Machine{j.n2, j.n1} {
		enter(ctx, t, j.n1, 0, "pgha", "switchover", to.Name())
		waitStatus(t, j.w, to.Name()+" to be the primary", func(s api.Status) bool { return s.Leader == to.Name() })
		j.survivable(t)
		j.ack(t, w)
	}
	j.check(t, w)
	waitStatus(t, j.n1, "the status to say why backups go to one disk", func(s api.Status) bool {
		return strings.Contains(strings.Join(s.ToDo, "\n"), "different versions of pgBackRest")
	})
}

// survivable waits for as much as data nodes with different releases come to. They are not
// healthy: two versions of pgBackRest do not understand each other.
func (j *journey) survivable(t *testing.T) {
	t.Helper()
	for _, m := range j.all() {
		waitStatus(t, m, "the loss of any one node to be survivable", func(s api.Status) bool {
			return s.Survives
		})
	}
}

// newMajor has PostgreSQL follow hosts that are on the new release: there, back, and there
// for good.
func (j *journey) newMajor(t *testing.T, w *testbed.Writer) {
	t.Helper()
	ctx := within(t, 30*time.Minute)
	runs := func(major string) {
		t.Helper()
		for _, m := range []*machine.Machine{j.n1, j.n2} {
			if got := enter(ctx, t, m, 0, "pgha", "psql", "--node", m.Name(), "-XAtc", "SHOW server_version"); !strings.HasPrefix(got, major+".") {
				t.Errorf("%s runs PostgreSQL %s, want %s", m.Name(), got, major)
			}
		}
	}
	runs("15")
	for _, m := range []*machine.Machine{j.n1, j.n2} { // as updates of PostgreSQL 15 have left them
		must(ctx, t, m, "touch", "/etc/apt/sources.list.d/pgha-postgresql-15.sources", "/etc/apt/preferences.d/pgha-postgresql-15.pref")
	}
	goes := func(major, to string) {
		t.Helper()
		enter(ctx, t, j.n1, 0, "pgha", "upgrade", "postgres", to, "--yes")
		waitHealthy(t, j.all()...)
		runs(major)
	}
	goes("17", "--to=17")
	j.ack(t, w)
	j.check(t, w) // the way back is to the data of before
	goes("15", "--back")
	w = j.writer(t, j.n1, j.n2)
	goes("17", "--to=17")
	enter(ctx, t, j.n1, 0, "pgha", "upgrade", "postgres", "--finish", "--yes")
	runs("17")
	j.ack(t, w)
	j.check(t, w)
	for _, m := range []*machine.Machine{j.n1, j.n2} {
		if left := must(ctx, t, m, "sh", "-c", "ls -d /var/lib/pgha/postgres/15 /usr/lib/postgresql/15/bin/postgres /etc/apt/*/pgha-postgresql-15.* 2>/dev/null || true"); strings.TrimSpace(left) != "" {
			t.Errorf("%s still has %s", m.Name(), left)
		}
	}
}

// TestTwoReleasesInTurn: the hosts of a living cluster go to the next release of Debian as
// docs/runbooks/os-update.md says, one after the other, and PostgreSQL after them, while an
// application writes.
func TestTwoReleasesInTurn(t *testing.T) {
	n := machine.Network(t)
	j := &journey{net: n, n1: n.BootSuite(t, "n1", "bookworm"), n2: n.BootSuite(t, "n2", "bookworm"), w: n.BootSuite(t, "witness", "bookworm")}
	ctx := within(t, time.Hour)
	j.ensureCluster(t)
	j.clients(t)
	w := j.writer(t, j.n1, j.n2)
	for _, m := range []*machine.Machine{j.n2, j.n1} {
		mirrorNext(ctx, t, m)
		enter(ctx, t, m, 0, "sh", "-c", "grep -rl bookworm /etc/apt/sources.list* | xargs sed -i 's/bookworm/trixie/g'")
		enter(ctx, t, m, 0, "apt", "update")
		enter(ctx, t, m, 0, "env", "DEBIAN_FRONTEND=noninteractive", "apt", "full-upgrade", "--yes", "tzdata-legacy")
		j.ack(t, w)
		if err := m.Reboot(ctx); err != nil {
			t.Fatal(err)
		}
		j.survivable(t)
		j.ack(t, w)
		if out := must(ctx, t, m, "sh", "-c", ". /etc/os-release; echo $VERSION_CODENAME; pgha psql --node $(hostname) -XAtc 'SHOW server_version'"); !strings.HasPrefix(out, "trixie\n15.") {
			t.Errorf("%s has %s", m.Name(), out)
		}
		if out := must(ctx, t, m, "apt-get", "--simulate", "autoremove"); strings.Contains(out, "postgresql-15") || strings.Contains(out, "patroni") {
			t.Errorf("apt autoremove would take what runs:\n%s", out)
		}
		if m == j.n2 {
			enter(ctx, t, m, 0, "pgha", "switchover", "--yes")
			j.survivable(t)
		}
	}
	waitHealthy(t, j.all()...)
	enter(ctx, t, j.n1, 0, "pgha", "collation")
	j.newMajor(t, w)
}

// mirrorFormer gives a machine without a way out what its mirror has of Debian 12.
func mirrorFormer(ctx context.Context, t *testing.T, m *machine.Machine) {
	t.Helper()
	mirror(ctx, t, m, "bookworm", "apt download postgresql-15 postgresql-client-15 libicu72 libldap-2.5-0 libllvm14 libgnutls30 libunistring2")
}

// mirrorNext gives one with Debian 12 what its upgrade to Debian 13 needs, and the next
// PostgreSQL after that.
func mirrorNext(ctx context.Context, t *testing.T, m *machine.Machine) {
	t.Helper()
	mirror(ctx, t, m, "trixie", `apt full-upgrade --yes --download-only tzdata-legacy
apt install --yes --download-only postgresql-17 pgbackrest # which comes by itself a moment after the second data node`)
}

// mirror gives a machine the lists of a release of Debian, and the packages that apt fetches from
// there for what is installed in it.
func mirror(ctx context.Context, t *testing.T, m *machine.Machine, suite, fetch string) {
	t.Helper()
	const script = `mirror=$(apt-get indextargets --format '$(REPO_URI) $(RELEASE) $(COMPONENT)' 'Identifier: Packages' | awk '$2 == "bookworm" && $3 == "main" { print $1; exit }')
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
	// The lists are of a source that the machine has not yet.
	must(ctx, t, m, "sh", "-c", `echo 'APT::Get::List-Cleanup "false";' >/etc/apt/apt.conf.d/90lists`)
	if err := m.Copy(filepath.Join(cmd.Dir, "all.tar"), "/all.tar"); err != nil {
		t.Fatal(err)
	}
	must(ctx, t, m, "sh", "-c", "tar --extract --no-same-owner --directory=/var --file=/all.tar && rm /all.tar")
}
