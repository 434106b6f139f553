package host

import (
	"math/rand/v2"
	"strings"
	"testing"
)

func TestParseSystem(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, c := range []struct {
		lines, name, codename string
		postgres              int
		support               Support
	}{
		{`ID=debian;VERSION_ID="12";PRETTY_NAME="A = B"`, "A = B", "bookworm", 15, Tested},
		{`ID=ubuntu;ID_LIKE=debian;VERSION_ID='24.04'`, "Ubuntu 24.04", "noble", 16, Expected},
		{`ID=ubuntu;VERSION_ID=22.04`, "Ubuntu 22.04", "jammy", 14, Refused},
		{`ID="rocky";ID_LIKE="rhel centos fedora";VERSION_ID=9.4`, "rocky 9.4", "", 0, Refused},
		{`ID=fedora`, "fedora", "", 0, Refused},
		{`ID=debian;VERSION_CODENAME=forky`, "Debian", "forky", 0, Unlisted},
		{`ID=linuxmint;VERSION_CODENAME=wilma;UBUNTU_CODENAME=noble`, "linuxmint", "noble", 0, Unlisted},
		{``, "Linux", "", 0, Unlisted},
	} {
		lines := append(strings.Split(c.lines, ";"), "# ID=rhel", "", "broken", "\xff=\x00")
		for i := range 20 { // neither the order nor the line ending matters
			random.Shuffle(len(lines), func(a, b int) { lines[a], lines[b] = lines[b], lines[a] })
			s := ParseSystem([]byte(strings.Join(lines, []string{"\n", "\r\n"}[i%2])))
			if s.Name != c.name || s.Codename != c.codename || s.Postgres != c.postgres || s.Support != c.support {
				t.Fatalf("%q: got %+v", lines, s)
			}
		}
	}
}
