package etcd

import (
	"path/filepath"
	"testing"

	"pgha/embedded"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/wait"
)

func TestStopLeavesNothingAndRestarts(t *testing.T) {
	wait.NoLeaks(t)
	c := newCluster(t)
	cfg := c.config(1, false)
	cfg.Bootstrap = true
	for range 3 {
		s, err := embedded.Start(testCtx(t), cfg)
		if err != nil {
			t.Fatal(err)
		}
		awaitReady(t, s)
		put(t, s.Client(), "k", get(t, s.Client(), "k")+"x")
		s.Stop()
		s.Stop()
	}
	s := start(t, cfg)
	awaitReady(t, s)
	if got := get(t, s.Client(), "k"); got != "xxx" {
		safety.LostCommits.Errorf(t, "after three starts k is %q", got)
	}
	if st := status(t, s); st.ClusterVersion == "" || st.Version == "" || !st.IsLeader || len(st.Members) != 1 ||
		st.Members[0].Name != "n1" || st.Members[0].ClientURL != cfg.ClientURL || st.DBSize == 0 || st.Applied == 0 {
		t.Errorf("status %+v", st)
	}
	s.Stop()
}

// TestSnapshotOnDisk checks that a snapshot is taken early. While a member's log still starts at its first entry, an election
// during startup can crash it: see SnapshotCount in package embedded.
func TestSnapshotOnDisk(t *testing.T) {
	cfg := newCluster(t).config(1, false)
	cfg.Bootstrap = true
	s := start(t, cfg)
	awaitReady(t, s)
	for range 110 {
		put(t, s.Client(), "k", "v")
	}
	wait.Until(t, "a snapshot after some hundred entries", func() bool {
		files, err := filepath.Glob(filepath.Join(cfg.DataDir, "member", "snap", "*.snap"))
		return err == nil && len(files) > 0
	})
}
