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
	"pgha/tests/kit/testbed"
)

// waitForAutomaticBackups checks that a new cluster installs pgBackRest and stores a backup on both data nodes, unprompted and in
// the background.
func (cs *clusterSuite) waitForAutomaticBackups(t *testing.T) {
	waitStatus(t, cs.n1, "backups", func(s api.Status) bool { return s.Backups != nil && s.Backups.On && s.Backups.LastFull != nil })
	waitHealthy(t, cs.machines()...)
	ctx := timeoutContext(t, 5*time.Minute)
	err := testbed.Until(ctx, "a full backup on each disk", func() error {
		var nodes []string
		for line := range strings.Lines(mustRun(ctx, t, cs.n2, "pgha", "backup", "list", "--json")) {
			if strings.Contains(line, `"node"`) {
				nodes = append(nodes, strings.TrimSpace(line))
			}
		}
		if slices.Sort(nodes); len(slices.Compact(nodes)) < 2 {
			return fmt.Errorf("there are some of %v", nodes)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	waitStatusCommand(ctx, t, cs.n2, api.Healthy)
}

// testBackupsAfterOtherArchiver enables backups after another tool has archived WAL, and restores a side instance. Backups run
// under the same confinement as PostgreSQL.
func (cs *clusterSuite) testBackupsAfterOtherArchiver(t *testing.T) {
	ctx := timeoutContext(t, 10*time.Minute)
	for _, m := range cs.machines() { // pgha reacts to the custom archive command in the background
		waitStatus(t, m, "automatic backups to be off", func(s api.Status) bool { return s.Backups == nil || !s.Backups.On })
	}
	// Another tool archives the WAL. The remedy in the error message disables it.
	refusal := runLogged(ctx, t, cs.n1, 1, "pgha", "backup", "on", "--yes")
	const remedy = "pgha config set postgresql.archive_command=/bin/true"
	if !strings.Contains(refusal, remedy) {
		t.Errorf("%q does not say %q", refusal, remedy)
	}
	runLogged(ctx, t, cs.n1, 0, strings.Fields(remedy)...)
	runLogged(ctx, t, cs.n1, 0, "pgha", "backup", "on", "--yes")
	waitHealthy(t, cs.machines()...)
	runLogged(ctx, t, cs.n2, 0, "pgha", "backup")

	var sideInstance api.Beside
	out := mustRun(ctx, t, cs.n1, "pgha", "restore", "--to", "latest", "--beside", "--yes", "--json")
	if err := json.Unmarshal([]byte(out[max(0, strings.Index(out, "{")):]), &sideInstance); err != nil {
		t.Fatalf("%v in %s", err, out)
	}
	for _, m := range cs.machines() {
		if m.Name() != sideInstance.Node {
			continue
		}
		if got := mustRun(ctx, t, m, "pgha", "psql", "--beside", "-XAtc", "SELECT pg_is_in_recovery()"); !strings.HasSuffix(got, "f") {
			t.Errorf("the past beside the living database says %q", got)
		}
	}
	mustRun(ctx, t, cs.n1, "pgha", "restore", "drop", "--yes")
	runLogged(ctx, t, cs.n1, 0, "pgha", "backup", "off", "--yes")
	waitHealthy(t, cs.machines()...)
}
