package apt

import (
	"bufio"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"pgha/internal/base/host"
	"pgha/internal/base/python"
	"pgha/internal/base/run"
)

// Node roles for MissingPackages.
const (
	RoleData    = "data"
	RoleWitness = "witness"
)

// Package is a distribution package that a node needs.
type Package struct {
	// Name is the package's name.
	Name string
	// Purpose briefly describes why it is needed.
	Purpose string
	// Optional is set if a node works without it.
	Optional bool
	// MaxMajor is the newest major version that the metapackage postgresql may install; 0 means any.
	MaxMajor int
}

// MissingPackages returns the packages that a node with this role needs and the host lacks. Binaries count however they were
// installed. A witness needs none.
func MissingPackages(role string) []Package {
	if role == RoleWitness {
		return nil
	}
	var missing []Package
	if pgs, err := host.PostgresBinDirs(); err != nil || len(pgs) == 0 {
		missing = append(missing, Package{Name: "postgresql", Purpose: "the database server"})
	}
	if patroni, err := host.FindBinary("patroni"); err != nil {
		missing = append(missing,
			Package{Name: "patroni", Purpose: "manages PostgreSQL and its replication"},
			Package{Name: "python3-etcd", Purpose: "Patroni's etcd client"},
			Package{Name: "python3-idna", Purpose: "verifies etcd's certificate"})
	} else if !hasEtcdClient(patroni) {
		missing = append(missing, Package{Name: "python3-etcd", Purpose: "Patroni's etcd client"},
			Package{Name: "python3-idna", Purpose: "verifies etcd's certificate"})
	}
	if _, err := host.FindBinary("haproxy"); err != nil {
		missing = append(missing, Package{Name: "haproxy", Purpose: "routes connections to the primary"})
	}
	if NeedsLegacyZones() {
		missing = append(missing, Package{Name: LegacyZonesPackage, Purpose: "legacy time zone names", Optional: true})
	}
	return missing
}

// LegacyZonesPackage has the legacy time zone names, such as US/Pacific, that Debian 13 and Ubuntu 24.04 removed from tzdata.
// Without it PostgreSQL rejects settings and clients that use them.
const LegacyZonesPackage = "tzdata-legacy"

// NeedsLegacyZones reports whether the host lacks LegacyZonesPackage.
func NeedsLegacyZones() bool {
	s := host.LocalSystem()
	return needsLegacyZones("/usr/share/zoneinfo", s.ID, s.Version)
}

func needsLegacyZones(dir, id, version string) bool {
	release := MajorVersion(version) // 0 for an unreleased version
	_, err := os.Stat(filepath.Join(dir, "US/Pacific"))
	return (id == host.Debian && release >= 13 || id == host.Ubuntu && release >= 24) && errors.Is(err, fs.ErrNotExist)
}

// hasEtcdClient reports whether Patroni's interpreter can import the etcd v3 client and idna. Debian's Patroni package accepts
// the client of any of five stores. Without idna, urllib3's OpenSSL fails on a certificate with a DNS name, and Patroni reports
// that it has no configuration store.
func hasEtcdClient(patroni string) bool {
	f, err := os.Open(patroni)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }()
	line, err := bufio.NewReader(f).ReadString('\n')
	if err != nil {
		return false
	}
	shebang, ok := strings.CutPrefix(strings.TrimSpace(line), "#!")
	interpreter := strings.Fields(shebang)
	if !ok || len(interpreter) == 0 {
		return true // not a script: a self-contained build
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	cmd := run.Command(ctx, interpreter[0], append(interpreter[1:], python.Args("import patroni.dcs.etcd3, idna")...)...)
	return cmd.Run() == nil
}
