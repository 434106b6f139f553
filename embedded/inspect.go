package embedded

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"
)

// lockTimeout bounds the wait for another process to release the database.
const lockTimeout = 2 * time.Second

// dataInfo describes an intact data directory.
type dataInfo struct {
	memberID uint64
	removed  bool // the member saw its own removal
	empty    bool // neither the log nor the database has an entry
}

type walInfo struct {
	memberID  uint64
	lastIndex uint64 // of the last entry or snapshot in the log
}

type dbInfo struct {
	applied uint64 // consistent index
	members int
	removed map[string]bool // member IDs, hexadecimal
}

// inspect reads the entire WAL and database. It returns ErrCorrupt where etcd would exit, and ErrInUse if another process has the
// database open. It writes nothing: etcd itself truncates a torn last record.
func inspect(cfg Config) (dataInfo, error) {
	if _, err := os.Stat(cfg.dbPath()); errors.Is(err, fs.ErrNotExist) {
		return dataInfo{}, corruptErrorf("database %s is missing", cfg.dbPath())
	}
	db, err := inspectDB(cfg.dbPath())
	if err != nil {
		return dataInfo{}, err
	}
	w, err := inspectWAL(cfg.walDir())
	if err != nil {
		return dataInfo{}, err
	}
	if db.applied > w.lastIndex {
		return dataInfo{}, corruptErrorf("the log %s ends at entry %d, but the database has applied entry %d: "+
			"the end of the log is lost",
			cfg.walDir(), w.lastIndex, db.applied)
	}
	return dataInfo{
		memberID: w.memberID,
		removed:  db.removed[types.ID(w.memberID).String()],
		empty:    w.lastIndex == 0 && db.members == 0,
	}, nil
}

func corruptErrorf(format string, args ...any) error {
	return fmt.Errorf("%w: "+format+"; %s", append(append([]any{ErrCorrupt}, args...), adviceRejoin)...)
}

// checkDBWithoutWAL accepts the empty database left by an interrupted start, which etcd reuses. A database with content has lost
// its WAL, and with it this member's votes.
func checkDBWithoutWAL(cfg Config) error {
	if _, err := os.Stat(cfg.dbPath()); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	db, err := inspectDB(cfg.dbPath())
	if err != nil {
		return err
	}
	if db.applied > 0 || db.members > 0 {
		return corruptErrorf("database %s exists, but its log %s is missing", cfg.dbPath(), cfg.walDir())
	}
	return nil
}

// inspectWAL verifies every record of the log. etcd's decoders panic on some
// kinds of damage, hence the recover.
func inspectWAL(dir string) (info walInfo, err error) {
	defer func() {
		if r := recover(); r != nil {
			err = corruptErrorf("log %s: %v", dir, r)
		}
	}()
	lg := zap.NewNop()
	snaps, err := wal.ValidSnapshotEntries(lg, dir)
	if err != nil {
		return info, corruptErrorf("log %s: %v", dir, err)
	}
	snap := &walpb.Snapshot{}
	if len(snaps) > 0 {
		snap = snaps[len(snaps)-1]
	}
	if _, err := wal.Verify(lg, dir, snap); err != nil {
		return info, corruptErrorf("log %s: %v", dir, err)
	}
	// Verify treats any truncated record as the end of the WAL, which is valid only in the last segment.
	names, err := filepath.Glob(filepath.Join(dir, "*.wal"))
	if err != nil {
		return info, fmt.Errorf("list log %s: %w", dir, err)
	}
	slices.Sort(names)
	for i, name := range names {
		if err := inspectSegment(name, i == len(names)-1, &info); err != nil {
			return info, err
		}
	}
	return info, nil
}

func inspectSegment(name string, last bool, info *walInfo) (err error) {
	f, err := os.Open(name)
	if err != nil {
		return fmt.Errorf("open log segment: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	dec := wal.NewDecoder(fileutil.NewFileReader(f))
	for {
		rec := &walpb.Record{}
		err := dec.Decode(rec)
		switch {
		case errors.Is(err, io.EOF), last && errors.Is(err, io.ErrUnexpectedEOF):
			return nil
		case err != nil:
			return corruptErrorf("log segment %s: %v", name, err)
		}
		switch rec.GetType() {
		case wal.CrcType:
			dec.UpdateCRC(rec.GetCrc())
		case wal.MetadataType:
			var m etcdserverpb.Metadata
			if err := proto.Unmarshal(rec.Data, &m); err != nil {
				return corruptErrorf("log segment %s: read its metadata: %v", name, err)
			}
			info.memberID = m.GetNodeID()
		case wal.EntryType:
			var e raftpb.Entry
			if err := proto.Unmarshal(rec.Data, &e); err != nil {
				return corruptErrorf("log segment %s: read an entry: %v", name, err)
			}
			// An entry supersedes earlier entries with the same or a higher index.
			info.lastIndex = e.GetIndex()
		case wal.SnapshotType:
			var s walpb.Snapshot
			if err := proto.Unmarshal(rec.Data, &s); err != nil {
				return corruptErrorf("log segment %s: read a snapshot: %v", name, err)
			}
			// A snapshot from the leader covers entries that this WAL never had.
			info.lastIndex = max(info.lastIndex, s.GetIndex())
		}
	}
}

// inspectDB reads every page and key. bbolt panics on corruption, and faults on a page beyond the end of the file. Both are
// recovered here because, unlike bbolt's own check, everything runs on this goroutine.
func inspectDB(path string) (info dbInfo, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			err = corruptErrorf("database %s: %v", path, r)
		}
	}()
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: lockTimeout})
	if errors.Is(err, bolterrors.ErrTimeout) {
		return info, fmt.Errorf("%w: %s is locked by another process; stop it first", ErrInUse, path)
	}
	if err != nil {
		return info, corruptErrorf("database %s: %v", path, err)
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	tx, err := db.Begin(false)
	if err != nil {
		return info, fmt.Errorf("read etcd database: %w", err)
	}
	defer func() { err = errors.Join(err, tx.Rollback()) }()

	st, err := os.Stat(path)
	if err != nil {
		return info, fmt.Errorf("read size of etcd database: %w", err)
	}
	if tx.Size() > st.Size() {
		return info, corruptErrorf("database %s has %d bytes and should have %d", path, st.Size(), tx.Size())
	}
	info.removed = map[string]bool{}
	err = tx.ForEach(func(name []byte, b *bbolt.Bucket) error {
		return inspectBucket(path, name, b, &info)
	})
	return info, err
}

func inspectBucket(path string, name []byte, b *bbolt.Bucket, info *dbInfo) error {
	var prev []byte
	return b.ForEach(func(k, v []byte) error {
		if prev != nil && bytes.Compare(prev, k) >= 0 {
			return corruptErrorf("database %s: keys of bucket %q are out of order", path, name)
		}
		prev = k
		switch {
		case bytes.Equal(name, schema.Key.Name()):
			var kv mvccpb.KeyValue
			if err := proto.Unmarshal(v, &kv); err != nil {
				return corruptErrorf("database %s: key at revision %x: %v", path, k, err)
			}
		case bytes.Equal(name, schema.Members.Name()):
			info.members++
		case bytes.Equal(name, schema.MembersRemoved.Name()):
			info.removed[string(k)] = true
		case bytes.Equal(name, schema.Meta.Name()) && bytes.Equal(k, schema.MetaConsistentIndexKeyName):
			if len(v) != 8 {
				return corruptErrorf("database %s: applied index has %d bytes", path, len(v))
			}
			info.applied = binary.BigEndian.Uint64(v)
		}
		return nil
	})
}
