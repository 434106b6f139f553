package host

import (
	"cmp"
	"os"
	"slices"
	"strings"
)

// Support says whether data nodes run on a system. A witness needs no packages and runs on all of them.
type Support string

// The levels of support.
const (
	Tested   Support = "tested"   // the test suite runs on it
	Expected Support = "expected" // its packages fit, but the test suite has not run on it
	Refused  Support = "refused"  // pgha installs no packages on it
	Unlisted Support = ""         // the versions that apt offers decide
)

// Values of System.ID.
const (
	Debian = "debian"
	Ubuntu = "ubuntu"
)

// System describes a release of a Linux distribution.
type System struct {
	// ID, Version and Codename are as in os-release: "ubuntu", "24.04", "noble".
	ID, Version, Codename string
	// Name is the display name.
	Name string
	// Postgres is the PostgreSQL major version that the release ships, or 0 if unknown.
	Postgres int
	// SecurityOrigins are the values of unattended-upgrades' Origins-Pattern that select security updates.
	SecurityOrigins []string
	// Support says whether data nodes run on the release.
	Support Support
	// Reason explains Refused.
	Reason string
}

var (
	debianOrigins = []string{"origin=Debian,codename=${distro_codename}-security,label=Debian-Security"}
	// A security update of Ubuntu may need a new dependency from the release itself, which never changes.
	ubuntuOrigins = []string{
		"origin=Ubuntu,archive=${distro_codename}",
		"origin=Ubuntu,archive=${distro_codename}-security",
		"origin=UbuntuESMApps,archive=${distro_codename}-apps-security",
		"origin=UbuntuESM,archive=${distro_codename}-infra-security",
	}
)

// Systems is the table of supported systems. A row without a version covers a whole family (ID_LIKE).
var Systems = []System{
	{ID: Debian, Version: "12", Codename: "bookworm", Postgres: 15, SecurityOrigins: debianOrigins, Support: Tested},
	{ID: Debian, Version: "13", Codename: "trixie", Postgres: 17, SecurityOrigins: debianOrigins, Support: Tested},
	{ID: Ubuntu, Version: "22.04", Codename: "jammy", Postgres: 14, SecurityOrigins: ubuntuOrigins, Support: Refused,
		Reason: "its Patroni 2.1, HAProxy 2.4 and pgBackRest 2.37 are too old"},
	{ID: Ubuntu, Version: "24.04", Codename: "noble", Postgres: 16, SecurityOrigins: ubuntuOrigins, Support: Expected},
	{ID: Ubuntu, Version: "26.04", Codename: "resolute", Postgres: 18, SecurityOrigins: ubuntuOrigins, Support: Expected},
	{ID: "rhel", Support: Refused, Reason: redHatReason},
	{ID: "fedora", Support: Refused, Reason: redHatReason},
}

const redHatReason = "pgha installs and upgrades packages with apt, which the Red Hat family does not use"

// IsSupported reports whether the system is Tested or Expected.
func (s System) IsSupported() bool { return s.Support == Tested || s.Support == Expected }

// SupportedSystems names the supported systems for a message: "Debian 12, … or Ubuntu 26.04".
func SupportedSystems() string {
	var names []string
	for _, s := range Systems {
		if s.IsSupported() {
			names = append(names, s.ShortName())
		}
	}
	return strings.Join(names[:len(names)-1], ", ") + " or " + names[len(names)-1]
}

// ShortName returns the distribution and its version, such as "Debian 12".
func (s System) ShortName() string {
	return strings.TrimSpace(cmp.Or(map[string]string{Debian: "Debian", Ubuntu: "Ubuntu"}[s.ID], s.ID, "Linux") + " " + s.Version)
}

// LocalSystem returns this host's system. A host without os-release is Unlisted.
func LocalSystem() System {
	data, err := os.ReadFile("/etc/os-release")
	if err != nil {
		data, _ = os.ReadFile("/usr/lib/os-release")
	}
	return ParseSystem(data)
}

// ParseSystem returns the system that the contents of an os-release file describe.
func ParseSystem(osRelease []byte) System {
	v := map[string]string{}
	for line := range strings.Lines(string(osRelease)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		v[key] = strings.Trim(value, `"'`)
	}
	family := append(strings.Fields(v["ID_LIKE"]), v["ID"])
	var s System
	for _, row := range Systems {
		if row.ID == v["ID"] && row.Version == v["VERSION_ID"] || row.Version == "" && slices.Contains(family, row.ID) {
			s = row
		}
	}
	s.ID, s.Version, s.Codename = v["ID"], v["VERSION_ID"], cmp.Or(s.Codename, v["UBUNTU_CODENAME"], v["VERSION_CODENAME"])
	s.Name = cmp.Or(v["PRETTY_NAME"], s.ShortName())
	return s
}
