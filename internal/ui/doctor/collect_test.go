package doctor

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

func witnessNode() *localNode {
	return &localNode{state: config.State{Node: "w", Role: cluster.RoleWitness}}
}

func TestSourcesFailIndependently(t *testing.T) {
	release := make(chan struct{})
	defer close(release)
	f := collectSources(t.Context(), witnessNode(), []source{
		{name: "good", timeout: time.Minute, read: func(context.Context, *localNode) (applyFunc, error) {
			return func(f *Facts) { f.Clock.Synchronised = true }, nil
		}},
		{name: "bad", timeout: time.Minute,
			read: func(context.Context, *localNode) (applyFunc, error) { return nil, errors.New("broken") }},
		{name: "hangs", timeout: time.Millisecond, read: func(context.Context, *localNode) (applyFunc, error) {
			<-release
			return func(f *Facts) { f.Drift = []string{"late"} }, nil
		}},
		{name: "of a data node", dataOnly: true, timeout: time.Minute,
			read: func(context.Context, *localNode) (applyFunc, error) { return nil, errors.New("asked") }},
	})
	if diff := cmp.Diff(map[string]string{"bad": "broken", "hangs": "no answer in time"}, f.Unread); diff != "" {
		t.Errorf("unread (-want +got):\n%s", diff)
	}
	if !f.Clock.Synchronised || f.Node != "w" {
		t.Errorf("what was read is missing: %+v", f)
	}
}

func TestTimeWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		took, err := timeWrites(t.Context(), dir)
		if err != nil || len(took) == 0 || len(took) > maxTestWrites {
			t.Errorf("%v, %v", took, err)
		}
		if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
			t.Errorf("left behind: %v, %v", left, err)
		}
		if _, err := timeWrites(t.Context(), filepath.Join(dir, "none")); err == nil {
			t.Error("a directory that is not there can be written to")
		}
	})
}

func TestCountSlowWrites(t *testing.T) {
	r := prometheus.NewRegistry()
	h := prometheus.NewHistogram(prometheus.HistogramOpts{Name: "etcd_disk_wal_fsync_duration_seconds",
		Buckets: prometheus.ExponentialBuckets(0.001, 2, 14)})
	r.MustRegister(h)
	for _, seconds := range []float64{0.001, 0.1, 0.5, 0.6, 3, 100} {
		h.Observe(seconds)
	}
	if count, slow, err := countSlowWrites(r); count != 6 || slow != 3 || err != nil {
		t.Errorf("%d of %d are slow, %v; want 3 of 6", slow, count, err)
	}
}

func TestParseMemory(t *testing.T) {
	const text = `MemTotal:        8000000 kB
MemAvailable:    5000000 kB
SwapTotal:       1000000 kB
SwapFree:         999000 kB
CommitLimit:     5000000 kB
Committed_AS:     700000 kB
HugePages_Total:      10
HugePages_Free:        8
HugePages_Rsvd:        3
Hugepagesize:       2048 kB
`
	want := Memory{
		Total: 8000000 << 10, Available: 5000000 << 10, SwapTotal: 1000000 << 10, SwapFree: 999000 << 10,
		CommitLimit: 5000000 << 10, Committed: 700000 << 10, HugeTotal: 20 * mib, HugeFree: 10 * mib,
	}
	if diff := cmp.Diff(want, parseMemory([]byte(text))); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestParseApt(t *testing.T) {
	packages := []string{"postgresql-15", "patroni", "haproxy"}
	for name, c := range map[string]struct {
		dump string
		want Apt
	}{
		"nothing": {"", Apt{Free: []string{"haproxy", "patroni", "postgresql-15"}}},
		"all": {`APT::Periodic::Unattended-Upgrade "1";
Unattended-Upgrade::Automatic-Reboot "true";
Unattended-Upgrade::Package-Blacklist "";
Unattended-Upgrade::Package-Blacklist:: "^postgresql";
Unattended-Upgrade::Package-Blacklist:: "ha";`, Apt{Unattended: true, Reboots: true, Free: []string{"patroni"}}},
		"off": {`APT::Periodic::Unattended-Upgrade "0";
Unattended-Upgrade::Automatic-Reboot "false";
Unattended-Upgrade::Package-Blacklist:: "p|h";`, Apt{}},
	} {
		if diff := cmp.Diff(c.want, parseApt([]byte(c.dump), packages)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

// A host that is not a node must be reported as such, not as a stopped daemon.
func TestRunLocalWithoutDaemon(t *testing.T) {
	dir := t.TempDir()
	p := config.Paths{Etc: dir, Lib: dir, Run: dir, Log: dir}
	checkStart := func(p config.Paths) error {
		_, _, err := config.LoadNode(p)
		return err
	}
	if _, err := RunLocal(t.Context(), p, checkStart); !errors.Is(err, config.ErrNoNode) {
		t.Errorf("%v, want that it is no node", err)
	}
	state := config.State{Phase: config.PhaseReady, Node: "w", Role: cluster.RoleWitness, ClusterID: "c", ClusterName: "main"}
	if err := state.Save(p); err != nil {
		t.Fatal(err)
	}
	r, err := RunLocal(t.Context(), p, checkStart)
	if err != nil || r.Worst != Critical || r.Findings[0].ID != checkDaemon ||
		!strings.Contains(r.Findings[0].Found, "pgha.yml does not exist") {
		t.Errorf("a node without its configuration: %+v, %v", r, err)
	}
}
