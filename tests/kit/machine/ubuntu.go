package machine

import (
	_ "embed"
	"testing"
)

//go:embed ubuntu.sh
var ubuntuScript string

var ubuntuCodeNames = map[string]string{"22.04": "jammy", "24.04": "noble", "26.04": "resolute"}

// BootLikeUbuntu is [Net.Boot] for a machine that is set up like a server with the given Ubuntu version, such as "24.04": it has
// Ubuntu's os-release, an enabled ufw that admits only SSH, a socket-activated sshd, and no legacy time zone names until
// tzdata-legacy is installed. Its packages are still those of [Suite].
func (n *Net) BootLikeUbuntu(t testing.TB, name, version string) *Machine {
	t.Helper()
	codeName, ok := ubuntuCodeNames[version]
	if !ok {
		t.Fatalf("unknown Ubuntu version %q", version)
	}
	m := n.Boot(t, name)
	if out, err := m.Run(t.Context(), "sh", "-c", ubuntuScript, "ubuntu.sh", version, codeName); err != nil {
		t.Fatalf("set up %s like Ubuntu %s: %v\n%s", name, version, err, out)
	}
	return m
}
