package doctor

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
)

// debianModules is where Debian's packages put Python modules.
const debianModules = "/usr/lib/python3/dist-packages"

// decidePrograms names the unusable files, and the command that installs their packages again. The distribution's services do not
// start, because setup has masked them.
func decidePrograms(p Programs) verdict {
	if len(p.Missing) == 0 {
		return verdict{}
	}
	message := "packages are missing or damaged: " + api.AndList(p.Missing) + api.Paren(strings.Join(p.Faults, ", "))
	command := "apt-get install --reinstall --no-install-recommends -y "
	if p.Held {
		command += "--allow-change-held-packages "
	}
	return critical(message, command+strings.Join(p.Missing, " ")).onNode()
}

// inspectInstallation checks the programs of a data node and their users.
func inspectInstallation(cfg config.File) Programs {
	p := inspectPrograms("/", cfg)
	for _, account := range [][2]string{{patroni.OSUser, "postgresql-common"}, {"haproxy", "haproxy"}} {
		if _, exists := lookupUser(account[0]); !exists {
			p.addFault(account[1], "the user "+account[0]+" does not exist")
		}
	}
	return p
}

func (p *Programs) findHolds(ctx context.Context) {
	if len(p.Missing) > 0 {
		known, _ := queryPackages(ctx, p.Missing) // apt reports a hold itself
		p.Held = slices.ContainsFunc(p.Missing, func(name string) bool { return known[name].held })
	}
}

// lookupUser asks a directory service only for a user that /etc lacks.
func lookupUser(name string) (user syscall.Credential, exists bool) {
	user, err := host.LocalCredential(name)
	if err != nil {
		user, err = host.Credential(name)
	}
	return user, err == nil
}

// inspectPrograms checks the programs and Python modules of a data node below root.
func inspectPrograms(root string, cfg config.File) (p Programs) {
	check := func(name, path string) { p.addFault(name, describeUnusable(root, path, true)) }
	if major, ok := strings.CutPrefix(cfg.Postgres.BinDir, "/usr/lib/postgresql/"); ok {
		major, _, _ = strings.Cut(major, "/")
		for _, program := range []string{"postgres", "pg_ctl", "pg_controldata", "pg_rewind"} {
			check("postgresql-"+major, filepath.Join(cfg.Postgres.BinDir, program))
		}
		for _, program := range []string{"pg_isready", "pg_basebackup"} {
			check("postgresql-client-"+major, filepath.Join(cfg.Postgres.BinDir, program))
		}
	}
	check("patroni", patroni.BinaryPath)
	check("haproxy", "/usr/sbin/haproxy")
	// These two are optional, and the daemon installs a missing one when it needs it.
	for _, path := range []string{pgbackrest.Program, "/usr/sbin/pgbouncer"} {
		if _, err := os.Stat(filepath.Join(root, path)); err == nil {
			check(filepath.Base(path), path)
		}
	}
	// A Patroni from elsewhere has its own interpreter and modules.
	if python, _, err := patroni.Interpreter(filepath.Join(root, patroni.BinaryPath)); err != nil || python == "/usr/bin/python3" {
		p.inspectPython(root)
	}
	return p
}

func (p *Programs) inspectPython(root string) {
	if version, err := os.Readlink(filepath.Join(root, "/usr/bin/python3")); err == nil && filepath.Dir(version) == "." {
		p.addFault(version+"-minimal", describeUnusable(root, "/usr/bin/"+version, true))
	} else {
		p.addFault("python3-minimal", describeUnusable(root, "/usr/bin/python3", true))
	}
	// Debian's Patroni does not depend on all of these, so apt autoremove may remove them. Either driver will do.
	for _, modules := range [][]string{{"etcd"}, {"idna"}, {"psycopg2", "psycopg"}} {
		isUsable := func(module string) bool {
			fromPip, _ := filepath.Glob(filepath.Join(root, "/usr/local/lib/python3*/dist-packages", module)) // the pattern is valid
			return len(fromPip) > 0 || describeUnusable(root, moduleFile(module), false) == ""
		}
		if !slices.ContainsFunc(modules, isUsable) {
			p.addFault("python3-"+modules[0], describeUnusable(root, moduleFile(modules[0]), false))
		}
	}
}

func moduleFile(module string) string { return filepath.Join(debianModules, module, "__init__.py") }

// addFault records the first fault of each package. It ignores an empty one.
func (p *Programs) addFault(name, fault string) {
	if fault != "" && !slices.Contains(p.Missing, name) {
		p.Missing, p.Faults = append(p.Missing, name), append(p.Faults, fault)
	}
}

// describeUnusable says why the users of the node's programs cannot read or run a file, or returns "".
func describeUnusable(root, path string, isProgram bool) string {
	st, err := os.Stat(filepath.Join(root, path))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return path + " is missing"
	case err != nil:
		return ""
	case st.Size() == 0:
		return path + " is empty"
	case isProgram && st.Mode()&0o011 == 0:
		return path + " is not executable"
	case !isProgram && st.Mode()&0o044 == 0:
		return path + " is not readable"
	}
	return ""
}
