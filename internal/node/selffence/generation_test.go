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

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/tests/wait"
)

// standIn is a node of which only the acquaintance with the others runs.
type standIn struct {
	*Standing
	t *testing.T
}

func newHost(t *testing.T, name, lib string) standIn {
	t.Helper()
	return standIn{loaded(t, config.Paths{Lib: lib}, config.File{Name: name, Role: cluster.RoleWitness}, config.State{ClusterName: "main", Node: name}), t}
}

// started is the host's next start with the disk that it has.
func (h standIn) started() standIn {
	h.t.Helper()
	return newHost(h.t, h.Config.Name, h.Paths.Lib)
}

// meet is one meeting, as one of two nodes asks for it.
func meet(a, b standIn) {
	in, out := a.tell(b.Config.Name), b.tell(a.Config.Name)
	b.met(a.Config.Name, in)
	a.met(b.Config.Name, out)
}

// live has nodes start, unless they must not, and beat and meet for a while.
func live(t *testing.T, beats int, all ...standIn) {
	t.Helper()
	each := func(f func(standIn)) {
		for _, h := range all {
			if h.Barred() == nil {
				f(h)
			}
		}
	}
	mingle := func() {
		for i, a := range all {
			for _, b := range all[i+1:] {
				meet(a, b) // one that is out of service answers all the same
			}
		}
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	mingle()
	each(func(h standIn) { must(h.marks.begin(h.Paths.Marks())) })
	for range beats {
		each(func(h standIn) { must(h.marks.beat(h.Paths.Marks())) })
		mingle()
	}
}

// copyOf is a copy of a host's disk.
func copyOf(t *testing.T, h standIn) string {
	t.Helper()
	to := t.TempDir()
	if out, err := exec.Command("cp", "-a", h.Paths.Lib+"/.", to).CombinedOutput(); err != nil {
		t.Fatalf("copy: %v: %s", err, out)
	}
	return to
}

// TestDisksPutBack: of three nodes some are put back to different moments, and
// then all start.
func TestDisksPutBack(t *testing.T) {
	for _, tc := range []struct {
		name string
		back map[string]int // to which of the copies, the oldest first; absent = not put back
		want string         // who is refused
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
			var all []standIn
			for _, name := range []string{"n1", "n2", "n3"} {
				all = append(all, newHost(t, name, t.TempDir()))
			}
			copies := map[string][]string{}
			for range 3 {
				live(t, 3, all...)
				// A copy holds what all had agreed on when they were stopped for it.
				for i, h := range all {
					if err := h.marks.beat(h.Paths.Marks()); err != nil {
						t.Fatal(err)
					}
					copies[h.Config.Name] = append(copies[h.Config.Name], copyOf(t, h))
					all[i] = h.started()
				}
			}
			live(t, 3, all...)
			for i, h := range all {
				if c, ok := tc.back[h.Config.Name]; ok {
					h.Paths.Lib = copies[h.Config.Name][c]
				}
				all[i] = h.started()
			}
			live(t, 4, all...)
			var refused []string
			for _, h := range all {
				if b := h.Barred(); b != nil {
					refused = append(refused, h.Config.Name)
					if b.Kind != Older || !strings.Contains(strings.Join(b.ToDo, " "), "pgha member replace "+h.Config.Name) {
						t.Errorf("%s says %+v", h.Config.Name, b)
					}
				}
			}
			if got := strings.Join(refused, " "); got != tc.want {
				t.Errorf("refused are %q, want %q", got, tc.want)
			}
		})
	}
}

// TestCopyElsewhere: a node is shut down and copied, and the copy starts first, on a host with
// another address. The node itself is none the worse for it.
func TestCopyElsewhere(t *testing.T) {
	peer, n := newHost(t, "n1", t.TempDir()), newHost(t, "n2", t.TempDir())
	lives := func(h standIn, addr string) {
		t.Helper()
		h.Config.Address = netip.MustParseAddr(addr)
		meet(h, peer)
		for range 3 {
			if err := h.mark(); err != nil {
				t.Fatal(err)
			}
			meet(h, peer)
		}
	}
	lives(n, "127.0.0.1")
	other := newHost(t, "n2", copyOf(t, n))
	lives(other, "192.0.2.7")
	n = n.started()
	lives(n, "127.0.0.1")
	if b := n.Barred(); b != nil {
		t.Errorf("the node is out of service: %s", b.Text)
	}
	if meet(other, peer); other.Barred() == nil {
		t.Error("the copy is not told that the node has gone on")
	}
}

// TestMarksKeepPace: marks are few only while nothing happens and PostgreSQL writes nothing.
func TestMarksKeepPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost(t, "n1", t.TempDir())
		h.Config.Address = netip.MustParseAddr("127.0.0.1")
		var position atomic.Uint64
		h.host.Position = position.Load
		wait.Run(t, h.Meet)
		time.Sleep(time.Minute + time.Second) // all is quiet then
		for _, c := range []struct {
			while string
			each  func()
			marks uint64
		}{{"all is quiet", func() {}, 4}, {"PostgreSQL writes", func() { position.Add(1) }, 20}, {"something happens", h.Pacer.MarkActive, 20}} {
			before := h.tell("n2").Mark.Beat
			for range 20 {
				c.each()
				time.Sleep(3 * time.Second)
			}
			if got := h.tell("n2").Mark.Beat - before; got != c.marks {
				t.Errorf("%d marks a minute while %s, want %d", got, c.while, c.marks)
			}
		}
	})
}

// TestReplacedNodesHear: two nodes of the past hear of the new generation from
// the one that has begun it, and a late one from any node that belongs to it.
func TestReplacedNodesHear(t *testing.T) {
	var all []standIn
	for _, name := range []string{"n1", "n2", "n3", "n4"} {
		h := newHost(t, name, t.TempDir())
		if err := os.WriteFile(h.Paths.State(), []byte(`{"cluster_id":"c","node":"`+name+`"}`), 0o600); err != nil {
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
	meet(lost, late)
	if lost.Barred() != nil || late.Barred() != nil {
		t.Error("those that have not heard of it are out of service")
	}
	meet(lost, survivor)
	if survivor.Barred() != nil || lost.Barred() == nil || lost.Barred().Kind != Replaced {
		t.Errorf("the survivor is %+v, the lost one %+v", survivor.Barred(), lost.Barred())
	}
	joined := newHost(t, "n5", t.TempDir()) // it does not know its generation yet
	meet(joined, survivor)
	meet(joined, late)
	if joined.Barred() != nil || late.Barred() != nil {
		t.Error("a node that has just joined was taken for one of the past, or believed")
	}
	if err := joined.SetGeneration(survivor.Generation()); err != nil {
		t.Fatal(err)
	}
	meet(late, joined)
	if joined.Barred() != nil || late.Barred() == nil {
		t.Error("a node of the past did not hear of it from a new one")
	}
}

func TestGenerationReplaces(t *testing.T) {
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
			if got := tc.g.replaces(tc.old); got != tc.want {
				t.Errorf("got %t", got)
			}
			if tc.want && tc.old.replaces(tc.g) {
				t.Error("each replaces the other")
			}
		})
	}
}
