package recoverybundle

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"slices"
	"strings"

	"pgha/internal/model/cluster"
	"pgha/internal/node/selffence"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/pg/pgbackrest"
)

var errNoBundle = cluster.Errorf(cluster.CodeConflict, "the repository has no readable recovery bundle, "+
	"and so none of the cluster's settings and keys: if a data node still runs, run pgha backup key there to store a new bundle; "+
	"if the repository has a copy, name it with --store")

// Bundles reads the last bundle of each node and generation; without an error, there is at least one. damaged names the bundles
// that have no intact copy. Any other failed read is an error: skipping the file could restore a CA that was replaced.
func (k RecoveryKey) Bundles(ctx context.Context, store Attacher, repo int, backups []pgbackrest.Backup) (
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
	// Older versions of pgha store the bundle in each backup. The newest backup is always read, because after a downgrade its bundle is
	// the newest. Earlier ones are read only until some bundle is found.
	for _, backup := range slices.Backward(backups) {
		bundle, err := k.decryptBundle(store.BackupFile(ctx, repo, backup.Label, bundleLabel))
		switch {
		case err == nil:
			bundle.Legacy = true
			all = append(all, bundle)
		case !isMissingOrDamaged(err):
			return nil, nil, err
		case !errors.Is(err, fs.ErrNotExist): // a missing file is no damage: newer versions store none in a backup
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

// Read is [RecoveryKey.Bundles] for a running cluster, whose repository may have no bundle yet.
func (k *Keeper) Read(ctx context.Context, store Attacher, backups []pgbackrest.Backup) ([]Bundle, []string, error) {
	key, err := k.bundleKey()
	if err != nil {
		return nil, nil, err
	}
	all, damaged, err := RecoveryKey{ClusterID: k.n.State.ClusterID, State: key}.Bundles(ctx, store, repository.External, backups)
	if errors.Is(err, errNoBundle) {
		err = nil
	}
	return all, damaged, err
}

// StoredGenerations returns the generations that have a recovery bundle in the external repository.
func (k *Keeper) StoredGenerations(ctx context.Context, r pgbackrest.Runner) (all []selffence.Generation, err error) {
	bundles, _, err := k.Read(ctx, r, nil)
	for _, bundle := range bundles {
		all = append(all, bundle.Generation)
	}
	return all, err
}
