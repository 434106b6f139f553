//go:build full

package operations

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// TestRestart restarts PostgreSQL in every way that an operator can ask for.
func TestRestart(t *testing.T) {
	r := sharedRig(t)
	r.testDoctor(t)
	r.Step(t, "refusals", func(t *testing.T, _ *testbed.Writer) {
		s := r.AwaitHealthy(t)
		r.MustFail(t, "n1", []string{"restart"}, "Name one of n1, n2", "--rolling")
		r.MustFail(t, "n1", []string{"restart", "n9"}, `no node "n9"`, "n1, n2, witness")
		r.MustFail(t, "n1", []string{"restart", "witness"}, "witness is a witness")
		r.MustFail(t, "witness", []string{"restart", "--rolling"}, "run it on n1 or n2")
		r.MustFail(t, "n1", []string{"restart", s.Leader}, s.Leader+" is the primary", "--yes")
		r.MustFail(t, "n1", []string{"reinit"}, "name of a replica")
		r.MustFail(t, "n1", []string{"reinit", "--yes", s.Leader}, s.Leader+" is the primary", "pgha switchover")
		r.MustFail(t, "n1", []string{"reinit", clustertest.OtherDataNode(s.Leader)}, "--yes")
		r.MustFail(t, "n1", []string{"reload", "witness"}, "nothing to reload")
	})
	r.Step(t, "logins fail", r.testFailingLogins)
	r.Step(t, "a replica restarts", func(t *testing.T, w *testbed.Writer) {
		replica := clustertest.OtherDataNode(r.AwaitHealthy(t).Leader)
		before := r.postgresStartTimes(t)
		r.MustRun(t, "n1", "restart", replica)
		after := r.postgresStartTimes(t)
		if before[replica] == after[replica] || before[clustertest.OtherDataNode(replica)] != after[clustertest.OtherDataNode(replica)] {
			t.Errorf("postmasters before %v and after %v, and %s was to restart", before, after, replica)
		}
		r.RequireNoClientErrors(t, w)
	})
	r.Step(t, "all read their configuration again", func(t *testing.T, w *testbed.Writer) {
		before := r.postgresStartTimes(t)
		s := r.Session(t, "n1", 5432)
		workers := r.processPIDs(t, "n1", "haproxy")
		r.MustRun(t, "n2", "reload")
		if current := r.processPIDs(t, "n1", "haproxy"); slices.Equal(workers, current) {
			t.Errorf("HAProxy on n1 has the processes %v, as before", current)
		}
		if after := r.postgresStartTimes(t); fmt.Sprint(before) != fmt.Sprint(after) {
			t.Errorf("postmasters before %v and after %v", before, after)
		}
		if err := s.Ping(timeoutCtx(t, waitTimeout)); err != nil {
			t.Errorf("a session did not survive: %v", err)
		}
		r.RequireNoClientErrors(t, w)
	})
	r.Step(t, "the primary restarts in its place", func(t *testing.T, _ *testbed.Writer) {
		leader := r.AwaitHealthy(t).Leader
		before := r.postgresStartTimes(t)
		r.MustRun(t, "n1", "restart", "--yes", leader)
		if s := r.AwaitHealthy(t); s.Leader != leader {
			t.Errorf("%s leads after %s has restarted", s.Leader, leader)
		}
		if after := r.postgresStartTimes(t); before[leader] == after[leader] {
			t.Errorf("PostgreSQL on %s has not restarted", leader)
		}
	})
	r.Step(t, "packages are upgraded", r.testPackageUpgrade)
	r.Step(t, "a new Patroni does not fit its patches", r.testUnfitPatroni)
	r.Step(t, "a replica is copied again", func(t *testing.T, w *testbed.Writer) {
		replica := clustertest.OtherDataNode(r.AwaitHealthy(t).Leader)
		var out struct {
			Result api.ReinitResult `json:"result"`
		}
		r.runJSON(t, &out, "n1", "reinit", "--yes", "--json", replica)
		if out.Result.Aside == "" || out.Result.Bytes == 0 {
			t.Fatalf("reinit says %+v", out.Result)
		}
		r.MustRun(t, replica, "version") // the host still works
		if _, err := r.Host(replica).Run(timeoutCtx(t, waitTimeout),
			"test", "-f", filepath.Join(out.Result.Aside, "PG_VERSION")); err != nil {
			t.Errorf("the old data is not in %s: %v", out.Result.Aside, err)
		}
		r.RequireNoClientErrors(t, w)

		out.Result.Aside = ""
		r.runJSON(t, &out, clustertest.OtherDataNode(replica), "reinit", "--yes", "--json", "--discard", replica)
		if out.Result.Aside != "" {
			t.Errorf("data that was to be deleted is in %s", out.Result.Aside)
		}
		r.RequireNoClientErrors(t, w)
	})
	r.Step(t, "databases and users", r.testUsersAndDatabases)
	r.Step(t, "a rolling restart brings a setting in", func(t *testing.T, _ *testbed.Writer) {
		leader := r.AwaitHealthy(t).Leader
		before := r.postgresStartTimes(t)
		r.MustRun(t, "n1", "config", "set", "--yes", "postgresql.max_connections=150")
		r.AwaitStatus(t, "n1", "both nodes to wait for a restart", func(s api.Status) bool {
			return strings.Contains(strings.Join(s.ToDo, "\n"), "restart of PostgreSQL on n1 and n2: pgha restart --rolling --pending") &&
				s.Health == api.Healthy
		})
		t.Log(r.MustRun(t, "n1", "restart", "--rolling", "--pending", "--json"))
		r.AwaitStatus(t, "n1", "the other to lead, and nothing to wait", func(s api.Status) bool {
			return s.Leader == clustertest.OtherDataNode(leader) && len(s.ToDo) == 0
		})
		after := r.postgresStartTimes(t)
		for _, h := range []string{"n1", "n2"} {
			if before[h] == after[h] {
				t.Errorf("PostgreSQL on %s has not restarted", h)
			}
			if got := strings.TrimSpace(r.MustRun(t, "n1", "psql", "--node", h, "-XAtc", "SHOW max_connections")); got != "150" {
				t.Errorf("max_connections on %s is %s", h, got)
			}
		}
		r.MustRun(t, "n2", "restart", "--rolling", "--pending") // there is nothing left to do
		if current := r.postgresStartTimes(t); fmt.Sprint(current) != fmt.Sprint(after) {
			t.Errorf("a restart of what is pending, and nothing was: postmasters before %v and after %v", after, current)
		}
	})
}

// runJSON runs a pgha command and decodes its output into v.
func (r *testRig) runJSON(t *testing.T, v any, host string, args ...string) {
	t.Helper()
	out := r.MustRun(t, host, args...)
	if err := json.Unmarshal([]byte(out), v); err != nil {
		t.Fatalf("pgha %s printed %q: %v", strings.Join(args, " "), out, err)
	}
}

func (r *testRig) postgresStartTimes(t *testing.T) map[string]string {
	t.Helper()
	out := map[string]string{}
	for _, h := range []string{"n1", "n2"} {
		out[h] = strings.TrimSpace(r.MustRun(t, "n1", "psql", "--node", h, "-XAtc", "SELECT pg_postmaster_start_time()"))
	}
	return out
}

// processPIDs returns the sorted PIDs of a program on host.
func (r *testRig) processPIDs(t *testing.T, host, program string) []string {
	t.Helper()
	out, err := r.Host(host).Run(timeoutCtx(t, waitTimeout), "pgrep", "-x", program)
	if err != nil {
		t.Fatal(err)
	}
	pids := strings.Fields(out)
	slices.Sort(pids)
	return pids
}

// testPackageUpgrade simulates a package upgrade by replacing the binaries on both hosts. Nothing may restart until the operator
// requests it.
func (r *testRig) testPackageUpgrade(t *testing.T, _ *testbed.Writer) {
	leader := r.AwaitHealthy(t).Leader
	before := r.postgresStartTimes(t)
	patroniPIDs := r.childPIDs(t, "patroni")
	out, err := r.Host("n1").Run(timeoutCtx(t, waitTimeout), "sh", "-c", "ls /usr/lib/postgresql/*/bin/postgres | tail -n1")
	if err != nil {
		t.Fatal(err)
	}
	for _, h := range []string{"n1", "n2"} {
		for _, file := range []string{strings.TrimSpace(out), "/usr/sbin/haproxy", "/var/lib/dpkg/info/patroni.list"} {
			r.replaceOnDisk(t, h, file)
		}
	}
	s := r.AwaitStatus(t, "witness", "all parts of both nodes to wait for a restart, and no harm", func(s api.Status) bool {
		return s.Health == api.Healthy && clustertest.PendingPrograms(s, "n1") == "postgresql patroni haproxy" &&
			clustertest.PendingPrograms(s, "n2") == "postgresql patroni haproxy"
	})
	t.Log(s.ToDo)
	if current := r.postgresStartTimes(t); fmt.Sprint(current) != fmt.Sprint(before) {
		t.Errorf("PostgreSQL restarted by itself: %v, then %v", before, current)
	}
	r.MustFail(t, "witness", []string{"upgrade", "postgres", "--yes"}, "run it on n1 or n2")
	r.MustRun(t, "n1", "upgrade", "postgres", "--yes", "--no-download")
	r.AwaitStatus(t, "n1", "the other to lead, and nothing to wait", func(s api.Status) bool {
		return s.Leader == clustertest.OtherDataNode(leader) && len(s.ToDo) == 0
	})
	after := r.postgresStartTimes(t)
	for h, pid := range r.childPIDs(t, "patroni") {
		if before[h] == after[h] || pid == patroniPIDs[h] {
			t.Errorf("%s: PostgreSQL started at %s and then at %s, Patroni is %d and then %d", h, before[h], after[h], patroniPIDs[h], pid)
		}
	}
}

// replaceOnDisk bind-mounts a copy of a system file over the original on one host.
func (r *testRig) replaceOnDisk(t *testing.T, host, file string) {
	t.Helper()
	copied := "/run/pgha/" + filepath.Base(file) + ".new"
	script := fmt.Sprintf("cp -p %[1]s %[2]s && chmod o+rx %[2]s && mount --bind %[2]s %[1]s", file, copied)
	if _, err := r.Host(host).Run(timeoutCtx(t, waitTimeout), "sh", "-c", script); err != nil {
		t.Fatal(err)
	}
}

// childPIDs returns the PID of the named managed process on each data node.
func (r *testRig) childPIDs(t *testing.T, name string) map[string]int {
	t.Helper()
	out := map[string]int{}
	for _, h := range []string{"n1", "n2"} {
		pid, err := r.Host(h).Run(timeoutCtx(t, waitTimeout), "sh", "-c", "cat /run/pgha/"+name+".pid")
		if err != nil {
			t.Fatal(err)
		}
		var file struct {
			PID int `json:"pid"`
		}
		if err := json.Unmarshal([]byte(pid), &file); err != nil {
			t.Fatalf("read pid file %q: %v", pid, err)
		}
		out[h] = file.PID
	}
	return out
}

// testUsersAndDatabases creates a database and users, and logs in as each user.
func (r *testRig) testUsersAndDatabases(t *testing.T, _ *testbed.Writer) {
	var owner, reader struct {
		User, URL, Password string
	}
	replica := clustertest.OtherDataNode(r.AwaitHealthy(t).Leader)
	r.runJSON(t, &owner, replica, "user", "create", "--json", "shop") // must also work on a replica
	r.MustRun(t, "n1", "db", "create", "--owner", "shop", "shop")
	r.checkPrintedConnections(t, replica)
	login := func(host string, port uint16, user, password, sql string) error {
		return r.execAsUser(t, host, port, user, password, sql)
	}
	for _, h := range []string{"n1", "n2"} {
		if err := login(h, 5432, "shop", owner.Password, "CREATE TABLE IF NOT EXISTS goods (n int)"); err != nil {
			t.Errorf("the owner, through %s: %v", h, err)
		}
		if u, err := url.Parse(owner.URL); err != nil || !strings.Contains(u.Host, r.Addr(h)+":5432") ||
			u.Query().Get("sslmode") != "verify-full" || u.User.Username() != "shop" {
			t.Errorf("the URL is %s (%v)", owner.URL, err)
		}
	}
	r.runJSON(t, &reader, "n2", "user", "create", "--json", "--db", "shop", "--read-only", "auditor")
	err := testbed.Until(timeoutCtx(t, waitTimeout), "the reader on a replica", func() error {
		return login("n2", 5433, "auditor", reader.Password, "SELECT * FROM goods")
	})
	if err != nil {
		t.Error(err)
	}
	if err := login("n1", 5432, "auditor", reader.Password, "INSERT INTO goods VALUES (1)"); err == nil {
		t.Error("a reader has written")
	}
	if err := login("n1", 5432, testbed.AppUser, testbed.AppPassword, "SELECT"); err == nil {
		t.Error("another application's user connects to the database")
	}

	// A password supplied in a file replaces the old one.
	file := "/run/pgha/password"
	if _, err := r.Host("n1").Run(timeoutCtx(t, waitTimeout), "sh", "-c", "echo 'chosen by an operator' >"+file); err != nil {
		t.Fatal(err)
	}
	if out := r.MustRun(t, "n1", "user", "passwd", "--password-file", file, "shop"); strings.Contains(out, "chosen") {
		t.Errorf("a password that was given is shown: %s", out)
	}
	if err := login("n1", 5432, "shop", owner.Password, "SELECT"); err == nil {
		t.Error("the old password lets in")
	}
	if err := login("n1", 5432, "shop", "chosen by an operator", "SELECT"); err != nil {
		t.Errorf("the new password: %v", err)
	}
	r.MustFail(t, "n1", []string{"user", "create", "shop"}, "already", "pgha user passwd shop")
	r.MustFail(t, "n1", []string{"user", "create", "replicator"}, "is reserved")
	r.MustFail(t, "n1", []string{"db", "create", "Shop"}, "lower-case")
	r.MustFail(t, "witness", []string{"user", "list"}, "run it on n1 or n2")
	r.MustFail(t, "n1", []string{"user", "drop", "--yes", "shop"}, "owns", "goods", "REASSIGN OWNED")
	r.MustRun(t, "n1", "user", "drop", "--yes", "auditor")
	if out := r.MustRun(t, "n2", "user", "list"); strings.Contains(out, "auditor") || !strings.Contains(out, "shop") {
		t.Errorf("the users are:\n%s", out)
	}
	t.Log("\n" + r.MustRun(t, "n2", "user", "list") + "\n" + r.MustRun(t, "n2", "db", "list"))
	for _, h := range []string{"n1", "n2"} {
		out, err := r.Host(h).Run(timeoutCtx(t, waitTimeout), "sh", "-c", "cat /var/log/pgha/*.log /var/log/pgha/postgres/*")
		if err != nil {
			t.Fatal(err)
		}
		for _, secret := range []string{owner.Password, reader.Password, "chosen by an operator"} {
			if strings.Contains(out, secret) {
				t.Errorf("a log of %s holds a password", h)
			}
		}
	}
}

// execAsUser runs a statement in the database shop with sslmode=verify-full.
func (r *testRig) execAsUser(t *testing.T, host string, port uint16, user, password, sql string) error {
	t.Helper()
	pool, err := r.CA("n1")
	if err != nil {
		t.Fatal(err)
	}
	c, err := testbed.AppConfig(r.Lab, pool, r.Addr(host), port)
	if err != nil {
		t.Fatal(err)
	}
	c.User, c.Password, c.Database = user, password, "shop"
	ctx := timeoutCtx(t, waitTimeout)
	conn, err := pgx.ConnectConfig(ctx, c)
	if err != nil {
		return fmt.Errorf("connect as %s: %w", user, err)
	}
	_, err = conn.Exec(ctx, sql)
	return errors.Join(err, conn.Close(context.WithoutCancel(ctx)))
}
