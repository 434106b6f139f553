//go:build full

package patroni

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"pgha/internal/base/fsx"
	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

func TestSettingsChangeAroundStart(t *testing.T) {
	const values = "current_setting('work_mem') || ' ' || current_setting('track_commit_timestamp')"
	t.Run("during a start", func(t *testing.T) {
		n := startObservedNode(t, map[string]string{"commit_delay": "7"})
		hold := filepath.Join(n.conf.SocketDir, "hold")
		must.Succeed(t, os.WriteFile(hold, nil, 0o644))
		defer func() { _ = os.Remove(hold) }()
		n.stopPostgresUntilNextStart(t)
		n.conf.Postgres = map[string]string{"work_mem": "9MB", "track_commit_timestamp": "on"}
		n.conf.HBA = []string{"hostssl all bob all reject"}
		n.deliverFile(t)
		n.deliverConfigKey(t)
		must.Succeed(t, os.Remove(hold))
		n.awaitValue(t, values+" || ' ' || current_setting('commit_delay')", "9MB off 0")
		n.awaitValue(t, "auth_method FROM pg_hba_file_rules WHERE user_name = '{bob}'", "reject")
		wait.ForSuccess(t, "a pending restart", func(ctx context.Context) error {
			if s, err := n.client(t).Status(ctx); err != nil || s.PendingRestart {
				return err
			}
			return errors.New("none is reported")
		})
	})
	t.Run("between failing starts", func(t *testing.T) {
		n := startObservedNode(t, map[string]string{"track_commit_timestamp": "on"})
		n.conf.Postgres["shared_preload_libraries"] = "missing"
		n.deliverFile(t)
		n.stopPostgresUntilNextStart(t)
		n.conf.Postgres = map[string]string{"work_mem": "9MB"}
		n.deliverFile(t)
		n.awaitStarts(t, n.countStarts(t)+2) // the first may have begun before the delivery
		n.deliverConfigKey(t)
		n.awaitValue(t, values, "9MB off")
	})
}

// observedPostgres counts the starts of the server, and delays them while the file "hold" exists.
const observedPostgres = `#!/bin/sh
case "$*" in *--listen_addresses=*)
	echo >>%[1]s/starts
	while [ -e %[1]s/hold ]; do sleep 0.05; done
esac
exec %[2]s/postgres "$@"
`

func startObservedNode(t *testing.T, parameters map[string]string) *node {
	t.Helper()
	e := newTestEnv(t)
	m := e.newMember(t, "n1", "127.0.0.1")
	n := e.newNode(t, m, m)
	n.conf.Postgres, n.conf.BinDir = parameters, e.dir
	for _, name := range []string{"initdb", "pg_ctl", "pg_controldata", "pg_isready", "pg_rewind", "pg_waldump"} {
		must.Succeed(t, os.Symlink(filepath.Join(e.pgBin, name), filepath.Join(e.dir, name)))
	}
	must.Succeed(t, os.WriteFile(filepath.Join(e.dir, "postgres"), fmt.Appendf(nil, observedPostgres, n.conf.SocketDir, e.pgBin), 0o755))
	n.writeConfig(t)
	n.start(t)
	n.waitRole(t, RoleLeader)
	return n
}

func (n *node) countStarts(t *testing.T) int {
	t.Helper()
	lines, err := os.ReadFile(filepath.Join(n.conf.SocketDir, "starts"))
	must.Succeed(t, err)
	return len(lines)
}

// awaitStarts waits until so many starts have begun, or one has succeeded.
func (n *node) awaitStarts(t *testing.T, want int) {
	t.Helper()
	wait.ForSuccess(t, "a start of PostgreSQL", func(ctx context.Context) error {
		if n.countStarts(t) >= want {
			return nil
		}
		_, err := n.selectValue(ctx, "1")
		return err
	})
}

func (n *node) stopPostgresUntilNextStart(t *testing.T) {
	t.Helper()
	starts := n.countStarts(t)
	pid, running := runningPostmaster(n.conf.DataDir)
	if !running {
		t.Fatal("PostgreSQL is not running")
	}
	must.Succeed(t, syscall.Kill(pid, syscall.SIGINT))
	n.awaitStarts(t, starts+1)
}

// deliverFile waits until Patroni has loaded the node's file, which a tag in its member key shows.
func (n *node) deliverFile(t *testing.T) {
	t.Helper()
	n.conf.Tags.CloneFrom = !n.conf.Tags.CloneFrom
	n.writeConfig(t)
	must.Succeed(t, n.client(t).Reload(t.Context()))
	wait.ForSuccess(t, "Patroni to load its file", func(ctx context.Context) error {
		member, err := n.env.etcd.Get(ctx, "/service/"+testScope+"/members/"+n.conf.Name)
		if err == nil && (len(member.Kvs) == 0 || strings.Contains(string(member.Kvs[0].Value), "clonefrom") != n.conf.Tags.CloneFrom) {
			return errors.New("the tag is unchanged")
		}
		return err
	})
}

// deliverConfigKey patches the shared parameters until Patroni has loaded them.
func (n *node) deliverConfigKey(t *testing.T) {
	t.Helper()
	wait.ForSuccess(t, "Patroni to load the config key", func(ctx context.Context) error {
		var loaded map[string]any
		if err := fsx.ReadJSON(filepath.Join(n.conf.DataDir, "patroni.dynamic.json"), &loaded); err != nil {
			return err
		}
		if patch := SharedPatch(loaded, n.conf.Postgres); patch != nil {
			return errors.Join(fmt.Errorf("it lacks %v", patch), n.client(t).PatchConfig(ctx, patch))
		}
		return nil
	})
}

func (n *node) selectValue(ctx context.Context, expression string) (string, error) {
	out, err := exec.CommandContext(ctx, n.env.pgBin+"/psql", "-h", n.conf.SocketDir, "-p", fmt.Sprint(n.conf.Ports.Postgres),
		"-U", Superuser, "-XAtc", "SELECT "+expression).Output()
	return strings.TrimSpace(string(out)), err
}

func (n *node) awaitValue(t *testing.T, expression, want string) {
	t.Helper()
	wait.ForSuccess(t, want, func(ctx context.Context) error {
		got, err := n.selectValue(ctx, expression)
		if err == nil && got != want {
			return fmt.Errorf("PostgreSQL has %q", got)
		}
		return err
	})
}
