//go:build full

package systemd_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/lab/testbed"
)

// firstBackups: a new cluster installs what makes them, and keeps some on both disks. Nobody
// has asked for that, or waits for it.
func (j *journey) firstBackups(t *testing.T) {
	waitStatus(t, j.n1, "backups", func(s api.Status) bool { return s.Backups != nil && s.Backups.On && s.Backups.LastFull != nil })
	waitHealthy(t, j.all()...)
	ctx := within(t, 5*time.Minute)
	err := testbed.Until(ctx, "a full backup on each disk", func() error {
		var on []string
		for line := range strings.Lines(must(ctx, t, j.n2, "pgha", "backup", "list", "--json")) {
			if strings.Contains(line, `"node"`) {
				on = append(on, strings.TrimSpace(line))
			}
		}
		if slices.Sort(on); len(slices.Compact(on)) < 2 {
			return fmt.Errorf("there are some of %v", on)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	statusSays(ctx, t, j.n2, api.Healthy)
}

// backups are switched on after another tool has archived, and are confined as PostgreSQL
// is. One is looked into beside the living database.
func (j *journey) backups(t *testing.T) {
	ctx := within(t, 10*time.Minute)
	for _, m := range j.all() { // pgha reacts to the custom archive command in the background
		waitStatus(t, m, "automatic backups to be off", func(s api.Status) bool { return s.Backups == nil || !s.Backups.On })
	}
	// Another tool archives the WAL by now. What the refusal says ends that.
	refusal := enter(ctx, t, j.n1, 1, "pgha", "backup", "on", "--yes")
	const end = "pgha config set postgresql.archive_command=/bin/true"
	if !strings.Contains(refusal, end) {
		t.Errorf("%q does not say %q", refusal, end)
	}
	enter(ctx, t, j.n1, 0, strings.Fields(end)...)
	enter(ctx, t, j.n1, 0, "pgha", "backup", "on", "--yes")
	waitHealthy(t, j.all()...)
	enter(ctx, t, j.n2, 0, "pgha", "backup")

	var beside api.Beside
	out := must(ctx, t, j.n1, "pgha", "restore", "--to", "latest", "--beside", "--yes", "--json")
	if err := json.Unmarshal([]byte(out[max(0, strings.Index(out, "{")):]), &beside); err != nil {
		t.Fatalf("%v in %s", err, out)
	}
	for _, m := range j.all() {
		if m.Name() != beside.Node {
			continue
		}
		if got := must(ctx, t, m, "pgha", "psql", "--beside", "-XAtc", "SELECT pg_is_in_recovery()"); !strings.HasSuffix(got, "f") {
			t.Errorf("the past beside the living database says %q", got)
		}
	}
	must(ctx, t, j.n1, "pgha", "restore", "drop", "--yes")
	enter(ctx, t, j.n1, 0, "pgha", "backup", "off", "--yes")
	waitHealthy(t, j.all()...)
}
