package recoverybundle

import (
	"context"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"sync"

	"pgha/internal/model/cluster"
	"pgha/internal/node/selffence"
	"pgha/internal/ops/backup/archiving"
	"pgha/internal/ops/backup/repository"
)

// Bundle is a recovery bundle: everything but the database that is needed to restore a cluster on new hosts.
type Bundle struct {
	// SegmentSize is the size of the WAL files.
	SegmentSize uint64 `json:"wal_segment_size"`
	State       []byte `json:"state"` // the cluster's settings and keys
	// Generation is the writer's, without its former members.
	Generation selffence.Generation `json:"generation"`
	// Legacy is true for a bundle in a backup's directory. The version of pgha that wrote it reads no other bundles.
	Legacy bool `json:"-"`
}

const (
	// bundleLabel is the label for key derivation and encryption, and the file name of a legacy bundle.
	bundleLabel  = "pgha-cluster"
	bundlePrefix = "pgha.bundle."
	copySuffix   = ".copy"
)

// Attacher stores files in a repository. [pgbackrest.Runner] implements it.
type Attacher interface {
	Attach(ctx context.Context, name string, data []byte) error
	Attachments(ctx context.Context, repo int) ([]string, error)
	Attachment(ctx context.Context, repo int, file string) ([]byte, error)
	BackupFile(ctx context.Context, repo int, backup, name string) ([]byte, error)
}

// FileName returns the name of a bundle's file, which differs for each node and generation. Repositories have no conditional write, so
// with one shared name a slow node, or a host that was believed lost, could replace a newer bundle.
func FileName(node string, g selffence.Generation) string {
	sum := sha256.Sum256([]byte(g.ID + "/" + node))
	return fmt.Sprintf("%s%d.%x", bundlePrefix, g.Number, sum[:8])
}

// bundleKey returns the key that encrypts bundles. It is derived from the data nodes' sealing key.
func (k *Keeper) bundleKey() ([]byte, error) {
	key, err := hkdf.Key(sha256.New, k.n.EncryptionKey[:], nil, bundleLabel, len(cluster.SealingKey{}))
	if err != nil {
		return nil, fmt.Errorf("derive the key of the recovery bundle: %w", err)
	}
	return key, nil
}

// bundleWriteMu orders this daemon's writes, so that an older state cannot replace a newer one.
var bundleWriteMu sync.Mutex

// Store stores the cluster's present state twice, so that one damaged file does not prevent a recovery.
// With local backups, the second copy is the other node's.
func (k *Keeper) Store(ctx context.Context, engine repository.Engine, repo int) error {
	store, ok := engine.(Attacher)
	if !ok || k.exportState == nil {
		return nil
	}
	if repo != repository.External {
		return k.storeLocalBundle(ctx)
	}
	bundleWriteMu.Lock()
	defer bundleWriteMu.Unlock()
	g := k.generation()
	data, err := k.Seal(ctx, g)
	if err != nil {
		return err
	}
	name := FileName(k.n.Config.Name, g)
	if err := store.Attach(ctx, name, data); err != nil {
		return repository.ToRefusal(err)
	}
	return repository.ToRefusal(store.Attach(ctx, name+copySuffix, data))
}

// Seal returns the encrypted bundle of the cluster's present state.
func (k *Keeper) Seal(ctx context.Context, g selffence.Generation) ([]byte, error) {
	g.Former = nil
	state, err := k.exportState(ctx)
	if err != nil {
		return nil, err
	}
	plain, err := json.Marshal(Bundle{SegmentSize: archiving.SegmentSize(k.n.Config.Postgres.DataDir), State: state, Generation: g})
	if err != nil {
		return nil, fmt.Errorf("encode the recovery bundle: %w", err)
	}
	key, err := k.bundleKey()
	if err != nil {
		return nil, err
	}
	return cluster.Encrypt(cluster.SealingKey(key), k.n.State.ClusterID, bundleLabel, plain)
}
