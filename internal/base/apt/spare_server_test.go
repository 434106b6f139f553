package apt

import (
	"slices"
	"testing"
)

func TestReplacedServerPackages(t *testing.T) {
	const simulation = `Inst libpq5 [15.18-0+deb12u1] (15.20-0+deb12u1 Debian-Security:12/oldstable-security [amd64])
Inst postgresql-15 [15.18-0+deb12u1] (15.20-0+deb12u1 Debian-Security:12/oldstable-security [amd64])
Inst postgresql-15-cron [1.4.2-1] (1.4.2-2 Debian:12/oldstable [amd64])
Inst postgresql-15-repack (1.4.8-1 Debian:12/oldstable [amd64])
Inst postgresql-17 [17.1-1] (17.2-1 Debian:13/stable [amd64])
Inst postgresql-common [248] (249 Debian:12/oldstable [all])
`
	if got, want := replacedServerPackages(simulation, 15), []string{"postgresql-15", "postgresql-15-cron"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestUnusedKernels(t *testing.T) {
	for name, want := range map[string]bool{
		"linux-image-6.1.0-17-cloud-amd64": true, "linux-image-6.12.38+deb13-amd64": true, "linux-modules-extra-6.8.0-1017-azure": true,
		"linux-azure-headers-6.8.0-1017": true, "linux-image-cloud-amd64": false, "linux-base": false, "postgresql-15": false,
	} {
		if got := unusedKernelRE.MatchString("Remv " + name + " [6.1.69-1]\n"); got != want {
			t.Errorf("%s is removed: %t, want %t", name, got, want)
		}
	}
}
