package backup

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/pgbackrest"
)

// silentClaimTTL is how long an unreachable node counts as a reader.
const silentClaimTTL = day

// reader is a claim as a deleter of backups knows it.
type reader struct {
	api.Claim
	// presumed is set if the node cannot confirm the claim or give it up.
	presumed bool
}

// describeUse continues the sentence "backups are kept, because".
func (r reader) describeUse() string {
	if r.presumed {
		return "pgha could not check whether " + r.Node + " uses them"
	}
	return r.String() + " uses them"
}

// needs reports whether the reader needs a backup or WAL from before a full backup. Labels sort in the order of their backups, and an
// incremental label begins with that of its full backup.
func (r reader) needs(before pgbackrest.Backup) bool {
	return r.Reads && (r.Repo == 0 || r.Repo == before.Repo) && r.Backup < before.Label
}

// listReaders returns the claims of all data nodes. The caller has declared its deletion.
func (m *Manager) listReaders(ctx context.Context) (out []reader) {
	answers := m.n.PeerClaims(ctx)
	answers[m.n.Config.Name] = node.Result[[]api.Claim]{Value: m.n.Claims()}
	for _, name := range slices.Sorted(maps.Keys(answers)) {
		answer := answers[name]
		if answer.Err != nil {
			answer.Value = m.presumeClaims(ctx, name, answer.Err)
		}
		for _, c := range answer.Value {
			out = append(out, reader{Claim: c, presumed: answer.Err != nil})
		}
	}
	return append(out, storedReaders(m.n.World())...)
}

// presumeClaims returns the likely claims of a node that did not list them.
func (m *Manager) presumeClaims(ctx context.Context, name string, err error) []api.Claim {
	if refusal, ok := errors.AsType[*cluster.Error](err); ok && refusal.Code == cluster.CodeBadRequest {
		return m.deps.OlderClaims(ctx, m.n, name)
	}
	v, _ := m.settings.get()
	return decidePresumed(name, m.n.Peers.LastReport(name).Claims, m.repoNodeState(name).silentFor, v.usesLocalRepos())
}

// decidePresumed returns the claims of a node that does not answer. It may have begun to read any backup since its last report. Only
// a local repository is out of its reach after a while.
func decidePresumed(name string, last []api.Claim, silentFor time.Duration, isLocalRepo bool) []api.Claim {
	switch {
	case silentFor >= silentClaimTTL:
		return nil
	case isLocalRepo && silentFor >= peerSilenceTimeout:
		return last
	}
	return []api.Claim{{Node: name, Reads: true}}
}

// storedReaders returns the claim of an unfinished in-place restore, which outlasts its daemon. It needs all backups, because it may
// be resumed with another target.
func storedReaders(w node.World) []reader {
	r := w.Restoring
	if r == nil || r.Serves && !w.RestoredAt.Before(r.Since) { // the restored data serves already
		return nil
	}
	return []reader{{Claim: api.Claim{Node: r.Node, What: r.What, Reads: true}}}
}

// localDirs returns the directory of this node's repository, if backups go there.
func (m *Manager) localDirs() []string {
	if dir, _ := m.repoDir(); dir == localRepoDir(m.n) {
		return []string{dir}
	}
	return nil
}

// scratchOnRepoDisk returns the scratch claims that share a disk with this node's repository.
func (m *Manager) scratchOnRepoDisk() (out []api.Claim) {
	for _, dir := range m.localDirs() {
		out = append(out, m.n.ScratchOn(dir)...)
	}
	return out
}

// removeUnfinished deletes the files of unfinished backups from this node's repository. pgBackRest would keep them for a resumption.
// No backup may be running.
func (m *Manager) removeUnfinished(ctx context.Context, engine Engine, repo int) error {
	info, err := readRepoInfo(ctx, engine, repo)
	if err != nil {
		return err
	}
	dirs, err := filepath.Glob(filepath.Join(localRepoDir(m.n), m.n.State.ClusterID, "backup", pgbackrest.Stanza, "[0-9]*[FI]"))
	for _, dir := range dirs {
		_, manifestErr := os.Lstat(filepath.Join(dir, "backup.manifest"))
		if decideUnfinished(filepath.Base(dir), manifestErr, info.Backups) {
			err = errors.Join(err, fsx.RemoveAll(dir))
		}
	}
	return err
}

// decideUnfinished requires two signs that a backup never finished: it has no manifest, and no listed backup is or needs it.
func decideUnfinished(label string, manifestErr error, listed []pgbackrest.Backup) bool {
	return errors.Is(manifestErr, os.ErrNotExist) &&
		!slices.ContainsFunc(listed, func(b pgbackrest.Backup) bool { return b.Label == label || slices.Contains(b.DependsOn, label) })
}
