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

// The roles of a node, as MissingPackages knows them.
const (
	RoleData    = "data"
	RoleWitness = "witness"
)

// Package is a package of the distribution that a node needs.
type Package struct {
	// Name is the package's name.
	Name string
	// Why says in a few words what it is for.
	Why string
	// Optional says that a node works without it.
	Optional bool
	// MaxMajor is the newest major version that the metapackage postgresql may install; 0 means any.
	MaxMajor int
}

// MissingPackages gives the packages that a node of the role needs and the host
// lacks. Programs count however they were installed: what matters is that they
// are there. A witness needs none.
func MissingPackages(role string) []Package {
	if role == RoleWitness {
		return nil
	}
	var missing []Package
	if pgs, err := PostgresBinDirs(); err != nil || len(pgs) == 0 {
		missing = append(missing, Package{Name: "postgresql", Why: "the database server"})
	}
	if patroni, err := lookBinary("patroni"); err != nil {
		missing = append(missing,
			Package{Name: "patroni", Why: "runs PostgreSQL and follows the cluster's leader"},
			Package{Name: "python3-etcd", Why: "Patroni's way to etcd"}, Package{Name: "python3-idna", Why: "verifies etcd's certificate"})
	} else if !speaksEtcd(patroni) {
		missing = append(missing, Package{Name: "python3-etcd", Why: "Patroni's way to etcd"}, Package{Name: "python3-idna", Why: "verifies etcd's certificate"})
	}
	if _, err := lookBinary("haproxy"); err != nil {
		missing = append(missing, Package{Name: "haproxy", Why: "leads connections to the primary"})
	}
	if LacksZones() {
		missing = append(missing, Package{Name: ZonesPackage, Why: "old names of time zones", Optional: true})
	}
	return missing
}

// ZonesPackage has the old names of time zones, as US/Pacific, which Debian 13 has taken out of
// tzdata. Without them PostgreSQL refuses settings and clients that use one.
const ZonesPackage = "tzdata-legacy"

// LacksZones says whether ZonesPackage is missing here.
func LacksZones() bool {
	id, version, _, err := OSRelease()
	return err == nil && lacksZones("/usr/share/zoneinfo", id, version)
}

func lacksZones(dir, id, version string) bool {
	release, _ := strconv.Atoi(version) // 0: a release to come
	_, err := os.Stat(filepath.Join(dir, "US/Pacific"))
	return id == "debian" && release >= 13 && errors.Is(err, fs.ErrNotExist)
}

// speaksEtcd reports whether the interpreter that runs Patroni finds what
// Patroni's etcd v3 client imports, idna included: without it urllib3's OpenSSL
// fails on a certificate with a DNS name, and Patroni says that it has no
// configuration store. Debian's package of Patroni is content with
// the client of any of five stores.
func speaksEtcd(patroni string) bool {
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
		return true // no script: a build that carries its libraries with it
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, interpreter[0], append(interpreter[1:], "-c", "import patroni.dcs.etcd3, idna")...)
	return cmd.Run() == nil
}

// lookBinary finds a program in PATH or, as the PATH of an ordinary user and of
// su lacks them, in the system's directories.
func lookBinary(name string) (string, error) {
	path, err := exec.LookPath(name)
	if err == nil {
		return path, nil
	}
	for _, dir := range []string{"/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin"} {
		if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("find program %s: %w", name, err)
}

// PG is an installed PostgreSQL.
type PG struct {
	// Major is the major version.
	Major int
	// BinDir is the directory of postgres, initdb and so on.
	BinDir string
}

// PostgresBinDirs gives the PostgreSQL servers that the distribution or PGDG
// has installed, the newest first. It is empty where there are none.
func PostgresBinDirs() ([]PG, error) { return postgresBinDirs("/usr") }

func postgresBinDirs(usr string) ([]PG, error) {
	var found []PG
	for _, layout := range []string{"lib/postgresql/*/bin/postgres", "pgsql-*/bin/postgres"} {
		paths, err := filepath.Glob(filepath.Join(usr, layout))
		if err != nil {
			return nil, fmt.Errorf("look for PostgreSQL: %w", err)
		}
		for _, path := range paths {
			bin := filepath.Dir(path)
			version := strings.TrimPrefix(filepath.Base(filepath.Dir(bin)), "pgsql-")
			if major, err := strconv.Atoi(version); err == nil { // else 9.6 or a stranger
				found = append(found, PG{Major: major, BinDir: bin})
			}
		}
	}
	slices.SortFunc(found, func(a, b PG) int { return cmp.Or(b.Major-a.Major, cmp.Compare(a.BinDir, b.BinDir)) })
	return found, nil
}
