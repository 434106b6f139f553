package selffence

import (
	"path/filepath"
	"testing"
)

// testDisk is a markLog with its file.
type testDisk struct {
	t    *testing.T
	path string
	markLog
}

func newDisk(t *testing.T, path, join string) *testDisk {
	t.Helper()
	d := &testDisk{t: t, path: path}
	if err := d.load(path, join); err != nil {
		t.Fatal(err)
	}
	return d
}

// run begins a run and increments its mark steps times.
func (d *testDisk) run(steps int) *testDisk {
	d.t.Helper()
	if err := d.beginRun(d.path); err != nil {
		d.t.Fatal(err)
	}
	for range steps {
		if err := d.increment(d.path); err != nil {
			d.t.Fatal(err)
		}
	}
	return d
}

// detectsRollback exchanges marks with other twice and reports whether d finds a mark missing.
func (d *testDisk) detectsRollback(other *testDisk) bool {
	for range 2 {
		seen := other.lastSeen("d")
		if d.isMissing(seen) {
			return true
		}
		other.recordPeer("d", d.latest(), seen.Run)
	}
	return false
}

// A rollback is detected by exactly the peers that saw the node after the snapshot, however often it has restarted since.
func TestMarksDetectRollback(t *testing.T) {
	dir := t.TempDir()
	peer := newDisk(t, filepath.Join(dir, "peer"), "")
	path := filepath.Join(dir, "d")
	d := newDisk(t, path, "t1").run(3)
	if d.detectsRollback(peer) {
		t.Fatal("a first meeting")
	}
	copied := *newDisk(t, path, "t1") // a snapshot
	copied.path = filepath.Join(dir, "copy")
	copied.Runs = append([]mark(nil), copied.Runs...)
	if (&copied).isMissing(peer.lastSeen("d")) {
		t.Error("a copy that lacks nothing")
	}
	// Reboot with the real disk.
	d = newDisk(t, path, "t1").run(5)
	if d.detectsRollback(peer) {
		t.Error("a reboot")
	}
	// Roll back to the snapshot and start repeatedly.
	if !(&copied).detectsRollback(peer) {
		t.Error("an older disk was not recognised")
	}
	copied.run(100)
	if !(&copied).detectsRollback(peer) {
		t.Error("an older disk was not recognised after it had run")
	}
	copied.run(1)
	copied.run(1)
	if !(&copied).detectsRollback(peer) {
		t.Error("an older disk was not recognised after more starts than the true one had")
	}
	// A peer that has restarted remembers.
	if err := peer.save(peer.path, peer.Runs); err != nil {
		t.Fatal(err)
	}
	if !(&copied).detectsRollback(newDisk(t, peer.path, "")) {
		t.Error("a peer has forgotten with its restart")
	}
	// The real disk is still accepted.
	if d.detectsRollback(peer) {
		t.Error("the true disk was refused")
	}
	// A restored memory snapshot has the same run with a lower counter.
	older := newDisk(t, path, "t1")
	older.Runs[len(older.Runs)-1].Beat--
	if !older.detectsRollback(peer) {
		t.Error("the same run with fewer beats was not recognised")
	}
	// A node that rejoins under the same name starts a new history.
	rejoined := newDisk(t, filepath.Join(dir, "anew"), "t2").run(0)
	if rejoined.detectsRollback(peer) {
		t.Error("a node that has joined anew was refused")
	}
	if rejoined.run(0).detectsRollback(peer) {
		t.Error("its restart was refused")
	}
}

func TestMarksPruneOldRuns(t *testing.T) {
	dir := t.TempDir()
	d, peer := newDisk(t, filepath.Join(dir, "d"), ""), newDisk(t, filepath.Join(dir, "p"), "")
	d.run(1)
	d.detectsRollback(peer)
	for range maxRuns + 3 {
		d.run(0)
	}
	if len(d.Runs) != maxRuns {
		t.Errorf("%d starts are kept", len(d.Runs))
	}
	if d.detectsRollback(peer) {
		t.Error("a peer that was away for long has made it doubt itself")
	}
}
