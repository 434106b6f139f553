package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/apt"
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
)

// Minimum free space for a new node, in bytes.
const (
	minFreeData    = 1 << 30
	minFreeWitness = 200 << 20
)

// CheckFresh rejects a host that is already a node or holds another node's files. It returns the state of an interrupted init or
// join that may be retried.
func CheckFresh(p config.Paths, bootstrap bool) (interrupted *config.State, err error) {
	s, err := config.LoadState(p)
	switch {
	case errors.Is(err, config.ErrNoNode):
	case err != nil:
		return nil, err
	case s.Phase == config.PhasePreparing && s.IsBootstrapNode == bootstrap:
		return &s, nil
	case s.Phase == config.PhasePreparing:
		return nil, fmt.Errorf("%s was interrupted on this host: finish it by running it again, or clean up with pgha reset", config.SetupCommand(s))
	default:
		return nil, fmt.Errorf("this host is already node %q of cluster %q (%s): see pgha status; to use it for another cluster, pgha reset first",
			s.Node, s.ClusterName, s.ClusterID)
	}
	for dir, contents := range map[string]string{p.Etcd(): "etcd data", p.PKI(): "certificates"} {
		empty, err := host.DirEmpty(dir)
		if err != nil {
			return nil, err
		}
		if !empty {
			return nil, fmt.Errorf("%s holds the %s of a node, but %s is missing: restore that file if this is still a node, or move %s away",
				dir, contents, p.State(), p.Lib)
		}
	}
	if _, err := os.Stat(p.Config()); err == nil {
		return nil, fmt.Errorf("%s exists, but this host is not a node: move it away first", p.Config())
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("look for a configuration: %w", err)
	}
	return nil, nil
}

// CheckAddress refuses an address that this host does not have.
func CheckAddress(c config.File) error {
	ok, err := host.HasAddress(c.Address)
	if err != nil {
		return err
	}
	if !ok {
		return fmt.Errorf("address %s is not on this host: give the address at which the other nodes reach this host (--address)", c.Address)
	}
	return nil
}

// CheckPorts refuses when another program listens on a port of the node.
func CheckPorts(c config.File) error {
	var conflicts []string
	for _, p := range c.Ports.All() {
		if c.Role == cluster.RoleWitness && !p.Witness {
			continue
		}
		process, err := portListener(*p.Number)
		if err != nil {
			return err
		}
		if process != "" {
			conflicts = append(conflicts, fmt.Sprintf("port %d (%s) is taken by %s", *p.Number, p.Name, process))
		}
	}
	if len(conflicts) > 0 {
		return fmt.Errorf("%s: stop that process, or choose another port (--port NAME=N)", strings.Join(conflicts, ", "))
	}
	return nil
}

// portListener describes the process that listens on port, or returns "".
func portListener(port uint16) (string, error) {
	proc, pid, _, err := host.PortOwner(port)
	if pid != 0 {
		proc += fmt.Sprintf(" (pid %d)", pid)
	}
	return proc, err
}

// PortConflicts describes the foreign listeners on the ports of a program that does not start. ownPID is its process, if it has one.
func PortConflicts(ports []uint16, program string, ownPID int) (conflicts api.Conditions) {
	for _, port := range ports {
		l, found := host.FindListener(port)
		if !found || l.IsPgha() || l.PID != 0 && l.PID == ownPID {
			continue
		}
		message := api.Printable(fmt.Sprintf("port %d is taken by %s, and %s cannot start without it", port, l, program))
		c := api.CodePortTaken.New(message, "stop that program")
		c.Command = l.StopCommand()
		c.Remedy += api.Because(c.Command)
		conflicts = append(conflicts, c)
	}
	return conflicts
}

// CheckDisk refuses a host whose disk is nearly full.
// It also refuses Azure's temporary disk.
func CheckDisk(p config.Paths, c config.File) error {
	for _, dir := range p.DataPaths(c.Role, c.Postgres.DataDir) {
		if host.OnTemporaryDisk(dir) {
			return host.TemporaryDiskError(dir)
		}
	}
	need, dirs := uint64(minFreeWitness), []string{p.Lib}
	if c.Role == cluster.RoleData {
		need = minFreeData
		if c.Postgres.DataDir != "" { // if unset, it will be below Lib or adopted
			dirs = append(dirs, c.Postgres.DataDir, filepath.Join(c.Postgres.DataDir, "pg_wal"))
		}
	}
	for _, d := range dirs {
		free, total, err := host.DiskFree(d)
		if err != nil {
			return err
		}
		if free < need {
			return fmt.Errorf("the disk of %s is nearly full: %s free of %s, a %s node needs %s at least: free some space",
				d, config.FormatBytes(free), config.FormatBytes(total), c.Role, config.FormatBytes(need))
		}
	}
	return nil
}

// CheckDataDir refuses a data directory that is not empty.
func CheckDataDir(dir string) error {
	empty, err := host.DirEmpty(dir)
	if err != nil {
		return err
	}
	if !empty {
		return fmt.Errorf("data directory %s is not empty: move it away, or take it over as the first node with pgha init --adopt %s", dir, dir)
	}
	return nil
}

// MissingPackages lists the distribution's packages that a node of this role
// still needs. major is the version of PostgreSQL that its cluster runs, 0 if there is
// none yet.
func MissingPackages(role cluster.NodeRole, major int) []apt.Package {
	missing := apt.MissingPackages(string(role))
	if i := slices.IndexFunc(missing, func(p apt.Package) bool { return p.Name == "postgresql" }); i >= 0 {
		missing[i].MaxMajor = patroni.NewestPostgres
	}
	if role == cluster.RoleWitness || major == 0 {
		return missing
	}
	missing = slices.DeleteFunc(missing, func(p apt.Package) bool { return p.Name == "postgresql" }) // may be another version
	found, err := host.PostgresBinDirs()
	if err != nil || !slices.ContainsFunc(found, func(pg host.PG) bool { return pg.Major == major }) {
		missing = slices.Insert(missing, 0, apt.Package{Name: fmt.Sprintf("postgresql-%d", major), Purpose: "the database server"})
	}
	return missing
}

// CheckPatroni rejects a Patroni that is unsupported or too old for a new cluster's PostgreSQL. major is 0 for an existing cluster.
func CheckPatroni(ctx context.Context, major int) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	v, err := patroni.InstalledVersion(ctx, patroni.BinaryPath)
	if err != nil {
		return fmt.Errorf("ask Patroni for its version: %w", err)
	}
	dir, _ := patroni.ModuleDir() // only for the message
	return patroni.WithModuleDir(cmp.Or(v.CheckSupported(), v.CheckCompatible(major)), dir)
}

// ChoosePostgres returns the PostgreSQL installation of the given major version, or the newest supported version if major is 0.
func ChoosePostgres(major int) (host.PG, error) {
	found, err := host.PostgresBinDirs()
	if err != nil {
		return host.PG{}, err
	}
	return choosePostgres(found, major)
}

// choosePostgres expects found to be sorted newest first.
func choosePostgres(found []host.PG, major int) (host.PG, error) {
	var unsupported error
	for _, pg := range found {
		if major != 0 && pg.Major != major {
			continue
		}
		err := patroni.CheckPostgresVersion(pg.Major)
		if err == nil {
			return pg, nil
		}
		unsupported = err
	}
	switch {
	case unsupported != nil:
		return host.PG{}, unsupported
	case major == 0:
		return host.PG{}, errors.New("no PostgreSQL is installed: install postgresql")
	}
	return host.PG{}, fmt.Errorf("PostgreSQL %d is needed and not installed here: install postgresql-%d", major, major)
}

// DefaultDataDir returns the default PostgreSQL data directory.
func DefaultDataDir(p config.Paths, major int) string {
	return filepath.Join(p.Lib, "postgres", fmt.Sprint(major), "data")
}
