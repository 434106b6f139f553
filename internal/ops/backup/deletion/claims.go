package deletion

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops/backup/dates"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/pg/pgbackrest"
)

// silentClaimTTL is how long an unreachable node counts as a reader.
const silentClaimTTL = dates.Day

// reader is work on some node that may need backups, such as a restore, as that node has declared it in a claim.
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
	readsRepo := r.Reads && (r.Repo == 0 || r.Repo == before.Repo) // 0 stands for all repositories
	return readsRepo && r.Backup < before.Label
}

// listReaders returns the claims of all data nodes. The caller has claimed its deletion, so no reader can start afterwards.
func (del *Deleter) listReaders(ctx context.Context) (out []reader) {
	answers := del.n.PeerClaims(ctx)
	answers[del.n.Config.Name] = node.Result[[]api.Claim]{Value: del.n.Claims()}
	for _, name := range slices.Sorted(maps.Keys(answers)) {
		answer := answers[name]
		if answer.Err != nil {
			answer.Value = del.presumeClaims(ctx, name, answer.Err)
		}
		for _, c := range answer.Value {
			out = append(out, reader{Claim: c, presumed: answer.Err != nil})
		}
	}
	return append(out, storedReaders(del.n.World())...)
}

// presumeClaims returns the likely claims of a node that did not list them.
func (del *Deleter) presumeClaims(ctx context.Context, name string, err error) []api.Claim {
	if refusal, ok := errors.AsType[*cluster.Error](err); ok && refusal.Code == cluster.CodeBadRequest {
		// The request has no arguments that could be wrong, so the node's version of pgha does not know claims.
		return del.olderClaims(ctx, del.n, name)
	}
	v, _ := del.settings.Get()
	return decidePresumed(name, del.n.Peers.LastReport(name).Claims, del.repos.NodeState(name).SilentFor, v.UsesLocalRepos())
}

// decidePresumed returns the claims of a node that does not answer. It may have begun to read any backup since its last report. Only
// a local repository is out of its reach after a while.
func decidePresumed(name string, last []api.Claim, silentFor time.Duration, isLocalRepo bool) []api.Claim {
	switch {
	case silentFor >= silentClaimTTL:
		return nil
	case isLocalRepo && silentFor >= repository.PeerSilenceTimeout:
		return last
	}
	return []api.Claim{{Node: name, Reads: true}} // all backups of all repositories
}

// storedReaders returns the claim of an unfinished in-place restore, which outlasts its daemon. It needs all backups, because it may
// be resumed with another target.
func storedReaders(w node.World) []reader {
	if !w.RestoreNeedsBackups() {
		return nil
	}
	return []reader{{Claim: api.Claim{Node: w.Restoring.Node, What: w.Restoring.What, Reads: true}}}
}

// localDirs returns the directory of this node's repository, if backups go there.
func (del *Deleter) localDirs() []string {
	if dir, _ := del.repos.Dir(); dir == repository.LocalDir(del.n) {
		return []string{dir}
	}
	return nil
}

// ScratchOnRepoDisk returns the scratch claims that share a disk with this node's repository.
func (del *Deleter) ScratchOnRepoDisk() (out []api.Claim) {
	for _, dir := range del.localDirs() {
		out = append(out, del.n.ScratchOn(dir)...)
	}
	return out
}
