package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// psqlWaits is for how long a primary is waited for: one may just be taking over.
const psqlWaits = 5 * time.Second

func psqlCommand() *cli.Command {
	return &cli.Command{
		Name: "psql", Category: "cluster",
		Usage:     "open a session as the superuser, on the primary, on --node, or in the past that pgha restore shows --beside it",
		ArgsUsage: "[--node NAME | --beside] [psql's own options and arguments]",
		// All options but the first one are psql's.
		SkipFlagParsing: true,
		Action:          runPsql,
	}
}

// psqlNode takes a leading --node NAME off the arguments.
func psqlNode(args []string) (name string, rest []string, err error) {
	if len(args) == 0 {
		return "", nil, nil
	}
	name, ok := strings.CutPrefix(args[0], "--node=")
	rest = args[1:]
	switch {
	case !ok && args[0] != "--node":
		return "", args, nil
	case !ok && len(rest) > 0:
		name, rest = rest[0], rest[1:]
	}
	if name == "" || name == "--node" {
		return "", nil, errors.New("--node needs the name of a data node")
	}
	return name, rest, nil
}

func runPsql(c *cli.Context) error {
	if first := c.Args().First(); first == "--help" || first == "-h" {
		return cli.ShowSubcommandHelp(c)
	}
	if c.Args().First() == "--beside" {
		return psqlBeside(c.Context, c.Args().Tail())
	}
	name, args, err := psqlNode(c.Args().Slice())
	if err != nil {
		return err
	}
	if err := host.CheckRoot(); err != nil {
		return err
	}
	paths := config.DefaultPaths()
	state, err := config.LoadState(paths)
	if err != nil {
		return err
	}
	if state.Role == cluster.RoleWitness {
		return errors.New("a witness holds no key to the data: run pgha psql on a data node")
	}
	s, err := api.NewLocal(paths).Status(c.Context)
	for began := time.Now(); err == nil && name == "" && s.Leader == "" && time.Since(began) < psqlWaits; {
		time.Sleep(200 * time.Millisecond)
		s, err = api.NewLocal(paths).Status(c.Context)
	}
	if err != nil {
		return err
	}
	want := cmp.Or(name, s.Leader)
	if want == "" {
		return fmt.Errorf("there is no primary to connect to (%s): see pgha status, or name a node with --node", s.Verdict)
	}
	var names []string
	for _, m := range s.Members {
		if m.Role != cluster.RoleData {
			continue
		}
		names = append(names, m.Name)
		if m.Name == want {
			return execPsql(paths, m, args)
		}
	}
	return fmt.Errorf("%q is no data node of this cluster: use one of %s", want, strings.Join(names, ", "))
}

// psqlProgram finds psql. Debian's is a wrapper, which brings a better line editor for
// people; for scripts it takes longer to start than psql does.
func psqlProgram() (string, error) {
	if !isTerminal(os.Stdin) {
		all, err := host.PostgresBinDirs()
		if err != nil {
			return "", err
		}
		for _, pg := range all {
			if bin, err := exec.LookPath(filepath.Join(pg.BinDir, "psql")); err == nil {
				return bin, nil
			}
		}
	}
	return exec.LookPath("psql")
}

// execPsql replaces this process by psql. The certificate is the credential:
// no password is on the command line or in the environment.
func execPsql(paths config.Paths, m api.MemberStatus, args []string) error {
	cert := config.AdminBundlePath(paths)
	return becomePsql(args, "PGHOST="+m.Addr.String(), fmt.Sprintf("PGPORT=%d", m.PostgresPort),
		"PGSSLMODE=verify-full", "PGSSLROOTCERT="+config.CAPath(paths), "PGSSLCERT="+cert, "PGSSLKEY="+cert, "PGCONNECT_TIMEOUT=10")
}

// becomePsql replaces this process by psql, as the superuser.
func becomePsql(args []string, where ...string) error {
	bin, err := psqlProgram()
	if err != nil {
		return errors.New("psql is not installed: apt-get install postgresql-client")
	}
	env := []string{}
	for _, e := range os.Environ() {
		if !strings.HasPrefix(e, "PG") || strings.HasPrefix(e, "PGHA") || strings.HasPrefix(e, "PGOPTIONS=") {
			env = append(env, e)
		}
	}
	env = append(append(env, "PGUSER=postgres", "PGDATABASE=postgres"), where...)
	if err := syscall.Exec(bin, append([]string{"psql"}, args...), env); err != nil {
		return fmt.Errorf("run psql: %w", err)
	}
	return nil
}
