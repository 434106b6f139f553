package embedded

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"pgha/internal/base/fsx"
)

// spaceMargin allows for growth of the database and a record before the next check, beyond the WAL segment that etcd preallocates
// at startup.
const spaceMargin = 8 << 20

// newDataSpace is the space that a new member needs in addition to its WAL.
const newDataSpace = 32 << 20

// identity is the file in DataDir that names the data's cluster. etcd's own cluster ID is a hash that cannot be derived from the token.
type identity struct {
	Token string `json:"cluster_token"`
}

func (c Config) identityPath() string { return filepath.Join(c.DataDir, "pgha-cluster.json") }

// startPlan describes how to start etcd.
type startPlan struct {
	state    string            // etcd's initial-cluster-state
	cluster  map[string]string // initial cluster
	memberID string            // hexadecimal; "" without data
}

// preflight rejects conditions that would make etcd exit, and decides how to start. It never deletes an entry of etcd's log.
func preflight(ctx context.Context, cfg Config) (startPlan, error) {
	if err := os.MkdirAll(cfg.DataDir, 0o700); err != nil {
		return startPlan{}, fmt.Errorf("create etcd data directory: %w", err)
	}
	rec, err := readFatalRecord(cfg.FatalFile)
	if err != nil {
		// A torn or foreign record must not block a healthy member.
		cfg.Log.Warn("ignoring the record of etcd's last failure", "error", err)
	}
	hasData := cfg.HasData()
	if err := checkSpace(cfg, hasData, rec); err != nil {
		return startPlan{}, err
	}
	if err := checkIdentity(cfg, hasData); err != nil {
		return startPlan{}, err
	}
	if !hasData {
		if err := checkDBWithoutWAL(cfg); err != nil {
			return startPlan{}, err
		}
		p, err := planFirstStart(ctx, cfg)
		if err != nil {
			return startPlan{}, err
		}
		return p, clearFatalRecord(cfg.FatalFile)
	}

	info, err := inspect(cfg)
	if err != nil {
		return startPlan{}, err
	}
	if cfg.Bootstrap && info.empty {
		// etcd creates its log before the entry that makes it a voter. Restarted from such a log, it would wait for a leader forever.
		if err := os.RemoveAll(cfg.walDir()); err != nil {
			return startPlan{}, fmt.Errorf("remove the empty log of an interrupted first start: %w", err)
		}
		return preflight(ctx, cfg)
	}
	id := memberIDString(info.memberID)
	if info.removed {
		return startPlan{}, removedError(id)
	}
	if rec != nil && rec.blocksStart(id) {
		return startPlan{}, fmt.Errorf("%w: recorded %s in %s: %s (to retry with this data anyway, delete that file)",
			rec.err(), rec.Time.Format("2006-01-02 15:04:05Z"), cfg.FatalFile, rec.Message)
	}
	if rec != nil {
		cfg.Log.Warn("etcd's previous run failed; starting again", "cause", rec.Cause, "at", rec.Time, "error", rec.Message)
	}
	return startPlan{
		state: "existing", cluster: map[string]string{cfg.Name: cfg.PeerURL}, memberID: id,
	}, clearFatalRecord(cfg.FatalFile)
}

// planFirstStart decides how a member without data starts.
func planFirstStart(ctx context.Context, cfg Config) (startPlan, error) {
	if !cfg.Bootstrap {
		cluster, err := joinCluster(ctx, cfg)
		return startPlan{state: "existing", cluster: cluster}, err
	}
	// A first node that lost its data would bootstrap again with identical IDs, and its peers would mistake it for the original member.
	if len(cfg.initialPeers()) > 0 {
		_, err := joinCluster(ctx, cfg)
		if err == nil || errors.Is(err, ErrNotMember) {
			return startPlan{}, fmt.Errorf("%w: cannot create a new cluster, because members of an existing cluster answer; "+
				"join that cluster", ErrOtherCluster)
		}
		if !errors.Is(err, ErrNoPeer) {
			return startPlan{}, err
		}
	}
	return startPlan{state: "new", cluster: map[string]string{cfg.Name: cfg.PeerURL}}, nil
}

func memberIDString(id uint64) string { return fmt.Sprintf("%x", id) }

func removedError(id string) error {
	return fmt.Errorf("%w: member %s; its etcd data is no longer usable: "+
		"reset this host (pgha reset --force) and join it to the cluster again", ErrRemoved, id)
}

// checkSpace requires free space for the WAL segment that etcd preallocates at startup. After a full disk it requires twice as
// much, so that the member does not flap whenever a small file is deleted.
func checkSpace(cfg Config, hasData bool, rec *fatalRecord) error {
	need := uint64(cfg.WALSegmentBytes) + spaceMargin
	if !hasData {
		need = 2*uint64(cfg.WALSegmentBytes) + newDataSpace
	}
	if rec != nil && rec.Cause == causeName(ErrDiskFull) {
		need *= 2
	}
	dirs := []string{cfg.DataDir}
	if cfg.WALDir != "" {
		dirs = append(dirs, existingParent(cfg.WALDir))
	}
	for _, dir := range dirs {
		var st syscall.Statfs_t
		if err := syscall.Statfs(dir, &st); err != nil {
			return fmt.Errorf("read free space of %s: %w", dir, err)
		}
		if free := st.Bavail * uint64(st.Bsize); free < need {
			const mib = 1 << 20
			needMiB := (need + mib - 1) / mib // rounded up
			return fmt.Errorf("%w: %s has %d MiB free and etcd needs %d MiB to start; free up disk space and restart",
				ErrDiskFull, dir, free/mib, needMiB)
		}
	}
	return nil
}

// existingParent returns dir or the nearest directory above it that exists.
func existingParent(dir string) string {
	for {
		if _, err := os.Stat(dir); err == nil || dir == filepath.Dir(dir) {
			return dir
		}
		dir = filepath.Dir(dir)
	}
}

// checkIdentity verifies that the data belongs to this cluster. The identity file is written before any etcd file, so data
// without it was not created by pgha.
func checkIdentity(cfg Config, hasData bool) error {
	var id identity
	err := fsx.ReadJSON(cfg.identityPath(), &id)
	switch {
	case err == nil && id.Token == cfg.Token:
		return nil
	case !hasData: // a new member, for which any earlier file is replaced
		return writeIdentity(cfg)
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w: %s contains an etcd member that was not created by pgha (no %s); move it aside",
			ErrOtherCluster, cfg.DataDir, filepath.Base(cfg.identityPath()))
	case err != nil:
		return fmt.Errorf("read cluster identity in %s: %w", cfg.DataDir, err)
	}
	return fmt.Errorf("%w: %s belongs to cluster %s, this node to cluster %s; move the directory aside",
		ErrOtherCluster, cfg.DataDir, id.Token, cfg.Token)
}

func writeIdentity(cfg Config) error {
	if err := fsx.WriteJSON(cfg.identityPath(), identity{Token: cfg.Token}, 0o600); err != nil {
		return fmt.Errorf("write cluster identity in %s: %w", cfg.DataDir, err)
	}
	return nil
}
