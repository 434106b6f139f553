package worker

import (
	"context"
	"path/filepath"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/selection"
)

// ClaimBackups claims all backups for work that has yet to choose one, so that no node deletes them. what names the work for the
// operator. The returned context is canceled when the claim is given up.
func ClaimBackups(ctx context.Context, n *node.Node, what string) (context.Context, *node.Claim, error) {
	return acquire(ctx, n, api.Claim{What: what, Reads: true})
}

// ClaimForScratch is [ClaimBackups] for work whose files can be made again. The node gives such work up if it needs the disk space.
func ClaimForScratch(ctx context.Context, n *node.Node, what string) (context.Context, *node.Claim, error) {
	return acquire(ctx, n, api.Claim{What: what, Reads: true, Scratch: true})
}

// acquire also waits for the deletions of backups that began before the claim was visible.
func acquire(ctx context.Context, n *node.Node, needs api.Claim) (context.Context, *node.Claim, error) {
	claim := n.Claim(needs)
	ctx = claim.Bind(ctx)
	if err := n.AwaitDeletions(ctx); err != nil {
		claim.Release()
		return nil, nil, claim.Explain(err)
	}
	return ctx, claim, nil
}

// ReleaseOnError releases the claim if *err is set, and adds to that error why the claim was given up, if it was.
// Work defers it if its copy, and so its claim, outlasts it after a success.
func ReleaseOnError(claim *node.Claim, err *error) {
	if *err != nil {
		*err = claim.Explain(*err)
		claim.Release()
	}
}

// TrackCopy is [Jobs.TrackProgress] for a copy with a claim. Before each backup that the copy tries, it narrows the claim to that
// backup, and adds the disk space that the copy needs.
func (j *Jobs) TrackCopy(claim *node.Claim) engine.Hooks {
	hooks := j.TrackProgress()
	hooks.Copying = func(ctx context.Context, w engine.Workspace, c selection.Candidate) error {
		dirs := []string{filepath.Dir(w.Dir)}
		for _, dir := range w.ExternalDirs {
			dirs = append(dirs, filepath.Dir(dir))
		}
		repo, coveredAllBackups := c.OnlyRepo(), false
		claim.Update(func(needs *api.Claim) {
			coveredAllBackups = needs.Backup == ""
			needs.Backup, needs.Repo = c.Label, repo
			needs.Bytes, needs.Dirs = c.Size, dirs
		})
		if coveredAllBackups {
			return nil
		}
		return j.n.AwaitDeletions(ctx) // this backup was unclaimed while another one was tried
	}
	return hooks
}
