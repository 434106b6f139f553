package embedded

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"pgha/tests/kit/must"
)

func walSegments(t *testing.T, cfg Config) []string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(cfg.walDir(), "*.wal"))
	if err != nil || len(names) < 3 {
		t.Fatalf("segments %v, %v; want three at least", names, err)
	}
	return names
}

func overwrite(t *testing.T, path string, at int64, data []byte) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(data, at); err != nil {
		t.Fatal(err)
	}
}

func TestStartRejectsCorruptData(t *testing.T) {
	cfg, id := stoppedMemberWithData(t)
	size := func(t *testing.T, path string) int64 {
		st, err := os.Stat(path)
		must.Succeed(t, err)
		return st.Size()
	}
	tests := []struct {
		name   string
		damage func(t *testing.T, c Config)
		want   error
		text   string
	}{
		{"none", func(*testing.T, Config) {}, nil, ""},
		{"flipped byte in the log", func(t *testing.T, c Config) {
			overwrite(t, walSegments(t, c)[1], 20_000, []byte{0xff, 0x00, 0xff})
		}, ErrCorrupt, "crc mismatch"},
		{"inner segment cut short", func(t *testing.T, c Config) {
			must.Succeed(t, os.Truncate(walSegments(t, c)[1], 20_001))
		}, ErrCorrupt, ""},
		{"inner segment gone", func(t *testing.T, c Config) {
			must.Succeed(t, os.Remove(walSegments(t, c)[1]))
		}, ErrCorrupt, ""},
		{"end of the log gone", func(t *testing.T, c Config) {
			for _, name := range walSegments(t, c)[1:] {
				must.Succeed(t, os.Remove(name))
			}
		}, ErrCorrupt, "the end of the log is lost"},
		{"log gone", func(t *testing.T, c Config) { must.Succeed(t, os.RemoveAll(c.walDir())) }, ErrCorrupt, "is missing"},
		{"database gone", func(t *testing.T, c Config) { must.Succeed(t, os.Remove(c.dbPath())) }, ErrCorrupt, "is missing"},
		{"database empty", func(t *testing.T, c Config) { must.Succeed(t, os.Truncate(c.dbPath(), 0)) }, ErrCorrupt, ""},
		{"database cut short", func(t *testing.T, c Config) {
			must.Succeed(t, os.Truncate(c.dbPath(), 40_000))
		}, ErrCorrupt, "database"},
		{"database of noise after its head", func(t *testing.T, c Config) {
			overwrite(t, c.dbPath(), 8192, bytes.Repeat([]byte{0xa5}, int(size(t, c.dbPath())-8192)))
		}, ErrCorrupt, "database"},
		{"both heads of the database gone", func(t *testing.T, c Config) {
			overwrite(t, c.dbPath(), 0, make([]byte, 8192))
		}, ErrCorrupt, "database"},
		{"not made here", func(t *testing.T, c Config) { must.Succeed(t, os.Remove(c.identityPath())) },
			ErrOtherCluster, "was not created by pgha"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			c := cfg
			c.DataDir = filepath.Join(t.TempDir(), "etcd")
			must.Succeed(t, os.CopyFS(c.DataDir, os.DirFS(cfg.DataDir)))
			tt.damage(t, c)
			s, err := Start(testContext(t), c)
			if err == nil {
				defer s.Stop()
				if s.WaitReady(testContext(t)) == nil && uint64(s.es.MemberID()) != id {
					t.Errorf("member is %x, was %x", s.es.MemberID(), id)
				}
			}
			if !errors.Is(err, tt.want) || err != nil && !strings.Contains(err.Error(), tt.text) {
				t.Errorf("got %v, want %v with %q", err, tt.want, tt.text)
			}
			if err != nil && !strings.Contains(err.Error(), "join it to the cluster again") && errors.Is(err, ErrCorrupt) {
				t.Errorf("%v does not say what to do", err)
			}
		})
	}
}

// Each page is overwritten in turn. inspectDB may accept or reject it, but must return.
func TestInspectSurvivesAnyCorruptPage(t *testing.T) {
	cfg, _ := stoppedMemberWithData(t)
	db, err := os.ReadFile(cfg.dbPath())
	must.Succeed(t, err)
	intact, err := inspectDB(cfg.dbPath())
	must.Succeed(t, err)
	if intact.applied == 0 || intact.members != 1 {
		t.Fatalf("sound database gives %+v", intact)
	}
	db = db[:usedBytes(t, cfg.dbPath())] // the rest is preallocated
	refused := 0
	path := filepath.Join(t.TempDir(), "db")
	must.Succeed(t, os.WriteFile(path, db, 0o600))
	if _, err := inspectDB(path); err != nil {
		t.Fatalf("refused without damage: %v", err)
	}
	for page := 0; page < len(db)/4096; page++ {
		for _, noise := range [][]byte{bytes.Repeat([]byte{0xff}, 64), bytes.Repeat([]byte{0x5a}, 4096)} {
			broken := bytes.Clone(db)
			copy(broken[page*4096:], noise)
			must.Succeed(t, os.WriteFile(path, broken, 0o600))
			if _, err := inspectDB(path); errors.Is(err, ErrCorrupt) {
				refused++
			} else if err != nil {
				t.Fatalf("page %d: %v", page, err)
			}
		}
	}
	if refused == 0 {
		t.Error("no damage was found")
	}
	t.Logf("%d of %d damages refused (the others hit free pages, free parts of pages or one of two heads)", refused, len(db)/4096*2)
}

// A page number that lies far outside the file is a memory fault, not a panic.
func TestInspectSurvivesOutOfRangePageID(t *testing.T) {
	cfg, _ := stoppedMemberWithData(t)
	db, err := os.ReadFile(cfg.dbPath())
	must.Succeed(t, err)
	const branch, header, pageNumber = 1, 16, 8 // page flag, header size, offset in an element
	found := 0
	for at := 2 * 4096; at < len(db); at += 4096 {
		if binary.LittleEndian.Uint16(db[at+8:]) != branch {
			continue
		}
		found++
		broken := bytes.Clone(db)
		binary.LittleEndian.PutUint64(broken[at+header+pageNumber:], 1<<30)
		path := filepath.Join(t.TempDir(), "db")
		must.Succeed(t, os.WriteFile(path, broken, 0o600))
		// Corruption in a free page does not matter.
		if _, err := inspectDB(path); err != nil && !errors.Is(err, ErrCorrupt) {
			t.Errorf("page %d: %v", at/4096, err)
		} else if err == nil {
			found--
		}
	}
	if found == 0 {
		t.Error("no page in use has a page number")
	}
}

func usedBytes(t *testing.T, path string) int64 {
	t.Helper()
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true})
	must.Succeed(t, err)
	defer db.Close()
	var size int64
	must.Succeed(t, db.View(func(tx *bbolt.Tx) error { size = tx.Size(); return nil }))
	return size
}

func TestTornLastRecordIsAccepted(t *testing.T) {
	cfg, _ := stoppedMemberWithData(t)
	names := walSegments(t, cfg)
	info, err := inspectWAL(cfg.walDir())
	must.Succeed(t, err)
	// Append a record torn by a power failure: a length without data.
	f, err := os.ReadFile(names[len(names)-1])
	must.Succeed(t, err)
	end := len(bytes.TrimRight(f, "\x00"))
	end += (8 - end%8) % 8
	overwrite(t, names[len(names)-1], int64(end), []byte{200, 0, 0, 0, 0, 0, 0, 0})
	torn, err := inspectWAL(cfg.walDir())
	if err != nil || torn != info {
		t.Fatalf("%+v, %v; want %+v", torn, err, info)
	}
	s := mustStart(t, cfg)
	if resp, err := s.Client().Get(testContext(t), "k000299"); err != nil || len(resp.Kvs) != 1 {
		t.Errorf("last key: %v, %v", resp, err)
	}
}

func TestInterruptedBootstrapResumes(t *testing.T) {
	// etcd creates its database, then its log, and then the first entry.
	for name, hasLog := range map[string]bool{"without a log": false, "with an empty log": true} {
		t.Run(name, func(t *testing.T) {
			cfg, _ := singleMemberConfig(t)
			must.Succeed(t, os.MkdirAll(filepath.Dir(cfg.dbPath()), 0o700))
			must.Succeed(t, checkIdentity(cfg, false))
			db, err := bbolt.Open(cfg.dbPath(), 0o600, nil)
			must.Succeed(t, err)
			must.Succeed(t, db.Close())
			if cfg.HasData() {
				t.Error("an empty database counts as data")
			}
			if hasLog {
				log, err := wal.Create(zap.NewNop(), cfg.walDir(), nil)
				must.Succeed(t, err)
				must.Succeed(t, log.Close())
			}
			assertWritable(t, mustStart(t, cfg))
			if !cfg.HasData() {
				t.Error("a running member has no data")
			}
		})
	}
}

// After a long outage a member receives the leader's snapshot, which covers entries that its own WAL never had.
func TestInspectWALCountsLeaderSnapshot(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "wal")
	w, err := wal.Create(zap.NewNop(), dir, nil)
	must.Succeed(t, err)
	entry := func(i uint64) []*raftpb.Entry { return []*raftpb.Entry{{Term: new(uint64(1)), Index: new(i)}} }
	for i := range uint64(11) {
		must.Succeed(t, w.Save(&raftpb.HardState{Term: new(uint64(1)), Commit: new(i + 1)}, entry(i+1)))
	}
	must.Succeed(t, w.SaveSnapshot(&walpb.Snapshot{Index: new(uint64(267)), Term: new(uint64(1)), ConfState: &raftpb.ConfState{}}))
	must.Succeed(t, w.Save(&raftpb.HardState{Term: new(uint64(1)), Commit: new(uint64(267))}, nil))
	last := func() uint64 {
		info, err := inspectWAL(dir)
		must.Succeed(t, err)
		return info.lastIndex
	}
	if got := last(); got != 267 {
		t.Errorf("the log ends at %d, want 267", got)
	}
	must.Succeed(t, w.Save(&raftpb.HardState{Term: new(uint64(1)), Commit: new(uint64(268))}, entry(268)))
	must.Succeed(t, w.Close())
	if got := last(); got != 268 {
		t.Errorf("the log ends at %d, want 268", got)
	}
}
