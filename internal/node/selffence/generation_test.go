package selffence

import (
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pgha/internal/base/schedule"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/tests/kit/wait"
)

// testHost is a node that runs only the Monitor.
type testHost struct {
	*Monitor
	t *testing.T
}

func newHost(t *testing.T, name, lib string) testHost {
	t.Helper()
	return testHost{loadMonitor(t, config.Paths{Lib: lib}, config.File{Name: name, Role: cluster.RoleWitness},
		config.State{ClusterName: "main", Node: name}), t}
}

// restart returns the host after a restart with its current disk.
func (h testHost) restart() testHost {
	h.t.Helper()
	return newHost(h.t, h.n.Config.Name, h.n.Paths.Lib)
}

// exchange simulates one exchange initiated by a.
func exchange(a, b testHost) {
	in, out := a.messageFor(b.n.Config.Name), b.messageFor(a.n.Config.Name)
	b.processMessage(a.n.Config.Name, in)
	a.processMessage(b.n.Config.Name, out)
}

// runHosts starts the unfenced hosts, then advances and exchanges their marks steps times.
func runHosts(t *testing.T, steps int, all ...testHost) {
	t.Helper()
	forEachUnfenced := func(f func(testHost)) {
		for _, h := range all {
			if h.Fenced() == nil {
				f(h)
			}
		}
	}
	exchangeAll := func() {
		for i, a := range all {
			for _, b := range all[i+1:] {
				exchange(a, b) // a fenced node still responds
			}
		}
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	exchangeAll()
	forEachUnfenced(func(h testHost) { must(h.marks.beginRun(h.n.Paths.Marks())) })
	for range steps {
		forEachUnfenced(func(h testHost) { must(h.marks.increment(h.n.Paths.Marks())) })
		exchangeAll()
	}
}

func copyDisk(t *testing.T, h testHost) string {
	t.Helper()
	to := t.TempDir()
	if out, err := exec.Command("cp", "-a", h.n.Paths.Lib+"/.", to).CombinedOutput(); err != nil {
		t.Fatalf("copy: %v: %s", err, out)
	}
	return to
}

// Some of three nodes are rolled back to various snapshots, and then all start.
func TestRolledBackDisksAreFenced(t *testing.T) {
	for _, tc := range []struct {
		name     string
		rollback map[string]int // snapshot index, oldest first; absent if not rolled back
		want     string         // the fenced nodes
	}{
		{"none", nil, ""},
		{"one", map[string]int{"n2": 1}, "n2"},
		{"two, to the same moment", map[string]int{"n2": 1, "n3": 1}, "n2 n3"},
		{"two, to different moments", map[string]int{"n2": 0, "n3": 1}, "n2 n3"},
		{"all, to different moments: the latest stays", map[string]int{"n1": 2, "n2": 0, "n3": 1}, "n2 n3"},
		{"all, two to the same latest moment", map[string]int{"n1": 1, "n2": 1, "n3": 0}, "n3"},
		{"all, to the same moment", map[string]int{"n1": 1, "n2": 1, "n3": 1}, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var all []testHost
			for _, name := range []string{"n1", "n2", "n3"} {
				all = append(all, newHost(t, name, t.TempDir()))
			}
			copies := map[string][]string{}
			for range 3 {
				runHosts(t, 3, all...)
				// The snapshots are consistent: all nodes are stopped for them.
				for i, h := range all {
					if err := h.marks.increment(h.n.Paths.Marks()); err != nil {
						t.Fatal(err)
					}
					copies[h.n.Config.Name] = append(copies[h.n.Config.Name], copyDisk(t, h))
					all[i] = h.restart()
				}
			}
			runHosts(t, 3, all...)
			for i, h := range all {
				if c, ok := tc.rollback[h.n.Config.Name]; ok {
					h.n.Paths.Lib = copies[h.n.Config.Name][c]
				}
				all[i] = h.restart()
			}
			runHosts(t, 4, all...)
			var fenced []string
			for _, h := range all {
				if b := h.Fenced(); b != nil {
					fenced = append(fenced, h.n.Config.Name)
					if b.Kind != KindDiskRolledBack {
						t.Errorf("%s says %+v", h.n.Config.Name, b)
					}
				}
			}
			if got := strings.Join(fenced, " "); got != tc.want {
				t.Errorf("refused are %q, want %q", got, tc.want)
			}
		})
	}
}

// A stopped node is cloned, and the clone starts first on a host with another address.
func TestCloneDoesNotFenceOriginal(t *testing.T) {
	peer, n := newHost(t, "n1", t.TempDir()), newHost(t, "n2", t.TempDir())
	runAt := func(h testHost, addr string) {
		t.Helper()
		h.n.Config.Address = netip.MustParseAddr(addr)
		exchange(h, peer)
		for range 3 {
			if err := h.advanceMark(); err != nil {
				t.Fatal(err)
			}
			exchange(h, peer)
		}
	}
	runAt(n, "127.0.0.1")
	clone := newHost(t, "n2", copyDisk(t, n))
	runAt(clone, "192.0.2.7")
	n = n.restart()
	runAt(n, "127.0.0.1")
	if b := n.Fenced(); b != nil {
		t.Errorf("the node is out of service: %s", b.Text)
	}
	if exchange(clone, peer); clone.Fenced() == nil {
		t.Error("the copy is not told that the node has gone on")
	}
}

func TestMarksSlowDownWhenIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost(t, "n1", t.TempDir())
		h.n.Config.Address = netip.MustParseAddr("127.0.0.1")
		var position atomic.Uint64
		h.deps.Position = position.Load
		wait.Run(t, schedule.New(h.n.Log, h.ExchangeJob()).Run)
		time.Sleep(time.Minute + time.Second) // long enough to become idle
		for _, c := range []struct {
			name  string
			step  func()
			marks uint64
		}{{"all is quiet", func() {}, 4}, {"PostgreSQL writes", func() { position.Add(1) }, 20},
			{"something happens", h.n.Pacer.MarkActive, 20}} {
			before := h.messageFor("n2").Mark.Beat
			for range 20 {
				c.step()
				time.Sleep(3 * time.Second)
			}
			if got := h.messageFor("n2").Mark.Beat - before; got != c.marks {
				t.Errorf("%d marks a minute while %s, want %d", got, c.name, c.marks)
			}
		}
	})
}

// Replaced nodes learn of the new generation from the node that started it, or later from any of its members.
func TestReplacedNodesAreFenced(t *testing.T) {
	var all []testHost
	for _, name := range []string{"n1", "n2", "n3", "n4"} {
		h := newHost(t, name, t.TempDir())
		if err := os.WriteFile(h.n.Paths.State(), []byte(`{"cluster_id":"c","node":"`+name+`"}`), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := h.SetGeneration(Generation{Number: 1}); err != nil {
			t.Fatal(err)
		}
		all = append(all, h)
	}
	survivor, lost, late := all[0], all[1], all[2]
	if err := survivor.SetGeneration(Generation{Number: 2, ID: "x", By: "n1", At: time.Now()}); err != nil {
		t.Fatal(err)
	}
	exchange(lost, late)
	if lost.Fenced() != nil || late.Fenced() != nil {
		t.Error("those that have not heard of it are out of service")
	}
	exchange(lost, survivor)
	if survivor.Fenced() != nil || lost.Fenced() == nil || lost.Fenced().Kind != KindReplaced {
		t.Errorf("the survivor is %+v, the lost one %+v", survivor.Fenced(), lost.Fenced())
	}
	joined := newHost(t, "n5", t.TempDir()) // it does not know its generation yet
	exchange(joined, survivor)
	exchange(joined, late)
	if joined.Fenced() != nil || late.Fenced() != nil {
		t.Error("a node that has just joined was taken for one of the past, or believed")
	}
	if err := joined.SetGeneration(survivor.Generation()); err != nil {
		t.Fatal(err)
	}
	exchange(late, joined)
	if joined.Fenced() != nil || late.Fenced() == nil {
		t.Error("a node of the past did not hear of it from a new one")
	}
}

func TestGenerationSupersedes(t *testing.T) {
	early, late := time.Unix(100, 0), time.Unix(200, 0)
	for _, tc := range []struct {
		name   string
		g, old Generation
		want   bool
	}{
		{"a later one", Generation{Number: 2, ID: "a"}, Generation{Number: 1}, true},
		{"an earlier one", Generation{Number: 1}, Generation{Number: 2, ID: "a"}, false},
		{"the same", Generation{Number: 2, ID: "a", At: early}, Generation{Number: 2, ID: "a", At: early}, false},
		{"who does not know its own", Generation{Number: 2, ID: "a"}, Generation{}, false},
		{"one that says nothing", Generation{}, Generation{Number: 1}, false},
		{"a twin that began later", Generation{Number: 2, ID: "a", At: late}, Generation{Number: 2, ID: "b", At: early}, true},
		{"a twin that began earlier", Generation{Number: 2, ID: "b", At: early}, Generation{Number: 2, ID: "a", At: late}, false},
		{"a twin of the same moment", Generation{Number: 2, ID: "b", At: late}, Generation{Number: 2, ID: "a", At: late}, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if got := tc.g.supersedes(tc.old); got != tc.want {
				t.Errorf("got %t", got)
			}
			if tc.want && tc.old.supersedes(tc.g) {
				t.Error("each replaces the other")
			}
		})
	}
}

func TestRolledBackNodeLearnsOfItsReplacement(t *testing.T) {
	h := newHost(t, "n1", t.TempDir())
	for _, kind := range []string{KindDiskRolledBack, KindReplaced, KindDiskRolledBack} {
		h.fenceNode(Fence{Kind: kind, Text: kind})
	}
	if got := h.restart().Fenced().Kind; got != KindReplaced {
		t.Errorf("the node is fenced as %s", got)
	}
}
