package restore

import (
	"context"
	"path/filepath"
	"time"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// claimBackups claims all backups for work that has yet to choose one. The context is canceled when the work is given up.
func (m *Manager) claimBackups(ctx context.Context, what string, scratch bool) (context.Context, *node.Claim, error) {
	claim := m.n.Claim(api.Claim{What: what, Reads: true, Scratch: scratch})
	ctx = claim.Bind(ctx)
	if err := m.n.AwaitDeletions(ctx); err != nil {
		claim.Release()
		return nil, nil, claim.Explain(err)
	}
	return ctx, claim, nil
}

// releaseOnError is deferred by work whose copy outlasts it if it succeeds.
func releaseOnError(claim *node.Claim, err *error) {
	if *err != nil {
		*err = claim.Explain(*err)
		claim.Release()
	}
}

// trackCopy is [Manager.trackProgress] for a copy with a claim, which it fits to each backup that the copy tries.
func (m *Manager) trackCopy(claim *node.Claim) progressHooks {
	hooks := m.trackProgress()
	hooks.copying = func(ctx context.Context, w Workspace, c candidate) error {
		dirs := []string{filepath.Dir(w.Dir)}
		for _, dir := range w.externalDirs {
			dirs = append(dirs, filepath.Dir(dir))
		}
		repo, hadAll := c.onlyRepo(), false
		claim.Update(func(needs *api.Claim) {
			hadAll = needs.Backup == ""
			needs.Backup, needs.Repo = c.Label, repo
			needs.Bytes, needs.Dirs = c.Size, dirs
		})
		if hadAll {
			return nil
		}
		return m.n.AwaitDeletions(ctx)
	}
	return hooks
}

// onlyRepo returns the backup's repository, or 0 if the recovery may need WAL that only another one has.
func (c candidate) onlyRepo() int {
	own := c.source.byRepo[c.Repo].Segments
	for file := range c.archived {
		if _, found := own[file]; !found && !segmentBefore(file, c.From) {
			return 0
		}
	}
	return c.Repo
}

// admitScratch refuses a scratch copy for which the live database's disk has no room, or is not mounted.
func (m *Manager) admitScratch(size int64, limit diskuse.Level) error {
	if err := m.deps.CheckMounted(); err != nil {
		return err
	}
	space := diskuse.Measure(m.workspace(checkName).Dir)
	space.Free += m.checkCopyBytes()
	if err := node.AdmitCopy(space, uint64(size), limit); err != nil {
		return cluster.Errorf(cluster.CodeConflict, "the data disk of %s lacks room: %s; see pgha help full-disk", m.n.Config.Name, err)
	}
	return nil
}

// OlderClaims infers the claims of a node of version 0.5.0, which declares none, from its job and its side instance.
func OlderClaims(ctx context.Context, n *node.Node, name string) (out []api.Claim) {
	member, err := n.Member(name)
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	status, _ := InspectSideTask.RunOn(ctx, n, member, InspectRequest{}) // it has just answered; if it stopped since, so did its work
	if status.Busy != "" {
		out = append(out, api.Claim{Node: name, What: status.Busy, Reads: true})
	}
	if b := status.Beside; b != nil {
		out = append(out, api.Claim{Node: name, What: sideName(b.To), Reads: true, Backup: b.Backup})
	}
	return out
}
