package apt

import (
	"math/rand/v2"
	"slices"
	"testing"
)

const hookActions = `

postgresql-17 17.5-1 < 17.6-1 /srv/my packages/server.deb
postgresql-17 17.5-1 < 17.6-1 **CONFIGURE**
postgresql-17-cron - < 1.6 /cron.deb
postgresql-17-hypopg 1.4 = 1.4 /hypopg.deb
postgresql-15 15.1 < 15.2 /other.deb
patroni 4.0.7 > - **REMOVE**
`

func TestParseInstallation(t *testing.T) {
	for settings, asks := range map[string]bool{
		"Binary=apt": true, "Binary=apt-get\nAPT::Get::Assume-Yes=false": true, "Binary=apt\nAPT::Get::Assume-Yes=1": false, "Dir=/": false,
	} {
		got := ParseInstallation("VERSION 2\n" + settings + hookActions)
		if got.Asks != asks || len(got.Archives) != 4 || got.Archives["postgresql-17"] != "/srv/my packages/server.deb" ||
			!slices.Equal(got.ServerPackages(17), []string{"postgresql-17"}) || len(got.ServerPackages(0)) > 0 {
			t.Errorf("%q: got %+v", settings, got)
		}
	}
}

func TestParseDamagedInstallation(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for range 1000 {
		input := hookActions[:random.IntN(len(hookActions))] + hookActions[random.IntN(len(hookActions)):]
		got := ParseInstallation(input)
		if got.Asks || slices.ContainsFunc(got.Replaced, func(name string) bool { return got.Archives[name] == "" }) {
			t.Fatalf("%q: got %+v", input, got)
		}
	}
}
