package apt

import (
	"fmt"
	"strings"
	"testing"

	"pgha/internal/base/host"
)

func TestSelectSecurityUpdates(t *testing.T) {
	var indexes strings.Builder
	for name, release := range map[string]string{
		"security": "v=12,o=Debian,a=oldstable-security,n=bookworm-security,l=Debian-Security,c=main,b=amd64",
		"main":     "v=12.12,o=Debian,a=oldstable,n=bookworm,l=Debian,c=main,b=amd64",
		"pgdg":     "o=apt.postgresql.org,a=bookworm-pgdg,n=bookworm-pgdg,l=PostgreSQL for Debian/Ubuntu repository,c=main,b=amd64",
		"noble":    "v=24.04,o=Ubuntu,a=noble-security,n=noble,l=Ubuntu,c=main,b=amd64",
		"updates":  "v=24.04,o=Ubuntu,a=noble-updates,n=noble,l=Ubuntu,c=main,b=amd64",
	} {
		fmt.Fprintf(&indexes, " 500 http://mirror %s/main amd64 Packages\n     release %s\n     origin mirror\n", name, release)
	}
	const debian12, debian13, ubuntu = "ID=debian\nVERSION_ID=12", "ID=debian\nVERSION_ID=13", "ID=ubuntu\nVERSION_ID=24.04"
	// Version 15.1 is installed.
	for _, c := range []struct{ name, system, pkg, candidate, offers, want string }{
		{"security update", debian12, "libc6", "15.3", "15.3@security 15.2@security", "libc6=15.3"},
		{"ordinary update", debian12, "libc6", "15.2", "15.2@main", ""},
		{"pinned below the update", debian12, "libc6", "15.2", "15.3@security 15.2@main", ""},
		{"behind an ordinary update", ubuntu, "libc6", "15.3", "15.3@updates 15.2@noble", "libc6=15.2"},
		{"pgha", debian12, "pgha", "15.2", "15.2@security", ""},
		{"major version", debian12, "patroni", "16.0", "16.0@security", ""},
		{"PGDG's minor release", debian12, "postgresql-15", "15.2", "15.2@pgdg", "postgresql-15=15.2"},
		{"PGDG's metapackage", debian12, "postgresql", "18+280", "18+280@pgdg", ""},
		{"PGDG's pgBackRest", debian12, "pgbackrest", "15.2", "15.2@pgdg", ""},
		{"server of an earlier release", debian13, "postgresql-15", "15.2", "15.2@security", "postgresql-15=15.2"},
		{"library of another release", debian13, "libc6", "15.2", "15.2@security", ""},
	} {
		var table strings.Builder
		fmt.Fprintf(&table, "%s:\n  Installed: 15.1\n  Candidate: %s\n  Version table:\n", c.pkg, c.candidate)
		for offer := range strings.FieldsSeq(c.offers + " 15.1@security 15.0@security") {
			version, index, _ := strings.Cut(offer, "@")
			fmt.Fprintf(&table, "     %s 500\n        500 http://mirror %s/main amd64 Packages\n", version, index)
		}
		versions := strings.Replace(table.String(), "     15.1", " *** 15.1", 1)
		if got := strings.Join(selectSecurityUpdates(host.ParseSystem([]byte(c.system)), indexes.String(), versions), " "); got != c.want {
			t.Errorf("%s: selected %q, want %q", c.name, got, c.want)
		}
	}
}
