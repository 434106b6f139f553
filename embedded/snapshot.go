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

// Revision is the keyspace's as this member has applied it. It needs no quorum.
func (s *Server) Revision() (int64, error) {
	if err := s.ended(); err != nil {
		return 0, fmt.Errorf("read etcd revision: %w", err)
	}
	return s.es.KV().Rev(), nil
}

// SaveSnapshot writes this member's keyspace, as it has applied it, to a new file
// at path with mode 0600, compressed, with a hash over everything. meta, which is
// encoded as JSON, describes it. It needs no quorum. It fails with fs.ErrExist
// when there is a file, and leaves none behind when it fails.
func (s *Server) SaveSnapshot(ctx context.Context, path string, meta any) error {
	if err := errors.Join(s.ended(), ctx.Err()); err != nil {
		return fmt.Errorf("save snapshot: %w", err)
	}
	snap, err := during(s, func() (backend.Snapshot, error) { return s.es.Backend().Snapshot(), nil })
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
			err = corrupt("database %s: %v", db, r)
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
			case len(kv.Key) == 0: // a revision that was passed over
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

// Database is where the member of cfg keeps its keyspace. While it is stopped it
// can be restored from as an unpacked snapshot can; the last moments before a
// crash may be in its log alone.
func (c Config) Database() string { return c.dbPath() }

// KeysOf is Keys for the member of cfg, which must be stopped.
func KeysOf(cfg Config) (map[string][]byte, int64, error) {
	keys, rev, err := Keys(cfg.dbPath())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, 0, fmt.Errorf("%s holds no etcd database: %w", cfg.DataDir, fs.ErrNotExist)
	}
	return keys, rev, err
}
