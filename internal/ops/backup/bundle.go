package backup

import (
	"context"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"

	"pgha/internal/model/cluster"
	"pgha/internal/node/selffence"
	"pgha/internal/pg/pgbackrest"
)

// Bundle is a recovery bundle: everything but the database that is needed to restore a cluster on new hosts.
type Bundle struct {
	// SegmentSize is the size of the WAL files.
	SegmentSize uint64 `json:"wal_segment_size"`
	State       []byte `json:"state"` // from [Deps.State]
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

// attacher stores files in a repository. [pgbackrest.Runner] implements it.
type attacher interface {
	Attach(ctx context.Context, name string, data []byte) error
	Attachments(ctx context.Context, repo int) ([]string, error)
	Attachment(ctx context.Context, repo int, file string) ([]byte, error)
	BackupFile(ctx context.Context, repo int, backup, name string) ([]byte, error)
}

// bundleName differs for each node and generation. Repositories have no conditional write, so with one shared name a
// slow node, or a host that was believed lost, could replace a newer bundle.
func bundleName(node string, g selffence.Generation) string {
	sum := sha256.Sum256([]byte(g.ID + "/" + node))
	return fmt.Sprintf("%s%d.%x", bundlePrefix, g.Number, sum[:8])
}

// bundleKey returns the key that encrypts bundles. It is derived from the data nodes' sealing key.
func (m *Manager) bundleKey() ([]byte, error) {
	key, err := hkdf.Key(sha256.New, m.n.EncryptionKey[:], nil, bundleLabel, len(cluster.SealingKey{}))
	if err != nil {
		return nil, fmt.Errorf("derive the key of the recovery bundle: %w", err)
	}
	return key, nil
}

// bundleWriteMu orders this daemon's writes, so that an older state cannot replace a newer one.
var bundleWriteMu sync.Mutex

// storeBundle stores the cluster's present state twice, so that one damaged file does not prevent a recovery.
// With local backups, the second copy is the other node's.
func (m *Manager) storeBundle(ctx context.Context, engine Engine, repo int) error {
	store, ok := engine.(attacher)
	if !ok || m.deps.State == nil {
		return nil
	}
	if repo != externalRepo {
		return m.storeLocalBundle(ctx)
	}
	bundleWriteMu.Lock()
	defer bundleWriteMu.Unlock()
	g := m.deps.Generation()
	data, err := m.sealBundle(ctx, g)
	if err != nil {
		return err
	}
	name := bundleName(m.n.Config.Name, g)
	if err := store.Attach(ctx, name, data); err != nil {
		return toRefusal(err)
	}
	return toRefusal(store.Attach(ctx, name+copySuffix, data))
}

// sealBundle returns the encrypted bundle of the cluster's present state.
func (m *Manager) sealBundle(ctx context.Context, g selffence.Generation) ([]byte, error) {
	g.Former = nil
	state, err := m.deps.State(ctx)
	if err != nil {
		return nil, err
	}
	plain, err := json.Marshal(Bundle{SegmentSize: segmentSize(m.n.Config.Postgres.DataDir), State: state, Generation: g})
	if err != nil {
		return nil, fmt.Errorf("encode the recovery bundle: %w", err)
	}
	key, err := m.bundleKey()
	if err != nil {
		return nil, err
	}
	return cluster.Encrypt(cluster.SealingKey(key), m.n.State.ClusterID, bundleLabel, plain)
}

var errNoBundle = cluster.Errorf(cluster.CodeConflict, "the repository has no readable recovery bundle, "+
	"and so none of the cluster's settings and keys: if a data node still runs, run pgha backup key there to store a new bundle; "+
	"if the repository has a copy, name it with --store")

// Bundles reads the last bundle of each node and generation; without an error, there is at least one. damaged names the bundles
// that have no intact copy. Any other failed read is an error: skipping the file could restore a CA that was replaced.
func (k RecoveryKey) Bundles(ctx context.Context, store attacher, repo int, backups []pgbackrest.Backup) (
	all []Bundle, damaged []string, err error,
) {
	if k.Local {
		bundle, err := k.localBundle()
		return []Bundle{bundle}, nil, err
	}
	files, err := store.Attachments(ctx, repo)
	if err != nil {
		return nil, nil, err
	}
	for i := range files {
		files[i] = strings.TrimSuffix(files[i], copySuffix)
	}
	slices.Sort(files)
	for _, file := range slices.Compact(files) {
		if !strings.Contains(file, bundlePrefix) {
			continue
		}
		bundle, err := k.decryptBundle(store.Attachment(ctx, repo, file))
		if isMissingOrDamaged(err) {
			bundle, err = k.decryptBundle(store.Attachment(ctx, repo, file+copySuffix))
		}
		switch {
		case err == nil:
			all = append(all, bundle)
		case isMissingOrDamaged(err):
			damaged = append(damaged, file)
		default:
			return nil, nil, err
		}
	}
	// The newest backup is always read: after a downgrade of pgha, its legacy bundle is the newest.
	for _, backup := range slices.Backward(backups) {
		bundle, err := k.decryptBundle(store.BackupFile(ctx, repo, backup.Label, bundleLabel))
		switch {
		case err == nil:
			bundle.Legacy = true
			all = append(all, bundle)
		case !isMissingOrDamaged(err):
			return nil, nil, err
		case !errors.Is(err, fs.ErrNotExist):
			damaged = append(damaged, backup.Label+"/"+bundleLabel)
		}
		if len(all) > 0 {
			break
		}
	}
	if len(all) == 0 {
		return nil, damaged, errNoBundle
	}
	return all, damaged, nil
}

// isMissingOrDamaged reports whether a read failed permanently, so that a retry would not help.
func isMissingOrDamaged(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, pgbackrest.ErrDamaged) || errors.Is(err, cluster.ErrDecrypt)
}

// decryptBundle decrypts and decodes the result of a read.
func (k RecoveryKey) decryptBundle(data []byte, readErr error) (out Bundle, err error) {
	if readErr != nil {
		return out, readErr
	}
	key, err := cluster.SealingKeyFrom(k.State)
	if err != nil {
		return out, err
	}
	plain, err := cluster.Decrypt(key, k.ClusterID, bundleLabel, data)
	if err != nil {
		return out, err
	}
	if json.Unmarshal(plain, &out) != nil {
		return out, errors.New("a newer version of pgha wrote the recovery bundle: install that version or a later one")
	}
	return out, nil
}

// checkBundles reports the bundles' generations to this node. Hosts that were presumed lost can learn only from the repository
// that their cluster was restored elsewhere. If a bundle is damaged, or all are of earlier generations, it stores a new one.
func (m *Manager) checkBundles(ctx context.Context, engine Engine, repo int, backups []pgbackrest.Backup) error {
	store, ok := engine.(attacher)
	if !ok || repo != externalRepo || m.deps.ObserveGeneration == nil || m.deps.Generation().Number == 0 || len(backups) == 0 {
		return nil
	}
	if outdated, err := m.observeBundles(ctx, store, backups); err != nil || !outdated {
		return err
	}
	return m.storeBundle(ctx, engine, repo)
}

// observeBundles reports the bundles' generations to this node, and returns whether the repository needs a new bundle.
func (m *Manager) observeBundles(ctx context.Context, store attacher, backups []pgbackrest.Backup) (outdated bool, err error) {
	all, damaged, err := m.readBundles(ctx, store, backups)
	if err != nil {
		return false, err
	}
	outdated = true
	var rival *selffence.Generation
	for _, bundle := range all {
		isRival, checkErr := m.isRival(ctx, store, bundle.Generation)
		switch {
		case checkErr != nil: // a later bundle may need no check
			err = fmt.Errorf("could not check whether generation %d, which %s began, replaces this cluster: %w",
				bundle.Generation.Number, bundle.Generation.By, checkErr)
		case isRival:
			rival = &bundle.Generation
		default:
			outdated = m.deps.ObserveGeneration(bundle.Generation) && outdated
		}
	}
	if err != nil {
		return false, err
	}
	m.reportRival(rival)
	return outdated || len(damaged) > 0, nil
}

// readBundles is [RecoveryKey.Bundles] for a running cluster, whose repository may have no bundle yet.
func (m *Manager) readBundles(ctx context.Context, store attacher, backups []pgbackrest.Backup) ([]Bundle, []string, error) {
	key, err := m.bundleKey()
	if err != nil {
		return nil, nil, err
	}
	all, damaged, err := RecoveryKey{ClusterID: m.n.State.ClusterID, State: key}.Bundles(ctx, store, externalRepo, backups)
	if errors.Is(err, errNoBundle) {
		err = nil
	}
	return all, damaged, err
}
