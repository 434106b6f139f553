package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/host"
	program "pgha/internal/base/run"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
)

// psqlPrimaryTimeout bounds the wait for a primary, in case a promotion is in progress.
const psqlPrimaryTimeout = 5 * time.Second

func psqlCommand() *cli.Command {
	return &cli.Command{
		Name:      "psql",
		Usage:     "run psql as the superuser on the primary, another --node, or the temporary instance (--beside)",
		ArgsUsage: "[--node NAME | --beside] [psql's own options and arguments]",
		// All options except a leading --node or --beside are passed to psql.
		SkipFlagParsing: true,
		Action:          runPsql,
	}
}

// cutNodeFlag removes a leading --node NAME from args.
func cutNodeFlag(args []string) (name string, rest []string, err error) {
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
	return config.NodeNameOf(name), rest, nil
}

func runPsql(c *cli.Context) error {
	if first := c.Args().First(); first == "--help" || first == "-h" {
		return cli.ShowSubcommandHelp(c)
	}
	if c.Args().First() == "--beside" {
		recordPsql(c.Context, "the restored copy")
		return execPsqlOnSideInstance(c.Context, c.Args().Tail())
	}
	name, args, err := cutNodeFlag(c.Args().Slice())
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
	for start := time.Now(); err == nil && name == "" && s.Leader == "" && time.Since(start) < psqlPrimaryTimeout; {
		time.Sleep(200 * time.Millisecond)
		s, err = api.NewLocal(paths).Status(c.Context)
	}
	if err != nil {
		return err
	}
	target := cmp.Or(name, s.Leader)
	if target == "" {
		return fmt.Errorf("there is no primary to connect to (%s): see pgha status, or name a node with --node", s.Verdict)
	}
	var names []string
	for _, m := range s.Members {
		if m.Role != cluster.RoleData {
			continue
		}
		names = append(names, m.Name)
		if m.Name == target {
			recordPsql(c.Context, m.Name)
			return execPsqlOnMember(paths, m, args)
		}
	}
	return fmt.Errorf("%q is not a data node of this cluster: use one of %s", target, strings.Join(names, ", "))
}

// recordPsql writes the operator to the daemon's log. It never keeps the superuser out, who may be needed to repair the node.
func recordPsql(ctx context.Context, target string) {
	_ = localClient().Call(ctx, http.MethodPost, api.PathPsql, api.PsqlRecord{Operator: operatorName(), Target: target}, &struct{}{})
}

// findPsql returns the path of psql. Debian's wrapper adds a better line editor but starts more slowly, so non-interactive use
// bypasses it.
func findPsql() (string, error) {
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

// execPsqlOnMember replaces this process with psql connected to m. It authenticates by certificate, so no password is on the
// command line or in the environment.
func execPsqlOnMember(paths config.Paths, m api.MemberStatus, args []string) error {
	cert := config.AdminBundlePath(paths)
	mode, caFile := pki.Dir{Path: paths.PKI()}.PostgresVerification()
	return execSuperuserPsql(args, "PGHOST="+m.Addr.String(), fmt.Sprintf("PGPORT=%d", m.PostgresPort),
		"PGSSLMODE="+mode, "PGSSLROOTCERT="+caFile, "PGSSLCERT="+cert, "PGSSLKEY="+cert, "PGCONNECT_TIMEOUT=10")
}

// execSuperuserPsql replaces this process with psql, logging in as the superuser.
func execSuperuserPsql(args []string, connEnv ...string) error {
	bin, err := findPsql()
	if err != nil {
		return errors.New("psql is not installed: apt-get install postgresql-client")
	}
	env := os.Environ() // main has removed PostgreSQL's variables, which could lead to another server
	if options := program.UserVariable("PGOPTIONS"); options != "" {
		env = append(env, "PGOPTIONS="+options)
	}
	env = append(append(env, "PGUSER=postgres", "PGDATABASE=postgres", "PGAPPNAME=psql by "+operatorName()), connEnv...)
	if err := syscall.Exec(bin, append([]string{"psql"}, args...), env); err != nil {
		return fmt.Errorf("run psql: %w", err)
	}
	return nil
}
