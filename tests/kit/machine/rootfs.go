package machine

import (
	"cmp"
	"context"
	"crypto/sha256"
	_ "embed"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"pgha/internal/base/apt"
	"pgha/tests/kit/cache"
)

// SuiteEnv names the environment variable that chooses the Debian or Ubuntu release that
// the machines run; Debian 13, if it is not set.
const SuiteEnv = "PGHA_SUITE"

// Suite is the code name of the release that the machines run.
func Suite() string { return cmp.Or(os.Getenv(SuiteEnv), "trixie") }

// PostgresMajor returns the PostgreSQL major version of that release.
func PostgresMajor() string { return postgresMajors[Suite()] }

var postgresMajors = map[string]string{"bookworm": "15", "trixie": "17", "testing": "18", "noble": "16", "resolute": "18"}

// Suites lists the releases that machines can run.
func Suites() []string { return slices.Sorted(maps.Keys(postgresMajors)) }

// Packages can be installed with apt-get although machines cannot reach a mirror. Other Debian packages are unavailable.
var Packages = []string{
	"postgresql", "patroni", "python3-etcd", "python3-idna", "haproxy", "pgbackrest",
	"nftables",
}

// basePackages are installed in every machine, in addition to sudo and cloud-init, as in a small Debian cloud image.
var basePackages = []string{
	"systemd", "systemd-sysv", "dbus", "iproute2", "ca-certificates", "procps", "openssh-server", "python3", "e2fsprogs",
}

// ExtraPackages can also be installed with apt-get: a firewall, and packages that security audits require.
var ExtraPackages = []string{
	"ufw", "cron", "apparmor",
	"auditd", "libpam-pwquality", "apparmor-utils", "aide", "aide-common", "unattended-upgrades", "needrestart", "libpam-tmpdir", "debsums",
}

//go:embed build.sh
var buildScript string

// Root returns the directory of the cached root file system, which must not be modified. If it is missing, Root builds it, which
// takes a minute or two. extra lists packages or apt patterns to make installable in addition to Packages. Errors include the
// tail of the debootstrap or apt output.
func Root(ctx context.Context, extra ...string) (string, error) {
	return SuiteRoot(ctx, Suite(), extra...)
}

// SuiteRoot is [Root] for the given release.
func SuiteRoot(ctx context.Context, suite string, extra ...string) (string, error) {
	install, download := strings.Join(basePackages, ","), strings.Join(slices.Concat(Packages, extra), ",")
	if suite != "bookworm" {
		download += "," + apt.LegacyZonesPackage
	}
	key := sha256.Sum256([]byte(strings.Join([]string{suite, runtime.GOARCH, install, download, buildScript}, "\n")))
	root := filepath.Join(cache.Dir(), fmt.Sprintf("%s-%x", suite, key[:6]))
	return root, cache.BuildRoot(ctx, root, buildScript, suite, install, download)
}
