package embedded

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"go.etcd.io/etcd/etcdutl/v3/snapshot"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"golang.org/x/sys/unix"

	"pgha/internal/base/fsx"
)

// revisionBump is added to the revision of a restored keyspace, invalidating all revisions that clients saw before.
const revisionBump = 1_000_000_000

// Restore creates the member of cfg as a new single-member cluster with the keyspace of the database at db. The cluster and
// member IDs are new, so the old cluster's members and their in-flight messages are never accepted. cfg.DataDir must be absent or
// empty. cfg.Token still identifies the data.
//
// db is the output of snapfile.Unpack, or the Database of a stopped member.
func Restore(db string, cfg Config) (err error) {
	cfg, err = cfg.withDefaults()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(cfg.DataDir, 0o700); err != nil {
		return fmt.Errorf("restore etcd: %w", err)
	}
	if entries, err := os.ReadDir(cfg.DataDir); err != nil || len(entries) > 0 {
		return fmt.Errorf("restore etcd: %s is not empty: %w", cfg.DataDir, errors.Join(err, os.ErrExist))
	}
	raw := make([]byte, 16)
	if _, err := rand.Read(raw); err != nil {
		return fmt.Errorf("restore etcd: %w", err)
	}
	setSegmentSize(cfg.WALSegmentBytes)
	// etcd's restore logs failures as fatal, which would exit the process.
	lg := zap.New(zapcore.NewNopCore(), zap.WithFatalHook(zapcore.WriteThenPanic))
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("restore etcd: %w: %v", ErrCorrupt, r)
		}
	}()
	err = snapshot.NewV3(lg).Restore(snapshot.RestoreConfig{
		SnapshotPath: db, SkipHashCheck: true, // the snapshot file has its own hash
		Name: cfg.Name, PeerURLs: []string{cfg.PeerURL}, InitialCluster: cfg.Name + "=" + cfg.PeerURL,
		InitialClusterToken: cfg.Token + "/" + hex.EncodeToString(raw),
		OutputDataDir:       cfg.DataDir, OutputWALDir: cfg.WALDir,
		RevisionBump: revisionBump, MarkCompacted: true,
	})
	if err != nil {
		return fmt.Errorf("restore etcd: %w", err)
	}
	// A restored alarm would block all writes on behalf of a member that no longer exists.
	if err := dropAlarms(cfg.dbPath()); err != nil {
		return fmt.Errorf("restore etcd: %w", err)
	}
	return fsx.WriteJSON(cfg.identityPath(), identity{Token: cfg.Token}, 0o600)
}

// HoldsMember reports whether cfg.DataDir has an identity file. Restore writes that last, so an interrupted restore does not count.
func HoldsMember(cfg Config) bool {
	_, err := os.Lstat(cfg.identityPath())
	return err == nil
}

// MayHoldMember is [HoldsMember] for a caller that would delete the directory: an unreadable one counts too.
func MayHoldMember(cfg Config) bool {
	_, err := os.Lstat(cfg.identityPath())
	return !errors.Is(err, os.ErrNotExist)
}

// Exchange atomically replaces the data directory dir with fresh, then moves the old data to aside. dir always holds either the
// old or the new data in full. No member may run on either. aside must be absent and on the same file system. After an error the
// swap may have happened; the old data is then at fresh or aside.
func Exchange(fresh, dir, aside string) error {
	if _, err := os.Lstat(aside); err == nil {
		return fmt.Errorf("replace etcd data: %s already exists: %w", aside, os.ErrExist)
	}
	if _, err := os.Lstat(dir); errors.Is(err, os.ErrNotExist) {
		if err := os.Rename(fresh, dir); err != nil {
			return fmt.Errorf("replace etcd data: %w", err)
		}
		return fsx.SyncDir(filepath.Dir(dir))
	}
	err := unix.Renameat2(unix.AT_FDCWD, fresh, unix.AT_FDCWD, dir, unix.RENAME_EXCHANGE)
	if err != nil {
		return fmt.Errorf("replace etcd data: exchange %s and %s: %w", fresh, dir, err)
	}
	if err := os.Rename(fresh, aside); err != nil {
		return fmt.Errorf("move old etcd data aside: %w", err)
	}
	return fsx.SyncDir(filepath.Dir(dir))
}
