//go:build full

package backups

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/lab/testbed"
	"pgha/tests/clustertest"
	"pgha/tests/safety"
)

// TestRestoreBeside has a table back that was dropped, while clients write.
func TestRestoreBeside(t *testing.T) {
	r := three(t)
	r.Refused(t, "n1", []string{"restore", "--to", "latest", "--beside"}, "backups are off")
	r.Refused(t, "n1", []string{"psql", "--beside"}, "pgha restore --to TIME --beside")
	defer r.withBackups(t)()
	var primary, replica, before string
	r.Setup(t, func(t *testing.T) {
		primary = r.Healthy(t).Leader
		replica = clustertest.Other(primary)
		r.Query(t, "n1", "CREATE TABLE orders AS SELECT generate_series(1, 1000) AS id")
		before = r.RestoreTarget(t, "n1")
		r.Query(t, "n1", "DROP TABLE orders")
	})
	r.Step(t, "a dropped table is recovered", func(t *testing.T, w *testbed.Writer) {
		r.Refused(t, "n1", []string{"restore", "--to", "11:30", "--beside"}, "11:30 is ambiguous", "add a zone")
		r.Refused(t, "n1", []string{"restore", "--to", "2020-01-01 00:00Z", "--beside"}, "the oldest time is")
		r.Refused(t, "witness", []string{"restore", "--to", before, "--beside"}, "run it on n1 or n2")
		if out := r.Do(t, "n1", "restore", "--to", before, "--beside", "--dry-run"); !strings.Contains(out, "on "+replica) || !strings.Contains(out, "Nothing was changed") {
			t.Errorf("the dry run says: %s", out)
		}
		said, err := r.Host(primary).Command(within(t, wait), bin, "restore", "--to", before, "--beside").CombinedOutput()
		clustertest.Must(t, err)
		t.Logf("%s", said)
		var b api.Beside
		clustertest.Decode(t, r.Do(t, primary, "restore", "--to", before, "--beside", "--json"), &b)
		if b.Node != replica || b.Newest.IsZero() {
			t.Errorf("the past is told as %+v", b)
		}
		r.CheckData(t, safety.WrongRestoredData, replica, "SELECT count(*) FROM orders", "1000", "--beside")
		r.Refused(t, replica, []string{"psql", "--beside", "-d", testbed.AppDatabase, "-c", "DELETE FROM orders"}, "read-only")
		r.CheckData(t, safety.WrongRestoredData, primary, "SELECT count(*) FROM orders", "1000", "--beside")
		r.Refused(t, "n1", []string{"restore", "--to", "latest", "--beside"}, replica+" shows the state of", "pgha restore drop")
		clustertest.Decode(t, r.Do(t, "n1", "restore", "--to", before, "--beside", "--json"), &b) // it is there

		dump := filepath.Join(t.TempDir(), "orders.sql") // the lab's hosts share it
		_, err = r.Host(replica).Run(within(t, wait), "/usr/bin/pg_dump", "-h", b.SocketDir, "-U", "postgres", "-t", "orders", "-f", dump, testbed.AppDatabase)
		clustertest.Must(t, err)
		r.Do(t, "n1", "psql", "-d", testbed.AppDatabase, "-Xqf", dump)
		r.CheckData(t, safety.WrongRestoredData, "n1", "SELECT count(*) FROM orders", "1000")

		r.Do(t, "n1", "restore", "drop")
		r.Do(t, "n2", "restore", "drop") // can be repeated
		r.nothingBeside(t, replica)
		r.Refused(t, replica, []string{"psql", "--beside"}, "there is nothing beside")
		r.Unharmed(t, w)
	})
	r.Step(t, "a daemon dies with it", func(t *testing.T, w *testbed.Writer) {
		r.Do(t, "n1", "restore", "--to", before, "--beside")
		clustertest.Must(t, r.Kill(replica))
		clustertest.Must(t, r.Run(within(t, wait), replica))
		clustertest.Must(t, testbed.Until(within(t, wait), "the next daemon to end what is beside", func() error { return r.beside(replica) }))
		r.Unharmed(t, w)
	})
	r.Step(t, "the restore check", func(t *testing.T, w *testbed.Writer) {
		if out := r.Do(t, "n1", "backup", "check"); !strings.Contains(out, "no restore check yet") {
			t.Errorf("before the first check: %s", out)
		}
		var made, last api.RestoreCheck
		clustertest.Decode(t, r.Do(t, "n1", "backup", "check", "--now", "--json"), &made)
		clustertest.Decode(t, r.Do(t, "witness", "backup", "check", "--json"), &last)
		if made.Problem != "" || made.Node != replica || made.Size == 0 || made.Duration <= 0 || made.Started.Sub(made.Newest) > time.Minute {
			t.Errorf("the check: %+v", made)
		}
		if a, b := text(t, made), text(t, last); a != b {
			t.Errorf("the check was %s, and is kept as %s", a, b)
		}
		r.Await(t, "witness", "the check in status", func(s api.Status) bool { return s.Backups.Check != nil && text(t, s.Backups.Check) == text(t, last) })
		t.Logf("%s", r.Do(t, "n1", "backup"))
		r.nothingBeside(t, replica)
		r.Unharmed(t, w)
	})
}

func text(t *testing.T, v any) string {
	t.Helper()
	data, err := json.Marshal(v)
	clustertest.Must(t, err)
	return string(data)
}

func (r *rig) nothingBeside(t *testing.T, name string) {
	t.Helper()
	if err := r.beside(name); err != nil {
		t.Error(err)
	}
}

// beside says what is left of scratch servers on a host.
func (r *rig) beside(name string) error {
	for _, pattern := range []string{"/var/lib/pgha/postgres/15/data.*", "/run/pgha/beside", "/run/pgha/check"} {
		left, err := filepath.Glob(r.Host(name).Path(pattern))
		if err != nil {
			return err
		}
		if len(left) > 0 {
			return fmt.Errorf("%v is left on %s", left, name)
		}
	}
	return nil
}
