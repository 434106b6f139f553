package rolling

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// unwritableTask returns those of the given directories into which a copy cannot write on this node.
var unwritableTask = node.Task[unwritableRequest, []string]{Name: "find-unwritable-dirs"}

type unwritableRequest struct {
	Dirs []string `json:"dirs"`
}

// unwritableStatus is the exit status of writableScript for a directory that cannot be written.
const unwritableStatus = 3

// writableScript tests the nearest directory that exists, because pg_basebackup creates the missing ones.
const writableScript = `d=$1; while [ ! -e "$d" ] && [ -n "$d" ]; do d=${d%/*}; done
[ -d "$d/" ] && [ -w "$d/" ] && [ -x "$d/" ] || exit 3`

// findUnwritable asks the shell, which command runs with PostgreSQL's user and sandbox. Root in the daemon could write anywhere.
func findUnwritable(ctx context.Context, command func(context.Context, string, ...string) *exec.Cmd, dirs []string) ([]string, error) {
	var unwritable []string
	for _, dir := range dirs {
		if !strings.HasPrefix(dir, "/") { // an in-place tablespace lies inside the data directory
			continue
		}
		err := command(ctx, "/bin/sh", "-c", writableScript, "sh", dir).Run()
		if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == unwritableStatus {
			unwritable = append(unwritable, dir)
		} else if err != nil {
			return nil, fmt.Errorf("test the access to %s: %w", dir, err)
		}
	}
	return unwritable, nil
}

// requireTablespaces refuses a copy whose target cannot write the primary's tablespaces. A target with another version passes.
func (s *copySource) requireTablespaces(ctx context.Context, n *node.Node, name string) error {
	if target, _ := s.Member(name); target.Version != api.Version {
		return nil
	}
	// The two built-in tablespaces have no location. CollectRows returns the error.
	rows, _ := s.conn.Query(ctx, "SELECT pg_tablespace_location(oid) FROM pg_tablespace WHERE pg_tablespace_location(oid) <> ''")
	locations, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		return fmt.Errorf("list the tablespaces of %s: %w", s.Leader, err)
	}
	if len(locations) == 0 {
		return nil
	}
	member, err := n.Member(name)
	if err != nil {
		return err
	}
	unwritable, err := unwritableTask.RunOn(ctx, n, member, unwritableRequest{Dirs: locations})
	if err != nil {
		return fmt.Errorf("check the tablespaces on %s: %w", name, err)
	}
	if len(unwritable) > 0 {
		return cluster.Errorf(cluster.CodeConflict, "the data of %s is kept, because PostgreSQL there cannot write the tablespaces in %s: "+
			"create each directory with install -d -o postgres -g postgres -m 0700; if it is outside /srv, also see pgha help sandbox",
			name, api.Printable(api.AndList(unwritable)))
	}
	return nil
}
