package install

import (
	"fmt"
	"strings"
	"testing"

	"pgha/internal/base/apt"
	"pgha/internal/base/host"
)

func TestDecidePackages(t *testing.T) {
	for _, c := range []struct {
		system        string
		major, server int
		packages      string // NAME is missing, NAME=VERSION is installed, NAME@VERSION is on offer
		want          string
	}{
		{"ubuntu 22.04", 0, 0, "postgresql patroni", "cannot run on Ubuntu 22.04: its Patroni 2.1"},
		{"ubuntu 22.04", 0, 14, "patroni=4.1.0 haproxy=2.4.30", "cannot run on Ubuntu 22.04"},
		{"ubuntu 22.04", 0, 14, "patroni=4.1.0 haproxy=2.8.1", "PostgreSQL 14 from this host's"},
		{"rhel 9", 0, 16, "haproxy", "Red Hat family"},
		{"rhel 9", 0, 16, "patroni=4.1.0 haproxy=2.8.1", "PostgreSQL 16 from this host's"},
		{"debian 12", 0, 15, "haproxy=2.4.30", "HAProxy 2.4.30 does not work"},
		{"ubuntu 24.04", 0, 0, "postgresql patroni", "16 from Ubuntu 24.04. apt's lists lack postgresql, patroni"},
		{"ubuntu 26.04", 16, 0, "postgresql-16", "16 from PGDG, with"},
		{"debian 13", 17, 0, "postgresql-17", "17 from Debian 13."},
		{"debian 13", 15, 0, "postgresql-15", "15 from Debian 12: setup adds"},
		{"debian 12", 17, 0, "postgresql-17", "adds https://apt.postgresql.org/pub/repos/apt to"},
		{"debian 12", 14, 0, "postgresql-14 pgbackrest=2.45", "installs [postgresql-14 pgbackrest]"},
		{"debian 12", 15, 0, "postgresql-15 patroni=3.0.2 pgbackrest=2.45", "installs [postgresql-15]"},
		{"debian 12", 17, 17, "patroni=3.0.2 pgbackrest=2.45", "installs []"},
		{"debian 12", 17, 0, "postgresql-17 postgresql-17@17.6-1 patroni=3.0.2 patroni@4.1.0-1", "installs [postgresql-17 patroni]"},
		{"debian 12", 17, 0, "postgresql-17 postgresql-17@17.6-1 patroni patroni@3.0.2-1", "patroni 3.0.2 does not support"},
		{"debian 12", 17, 0, "postgresql-17 postgresql-17@17.6-1 pgbackrest@2.45-1", "pgBackRest 2.45 does not support"},
		{"debian 12", 0, 0, "postgresql postgresql@19+290.pgdg12+1", "18 from PGDG, which is in apt's sources"},
		{"debian 11", 0, 0, "postgresql pgbackrest@2.33-1", "pgBackRest 2.33 does not work"},
		{"debian 14", 0, 0, "postgresql", "not tested on Debian 14"},
	} {
		f := packageFacts{system: host.ParseSystem([]byte("ID=" + strings.Replace(c.system, " ", "\nVERSION_ID=", 1))), server: c.server,
			installed: map[string]string{}, offered: map[string]apt.Candidate{}}
		for word := range strings.FieldsSeq(c.packages) {
			if name, version, ok := strings.Cut(word, "="); ok {
				f.installed[name] = version
			} else if name, version, ok := strings.Cut(word, "@"); ok {
				f.offered[name] = apt.Candidate{Available: version, InRepository: true}
			} else {
				f.missing = append(f.missing, apt.Package{Name: word})
			}
		}
		p, err := decidePackages(f, c.major, apt.PGDG{})
		got := fmt.Sprint(err, p.OfferError)
		if err == nil && p.OfferError == nil {
			got = fmt.Sprint(p.Notes, " installs ", p.unavailable(nil))
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
