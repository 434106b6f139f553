//go:build full

package systemd_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"pgha/tests/kit/machine"
)

// emptyAptLists turns the machine's package lists into a local mirror, which apt has never read, as on a fresh cloud image.
const emptyAptLists = `mkdir /srv/mirror; cat /var/lib/apt/lists/*_Packages >/srv/mirror/Packages; rm /var/lib/apt/lists/*_*
for name in postgresql-common postgresql-client-common; do
	cp /var/cache/apt/archives/${name}_*.deb /srv/mirror/$name.deb # apt-get download ignores the cache
	sed -i "/^Package: $name\$/,/^\$/s/^Filename: .*/Filename: $name.deb/" /srv/mirror/Packages
done
echo 'deb [trusted=yes] copy:/srv/mirror ./' >/etc/apt/sources.list`

// expectRefusal runs a command that must fail with the message want, and leave the packages and apt's configuration unchanged.
func expectRefusal(ctx context.Context, t *testing.T, m *machine.Machine, command, want string) {
	t.Helper()
	const state = `{ dpkg-query --show; find /etc/apt /etc/pgha /etc/postgresql-common /usr/share/postgresql-common -type f; } 2>/dev/null | sort`
	before := mustRun(ctx, t, m, "sh", "-c", state)
	if out := runLogged(ctx, t, m, 1, strings.Fields(command)...); !strings.Contains(out, want) {
		t.Errorf("%s does not say %q", command, want)
	}
	if after := mustRun(ctx, t, m, "sh", "-c", state); after != before {
		t.Errorf("%s changed the host from\n%s\nto\n%s", command, before, after)
	}
}

// TestUnfitSystems gives a Debian host the os-release and the package lists of systems that cannot run a data node.
func TestUnfitSystems(t *testing.T) {
	m := machine.NewNet(t).Boot(t, "n1")
	ctx := timeoutContext(t, 10*time.Minute)
	if err := m.Copy(bin, installPath); err != nil {
		t.Fatal(err)
	}
	shell := func(script string) { mustRun(ctx, t, m, "sh", "-ec", script) }
	initCommand := "pgha init --yes --pgdg-mirror file:/srv/absent --address " + m.Addr()
	shell(emptyAptLists)
	expectRefusal(ctx, t, m, initCommand+" --postgres 99", "from 14 to")
	expectRefusal(ctx, t, m, initCommand+" --postgres 16", "apt has no package postgresql-16: check that file:/srv/absent has it")

	shell(`printf 'ID=ubuntu\nVERSION_ID=22.04\n' >/etc/os-release`)
	for _, command := range []string{initCommand, initCommand + " --dry-run", "pgha demo --yes"} {
		expectRefusal(ctx, t, m, command, "a data node cannot run on Ubuntu 22.04")
	}
	shell(`printf 'ID=ubuntu\nVERSION_ID=24.04\n' >/etc/os-release
sed -i '/^Package: haproxy$/,/^$/s/^Version: .*/Version: 2.4.30-1/' /srv/mirror/Packages`)
	expectRefusal(ctx, t, m, initCommand, "HAProxy 2.4.30 does not work with pgha")
	expectRefusal(ctx, t, m, initCommand+" --dry-run", "HAProxy 2.4.30 does not work with pgha")
	shell(`sed -i '/^Package: patroni$/,/^$/d' /srv/mirror/Packages`)
	expectRefusal(ctx, t, m, initCommand, "add-apt-repository universe")
}
