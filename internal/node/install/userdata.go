package install

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"pgha/internal/base/remedy"
	"pgha/internal/base/run"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/postgres"
	"pgha/supervisor"
	"pgha/systemd"
)

const (
	firstUserOID    = 16384  // PostgreSQL's FirstNormalObjectId: initdb assigns only lower OIDs and file numbers
	largeObjectFile = "2613" // pg_largeobject, which is empty after initdb
)

// CheckNoUserData refuses to set up a node if that would stop or disable a running PostgreSQL that holds user data.
// The server on the data directory adopt is exempt, because the node continues to serve its data.
func CheckNoUserData(ctx context.Context, role cluster.NodeRole, adopt string) error {
	if role != cluster.RoleData || !systemd.Available() { // no PostgreSQL unit is stopped
		return nil
	}
	return checkNoUserData(ctx, "/proc", adopt)
}

func checkNoUserData(ctx context.Context, proc, adopt string) error {
	servers, err := affectedServers(proc)
	if err != nil {
		return fmt.Errorf("cannot check a running PostgreSQL for user data: %w. Stop that server and repeat the command", err)
	}
	for _, s := range servers {
		if adopt != "" && resolveSymlinks(adopt) == resolveSymlinks(s.dir) {
			continue
		}
		finding := "holds user data"
		switch oids, err := userDatabases(os.DirFS(s.dir)); {
		case err != nil:
			finding = fmt.Sprintf("may hold user data (%v)", err)
		case len(oids) == 0:
			continue
		default:
			if names := s.databaseNames(ctx, oids); names != "" {
				finding += " (databases: " + names + ")"
			}
		}
		return fmt.Errorf("the running PostgreSQL in %s %s, and a data node on this host would take that server offline. "+
			"To keep serving the data, create the cluster with pgha init --adopt %s. Otherwise stop the server (%s) and repeat the command",
			s.dir, finding, remedy.Quote(s.dir), s.stop)
	}
	return nil
}

// runningServer is a postmaster that pgha did not start.
type runningServer struct {
	dir             string
	port, socketDir string
	stop            string // the command that stops the server
}

// affectedServers lists the postmasters that depend on the units in [systemd.PostgresUnits].
// It reads the process table because pg_lsclusters omits servers that Patroni runs outside /etc/postgresql.
func affectedServers(proc string) ([]runningServer, error) {
	processes, err := os.ReadDir(proc)
	if err != nil {
		return nil, err
	}
	var servers []runningServer
	for _, p := range processes {
		read := func(name string) string {
			data, _ := os.ReadFile(filepath.Join(proc, p.Name(), name)) // the process may have exited
			return strings.TrimSpace(string(data))
		}
		if name := read("comm"); name != "postgres" && name != "postmaster" {
			continue
		}
		s := runningServer{stop: decideStopCommand(read("cgroup"), read("cmdline"))}
		if s.stop == "" {
			continue
		}
		var pidFile []byte
		s.dir, err = os.Readlink(filepath.Join(proc, p.Name(), "cwd"))
		if err == nil {
			pidFile, err = postgres.ReadDataFile(s.dir, "postmaster.pid")
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ESRCH) {
			return nil, err
		}
		lines := strings.Split(string(pidFile), "\n")
		if lines[0] != p.Name() { // a backend, or a server in a container
			continue
		}
		if len(lines) > 4 {
			s.port, s.socketDir = lines[3], lines[4]
		}
		servers = append(servers, s)
	}
	return servers, nil
}

// decideStopCommand returns the command that stops a postmaster, or "" if setting up a node does not affect the postmaster.
func decideStopCommand(cgroup, cmdline string) string {
	for _, unit := range strings.FieldsFunc(cgroup, func(r rune) bool { return r == '/' || r == '\n' }) {
		if systemd.IsPostgresUnit(unit) {
			return "systemctl stop " + remedy.Quote(unit)
		}
	}
	// pg_ctlcluster and Patroni pass these options. Their units also control a server that was started from a shell.
	if strings.Contains(cmdline, "file=/etc/postgresql/") || strings.Contains(cmdline, "--cluster_name=") {
		return "pg_ctl stop"
	}
	return ""
}

// userDatabases returns the OIDs of the databases that were created after initdb or contain user relations or large objects.
// It reads only directories, so it also works for a server that is in recovery or refuses the login.
func userDatabases(dataDir fs.FS) ([]string, error) {
	if _, err := fs.ReadDir(dataDir, "base"); err != nil { // Glob ignores I/O errors
		return nil, err
	}
	dirs, _ := fs.Glob(dataDir, "base/[0-9]*") // both patterns are valid
	inTablespaces, _ := fs.Glob(dataDir, "pg_tblspc/*/PG_*/[0-9]*")
	var oids []string
	for _, dir := range append(dirs, inTablespaces...) {
		files, err := fs.ReadDir(dataDir, dir)
		if err != nil {
			return nil, err
		}
		if oid := filepath.Base(dir); isUserOID(oid) || slices.ContainsFunc(files, isUserFile) {
			oids = append(oids, oid)
		}
	}
	return oids, nil
}

func isUserOID(name string) bool {
	oid, err := strconv.ParseUint(name, 10, 32)
	return err == nil && oid >= firstUserOID
}

func isUserFile(file fs.DirEntry) bool {
	if file.Name() != largeObjectFile {
		return isUserOID(file.Name())
	}
	info, err := file.Info()
	return err != nil || info.Size() > 0
}

// databaseNames looks up the names for the error message. It returns "" if the data directory's owner cannot log in on the socket.
func (s runningServer) databaseNames(ctx context.Context, oids []string) string {
	var owner syscall.Stat_t
	if !filepath.IsAbs(s.socketDir) || syscall.Stat(s.dir, &owner) != nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	out, err := run.Isolated(ctx, &syscall.Credential{Uid: owner.Uid, Gid: owner.Gid}, supervisor.PlainEnv,
		"/usr/bin/psql", "-XAtw0", "-h", s.socketDir, "-p", s.port, "-d", "postgres",
		"-c", "SELECT oid, datname FROM pg_catalog.pg_database ORDER BY datname").Output()
	if err != nil {
		return ""
	}
	var names []string
	for row := range strings.SplitSeq(string(out), "\x00") {
		if oid, name, _ := strings.Cut(row, "|"); slices.Contains(oids, oid) {
			names = append(names, strconv.Quote(name))
		}
	}
	return strings.Join(names, ", ")
}
