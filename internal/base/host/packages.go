package host

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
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
	if pgs, err := PostgresBinDirs(); err != nil || len(pgs) == 0 {
		missing = append(missing, Package{Name: "postgresql", Purpose: "the database server"})
	}
	if patroni, err := findBinary("patroni"); err != nil {
		missing = append(missing,
			Package{Name: "patroni", Purpose: "manages PostgreSQL and its replication"},
			Package{Name: "python3-etcd", Purpose: "Patroni's etcd client"},
			Package{Name: "python3-idna", Purpose: "verifies etcd's certificate"})
	} else if !hasEtcdClient(patroni) {
		missing = append(missing, Package{Name: "python3-etcd", Purpose: "Patroni's etcd client"},
			Package{Name: "python3-idna", Purpose: "verifies etcd's certificate"})
	}
	if _, err := findBinary("haproxy"); err != nil {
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
	s := LocalSystem()
	return needsLegacyZones("/usr/share/zoneinfo", s.ID, s.Version)
}

func needsLegacyZones(dir, id, version string) bool {
	release := MajorVersion(version) // 0 for an unreleased version
	_, err := os.Stat(filepath.Join(dir, "US/Pacific"))
	return (id == Debian && release >= 13 || id == Ubuntu && release >= 24) && errors.Is(err, fs.ErrNotExist)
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
	cmd := exec.CommandContext(ctx, interpreter[0], append(interpreter[1:], "-c", "import patroni.dcs.etcd3, idna")...)
	return cmd.Run() == nil
}

// findBinary searches PATH and then the system directories, which PATH lacks for ordinary users and under su.
func findBinary(name string) (string, error) {
	path, err := exec.LookPath(name)
	if err == nil {
		return path, nil
	}
	for _, dir := range []string{"/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin"} {
		if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("find binary %s: %w", name, err)
}

// PG is an installed PostgreSQL.
type PG struct {
	// Major is the major version.
	Major int
	// BinDir is the directory of postgres, initdb and so on.
	BinDir string
}

// PostgresBinDirs returns the PostgreSQL servers installed from the distribution or PGDG, if any, newest first.
func PostgresBinDirs() ([]PG, error) { return postgresBinDirs("/usr") }

func postgresBinDirs(usr string) ([]PG, error) {
	var found []PG
	for _, layout := range []string{"lib/postgresql/*/bin/postgres", "pgsql-*/bin/postgres"} {
		paths, err := filepath.Glob(filepath.Join(usr, layout))
		if err != nil {
			return nil, fmt.Errorf("find PostgreSQL: %w", err)
		}
		for _, path := range paths {
			bin := filepath.Dir(path)
			version := strings.TrimPrefix(filepath.Base(filepath.Dir(bin)), "pgsql-")
			if major, err := strconv.Atoi(version); err == nil { // skip 9.6 and unrelated directories
				found = append(found, PG{Major: major, BinDir: bin})
			}
		}
	}
	slices.SortFunc(found, func(a, b PG) int { return cmp.Or(b.Major-a.Major, cmp.Compare(a.BinDir, b.BinDir)) })
	return found, nil
}
