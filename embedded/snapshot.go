package embedded

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/server/v3/storage/backend"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"google.golang.org/protobuf/proto"

	"pgha/internal/base/snapfile"
)

// Revision returns the revision that this member has applied. It needs no quorum.
func (s *Server) Revision() (int64, error) {
	if err := s.checkRunning(); err != nil {
		return 0, fmt.Errorf("read etcd revision: %w", err)
	}
	return s.es.KV().Rev(), nil
}

// SaveSnapshot writes this member's applied keyspace, and meta as JSON, to a new compressed and checksummed file at path with
// mode 0600. It needs no quorum. It returns fs.ErrExist if path exists, and leaves no file behind on failure.
func (s *Server) SaveSnapshot(ctx context.Context, path string, meta any) error {
	if err := errors.Join(s.checkRunning(), ctx.Err()); err != nil {
		return fmt.Errorf("save snapshot: %w", err)
	}
	snap, err := whileRunning(s, func() (backend.Snapshot, error) { return s.es.Backend().Snapshot(), nil })
	if err != nil {
		return fmt.Errorf("save snapshot: %w", err)
	}
	err = snapfile.Write(path, meta, func(w io.Writer) error {
		_, err := snap.WriteTo(w)
		return err
	})
	if err := errors.Join(err, snap.Close()); err != nil {
		return fmt.Errorf("save snapshot: %w", err)
	}
	return nil
}

// Keys reads the keyspace of the database of a stopped member, or of an unpacked
// snapshot: each key with its newest value, and the newest revision. It changes
// nothing. It fails with ErrInUse while a member runs on it, with ErrCorrupt when
// it is damaged, and with fs.ErrNotExist when there is none.
func Keys(db string) (keys map[string][]byte, revision int64, err error) {
	if _, err := os.Stat(db); err != nil {
		return nil, 0, fmt.Errorf("read etcd database: %w", err)
	}
	if _, err := inspectDB(db); err != nil {
		return nil, 0, err
	}
	defer func() {
		if r := recover(); r != nil {
			err = corruptErrorf("database %s: %v", db, r)
		}
	}()
	b, err := bbolt.Open(db, 0o600, &bbolt.Options{ReadOnly: true, Timeout: lockTimeout})
	if err != nil {
		return nil, 0, fmt.Errorf("open etcd database: %w", err)
	}
	defer func() { err = errors.Join(err, b.Close()) }()
	keys = map[string][]byte{}
	err = b.View(func(tx *bbolt.Tx) error {
		bucket := tx.Bucket(schema.Key.Name())
		if bucket == nil {
			return nil
		}
		return bucket.ForEach(func(k, v []byte) error {
			revision = mvcc.BytesToRev(k).Main
			var kv mvccpb.KeyValue
			if err := proto.Unmarshal(v, &kv); err != nil {
				return fmt.Errorf("decode key at revision %d: %w", revision, err)
			}
			switch {
			case len(kv.Key) == 0: // a skipped revision
			case mvcc.IsTombstone(k):
				delete(keys, string(kv.Key))
			default:
				keys[string(kv.Key)] = kv.Value
			}
			return nil
		})
	})
	return keys, revision, err
}

// Database returns the path of the member's database. A stopped member's database can be restored like an unpacked snapshot, but
// the last writes before a crash may be only in the WAL.
func (c Config) Database() string { return c.dbPath() }

// KeysOf is Keys for the member of cfg, which must be stopped.
func KeysOf(cfg Config) (map[string][]byte, int64, error) {
	keys, rev, err := Keys(cfg.dbPath())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, 0, fmt.Errorf("%s contains no etcd database: %w", cfg.DataDir, fs.ErrNotExist)
	}
	return keys, rev, err
}
