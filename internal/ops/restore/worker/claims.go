package worker

import (
	"context"
	"path/filepath"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/selection"
)

// ClaimBackups claims all backups for work that has yet to choose one. The context is canceled when the work is given up.
func ClaimBackups(ctx context.Context, n *node.Node, what string, scratch bool) (context.Context, *node.Claim, error) {
	claim := n.Claim(api.Claim{What: what, Reads: true, Scratch: scratch})
	ctx = claim.Bind(ctx)
	if err := n.AwaitDeletions(ctx); err != nil {
		claim.Release()
		return nil, nil, claim.Explain(err)
	}
	return ctx, claim, nil
}

// ReleaseOnError is deferred by work whose copy outlasts it if it succeeds.
func ReleaseOnError(claim *node.Claim, err *error) {
	if *err != nil {
		*err = claim.Explain(*err)
		claim.Release()
	}
}

// TrackCopy is [Jobs.TrackProgress] for a copy with a claim, which it fits to each backup that the copy tries.
func (j *Jobs) TrackCopy(claim *node.Claim) engine.Hooks {
	hooks := j.TrackProgress()
	hooks.Copying = func(ctx context.Context, w engine.Workspace, c selection.Candidate) error {
		dirs := []string{filepath.Dir(w.Dir)}
		for _, dir := range w.ExternalDirs {
			dirs = append(dirs, filepath.Dir(dir))
		}
		repo, hadAll := c.OnlyRepo(), false
		claim.Update(func(needs *api.Claim) {
			hadAll = needs.Backup == ""
			needs.Backup, needs.Repo = c.Label, repo
			needs.Bytes, needs.Dirs = c.Size, dirs
		})
		if hadAll {
			return nil
		}
		return j.n.AwaitDeletions(ctx)
	}
	return hooks
}
