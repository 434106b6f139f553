package install

import (
	"os"
	"path/filepath"
	"slices"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/systemd"
)

// BuildUnit returns a node's systemd unit, with a sandbox derived from the configuration and the database's location.
func BuildUnit(p config.Paths, cfg config.File, binary string) systemd.Unit {
	u := systemd.Unit{Binary: binary, Witness: cfg.Role != cluster.RoleData}
	dirs := []string{p.Etc, p.Lib, p.Run, p.Log}
	u.Writable = append(u.Writable, dirs...)
	dirs = append(dirs, p.PKI(), p.Etcd(), p.Snapshots(), p.PatroniDir(), p.HAProxyDir(), p.PoolerDir(),
		p.Backup(), filepath.Join(p.Lib, "postgres"), filepath.Join(p.Log, "postgres"))
	for _, dir := range append(dirs, cfg.Sandbox.Writable...) {
		if real := resolveSymlinks(dir); real != filepath.Clean(dir) { // a link to another disk
			u.Writable = append(u.Writable, real)
		}
	}
	u.Writable = append(u.Writable, cfg.Sandbox.Writable...)
	for _, port := range cfg.Ports.Of("pgha") {
		u.LowPorts = u.LowPorts || port < 1024
	}
	u.Data = []string{resolveSymlinks(p.Etcd())}
	if !u.Witness && cfg.Postgres.DataDir != "" {
		for _, dir := range append([]string{cfg.Postgres.DataDir}, databaseLinks(cfg.Postgres.DataDir)...) {
			u.Data = append(u.Data, resolveSymlinks(dir))
		}
		u.Writable = append(u.Writable, DatabaseDirs(cfg.Postgres.DataDir)...)
	}
	return u
}

// resolveSymlinks resolves the links in the existing prefix of path.
func resolveSymlinks(path string) string {
	path = filepath.Clean(path)
	if real, err := filepath.EvalSymlinks(path); err == nil || path == filepath.Dir(path) {
		return real
	}
	return filepath.Join(resolveSymlinks(filepath.Dir(path)), filepath.Base(path))
}

// systemDirs hold more than a database, so DatabaseDirs never returns them.
var systemDirs = []string{"/", "/bin", "/boot", "/dev", "/etc", "/home", "/lib", "/opt", "/proc", "/root",
	"/run", "/sbin", "/sys", "/usr", "/usr/local", "/var", "/var/lib", "/var/log"}

// DatabaseDirs returns the directories that a database needs to write: the parent of dataDir, where old data is set aside before
// a reclone, and the WAL and tablespace locations.
func DatabaseDirs(dataDir string) []string {
	var dirs []string
	add := func(dir string) {
		for _, d := range []string{filepath.Clean(dir), resolveSymlinks(dir)} {
			if parent := filepath.Dir(d); !slices.Contains(systemDirs, parent) {
				d = parent
			}
			if !slices.Contains(systemDirs, d) {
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

// databaseLinks returns the targets of the tablespace and WAL symlinks.
func databaseLinks(dataDir string) []string {
	links, _ := filepath.Glob(filepath.Join(dataDir, "pg_tblspc", "*"))
	var dirs []string
	for _, l := range append(links, filepath.Join(dataDir, "pg_wal")) {
		if target, err := os.Readlink(l); err == nil && filepath.IsAbs(target) {
			dirs = append(dirs, target)
		}
	}
	return dirs
}
