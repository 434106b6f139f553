package install

import (
	"os"
	"path/filepath"
	"slices"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/systemd"
)

// UnitOf is the unit of a node: its sandbox follows from the node's configuration
// and from where its database lies.
func UnitOf(p config.Paths, cfg config.File, binary string) systemd.Unit {
	u := systemd.Unit{Binary: binary, Witness: cfg.Role != cluster.RoleData}
	own := []string{p.Etc, p.Lib, p.Run, p.Log}
	u.Writable = append(u.Writable, own...)
	own = append(own, p.PKI(), p.Etcd(), p.Snapshots(), p.PatroniDir(), p.HAProxyDir(), p.PoolerDir(), p.Backup(), filepath.Join(p.Lib, "postgres"), filepath.Join(p.Log, "postgres"))
	for _, dir := range append(own, cfg.Sandbox.Writable...) {
		if real := resolve(dir); real != filepath.Clean(dir) { // a link to another disk
			u.Writable = append(u.Writable, real)
		}
	}
	u.Writable = append(u.Writable, cfg.Sandbox.Writable...)
	for _, port := range cfg.Ports.Of("pgha") {
		u.LowPorts = u.LowPorts || port < 1024
	}
	u.Data = []string{resolve(p.Etcd())}
	if !u.Witness && cfg.Postgres.DataDir != "" {
		for _, dir := range append([]string{cfg.Postgres.DataDir}, databaseLinks(cfg.Postgres.DataDir)...) {
			u.Data = append(u.Data, resolve(dir))
		}
		u.Writable = append(u.Writable, DatabaseDirs(cfg.Postgres.DataDir)...)
	}
	return u
}

// resolve follows the links in a path as far as it exists.
func resolve(path string) string {
	path = filepath.Clean(path)
	if real, err := filepath.EvalSymlinks(path); err == nil || path == filepath.Dir(path) {
		return real
	}
	return filepath.Join(resolve(filepath.Dir(path)), filepath.Base(path))
}

// shared are directories that hold more than a database.
var shared = []string{"/", "/bin", "/boot", "/dev", "/etc", "/home", "/lib", "/opt", "/proc", "/root", "/run", "/sbin", "/sys", "/usr", "/usr/local", "/var", "/var/lib", "/var/log"}

// DatabaseDirs are the directories of a database: the one above its own, in which
// the data of a node that is copied anew is moved aside, and wherever its WAL and
// its table spaces lie.
func DatabaseDirs(dataDir string) []string {
	var dirs []string
	add := func(dir string) {
		for _, d := range []string{filepath.Clean(dir), resolve(dir)} {
			if above := filepath.Dir(d); !slices.Contains(shared, above) {
				d = above
			}
			if !slices.Contains(shared, d) {
				dirs = append(dirs, d)
			}
		}
	}
	add(dataDir)
	for _, link := range databaseLinks(dataDir) {
		add(link)
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// databaseLinks are the places outside of its directory that a database uses.
func databaseLinks(dataDir string) []string {
	links, _ := filepath.Glob(filepath.Join(dataDir, "pg_tblspc", "*"))
	var dirs []string
	for _, l := range append(links, filepath.Join(dataDir, "pg_wal")) {
		if to, err := os.Readlink(l); err == nil && filepath.IsAbs(to) {
			dirs = append(dirs, to)
		}
	}
	return dirs
}
