package recoverybundle

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/base/schedule"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
)

// Local backups start by default, and few operators save their key. Each node therefore keeps the recovery bundle and its key in its
// own repository. Only root can read them: PostgreSQL's user owns the rest, and must not obtain the CA's key.
const (
	localKeyFile    = "recovery-key"
	localBundleFile = "recovery-bundle"
)

// maxKeyFileBytes is far above the length of a key.
const maxKeyFileBytes = 64 << 10

func directoryStore(dir string) string {
	return pgbackrest.Store{Kind: pgbackrest.Directory, Path: dir}.String()
}

func (k *Keeper) localRepoFile(name string) string {
	return filepath.Join(repository.LocalDir(k.n), k.n.State.ClusterID, name)
}

// LocalJob keeps the bundle in this node's repository current.
func (k *Keeper) LocalJob() schedule.Job {
	var r bundleRefresher
	var v settings.Stored
	return schedule.Job{
		Name: "store the recovery bundle on this disk", Every: repository.PollInterval,
		While: func() bool {
			v, _ = k.settings.Get()
			hasRepository := v.UsesLocalRepos() && v.RepoNumber(k.n.Config.Name) != 0
			return v.On && hasRepository && k.knowsGeneration()
		},
		Run: func(ctx context.Context) error {
			w := k.n.World()
			if !w.ViewFresh || !w.ArchiveSettled() || !k.repos.HasLocalRepo() {
				return nil
			}
			if !isPrivate(k.localRepoFile(localKeyFile)) || !isPrivate(k.localRepoFile(localBundleFile)) {
				r.inputs = nil // forces a write
			}
			r.refresh(bundleInputs(v, w), time.Now(), func() error { return k.storeLocalBundle(ctx) })
			k.n.ProblemContext(ctx, api.CodeRecoveryBundle, r.problem)
			return nil
		},
		Stop: func() {
			r = bundleRefresher{}
			k.n.Problem(api.CodeRecoveryBundle, nil)
		},
	}
}

// isPrivate reports whether path is a regular file that only the daemon's user can read.
func isPrivate(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.Mode() == 0o600 && isOwn(info)
}

func isOwn(info fs.FileInfo) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(stat.Uid) == os.Geteuid()
}

// storeLocalBundle writes the bundle and its key into this node's repository.
func (k *Keeper) storeLocalBundle(ctx context.Context) error {
	bundleWriteMu.Lock()
	defer bundleWriteMu.Unlock()
	data, err := k.Seal(ctx, k.generation())
	if err != nil {
		return err
	}
	key, err := k.recoveryKey(settings.Stored{}) // without a Store, it is the key of the local repository
	if err != nil {
		return err
	}
	if err := fsx.WriteFile(k.localRepoFile(localBundleFile), data, 0o600, os.Geteuid(), os.Getegid()); err != nil {
		return err
	}
	return fsx.WriteFile(k.localRepoFile(localKeyFile), []byte(key.String()+"\n"), 0o600, os.Geteuid(), os.Getegid())
}

// LocalDir returns the cluster's directory in the repository of a local key.
func (k RecoveryKey) LocalDir() string {
	store, _ := pgbackrest.ParseStore(k.Store) // OpenRepository refuses an invalid one
	return filepath.Join(store.Path, k.ClusterID)
}

// localBundle reads the bundle in the repository of a local key.
func (k RecoveryKey) localBundle() (Bundle, error) {
	bundle, err := k.decryptBundle(fsx.ReadFile(filepath.Join(k.LocalDir(), localBundleFile)))
	if isMissingOrDamaged(err) {
		return bundle, fmt.Errorf("the file %s in %s is missing or damaged: copy the repository again as root, or use that of the other node",
			localBundleFile, k.LocalDir())
	}
	return bundle, err
}

// FindLocalKey returns the key in a node's repository, which was copied or mounted to dir. dir may also be the cluster's
// directory in it.
func FindLocalKey(dir string) (RecoveryKey, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return RecoveryKey{}, err
	}
	files, _ := fs.Glob(os.DirFS(dir), localKeyFile) // the patterns are valid
	if len(files) == 0 {
		files, _ = fs.Glob(os.DirFS(dir), "*/"+localKeyFile)
	}
	switch {
	case len(files) == 0:
		return RecoveryKey{}, fmt.Errorf("%s has no file %s: name a copy that root made of a data node's /var/lib/pgha/backup/repo, "+
			"or a file with the output of pgha backup key", dir, localKeyFile)
	case len(files) > 1:
		return RecoveryKey{}, fmt.Errorf("%s has the backups of several clusters: name one of its directories", dir)
	}
	file := filepath.Join(dir, files[0])
	key, err := readOwnKey(file)
	if err != nil {
		return key, err
	}
	key.Store = directoryStore(filepath.Dir(filepath.Dir(file)))
	if filepath.Base(filepath.Dir(file)) != key.ClusterID {
		return key, fmt.Errorf("%s must have the cluster's ID as its name: rename it to %s", filepath.Dir(file), key.ClusterID)
	}
	return key, nil
}

// readOwnKey refuses a file that PostgreSQL's user may have replaced: the key decides which CA the restored cluster trusts.
func readOwnKey(file string) (RecoveryKey, error) {
	f, err := fsx.Open(file)
	if err != nil {
		return RecoveryKey{}, err
	}
	defer func() { _ = f.Close() }()
	info, statErr := f.Stat()
	text, err := io.ReadAll(io.LimitReader(f, maxKeyFileBytes))
	if err := errors.Join(statErr, err); err != nil {
		return RecoveryKey{}, fmt.Errorf("read the recovery key: %w", err)
	}
	if !isOwn(info) {
		return RecoveryKey{}, fmt.Errorf("the recovery key does not belong to root, so another user may have replaced it: "+
			"if only your copy has changed its owner, run chown root: %s", file)
	}
	return ParseRecoveryKey(string(text))
}
