package host

import (
	"cmp"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// FindBinary searches PATH and then the system directories, which PATH lacks for ordinary users and under su.
func FindBinary(name string) (string, error) {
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
