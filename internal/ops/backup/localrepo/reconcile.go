package localrepo

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/backup/archiving"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
)

// stalledPeerRetryDelay is how long a node stays excluded whose repository can be prepared but accepts no WAL.
const stalledPeerRetryDelay = 10 * time.Minute

// Job maintains the two node-local repositories while this node admits writers. It keeps running during a backup,
// which can take days.
func (m *Maintainer) Job() schedule.Job {
	var v settings.Stored
	var rev int64
	return schedule.Job{
		Name: "keep copies on both disks", Long: true, Every: repository.PollInterval, WaitFirst: true,
		While: func() bool {
			v, rev = m.settings.Get()
			return v.On && !v.Paused && v.UsesLocalRepos() && m.n.AdmitsWriters()
		},
		Run: func(ctx context.Context) error {
			m.n.ProblemContext(ctx, api.CodeBackupCopies, repository.ToRefusal(m.Reconcile(ctx, v, rev)))
			return nil
		},
		Stop: func() { m.n.Problem(api.CodeBackupCopies, nil) },
	}
}

// Reconcile is one pass of [Maintainer.Job]. A new or returning node gets a repository and the WAL that it lacks.
func (m *Maintainer) Reconcile(ctx context.Context, v settings.Stored, rev int64) error {
	m.joinTokens.markReplaced(m.n.World().Members, &m.repos.Readiness)
	if next := DecidePlacement(v, m.n.World(), time.Now()); next != v {
		return m.movePlacement(ctx, v, next, rev)
	}
	backlog, err := archiving.Backlog(m.n.Config.Postgres.DataDir)
	isSilent := func(name string) bool { return !m.repos.NodeState(name).IsAnswering() }
	if slices.ContainsFunc(v.RepoNodes(), isSilent) {
		// The unreachable node explains the backlog. The measurement of a stall starts again when it is back, because PostgreSQL may
		// retry only a minute later.
		m.stall.lastProgress = time.Time{}
	}
	stalled := m.stall.isStalled(backlog, time.Now())
	errs := []error{err, m.refillRepos(ctx, v)}
	for _, name := range v.Disks {
		if name != "" {
			errs = append(errs, m.reconcileRepo(ctx, v, name, stalled))
		}
	}
	return errors.Join(errs...)
}

// movePlacement stores the settings next, in which other nodes have the repositories than in v. The next pass prepares them.
func (m *Maintainer) movePlacement(ctx context.Context, v, next settings.Stored, rev int64) error {
	for i, name := range next.Disks {
		if name != v.Disks[i] {
			m.repos.Readiness.MarkUnready(name, time.Time{})
		}
	}
	if siteHasMoved := next.RemoteDisks != v.RemoteDisks; !siteHasMoved {
		return m.settings.Put(ctx, next, rev)
	}
	next.MovedAt = next.Since
	if err := m.settings.Put(ctx, next, rev); err != nil {
		return err
	}
	m.n.Event(api.EventConfig, "", api.ActorPgha, "backups are now %s; earlier backups stay %s until you delete %s there",
		next.DescribeLocation(), v.DescribeLocation(), repository.LocalDir(m.n))
	return nil
}

// reconcileRepo excludes one node's repository from archiving, or brings it back. stalled says that the archiver makes no progress.
func (m *Maintainer) reconcileRepo(ctx context.Context, v settings.Stored, name string, stalled bool) error {
	state := m.repos.NodeState(name)
	if state.Self {
		if m.repos.HasLocalRepo() {
			return nil
		}
		return m.repos.PrepareLocalRepo(ctx, v, name) // pgha backup on was interrupted
	}
	refusesWAL := stalled && state.Ready && state.IsAnswering() // a different pgBackRest version, or a broken disk
	isBackButExcluded := !state.Ready && state.IsAnswering()
	switch {
	case refusesWAL:
		m.stall.lastProgress = time.Now()
		return m.excludeStalledRepo(ctx, v, name)
	case state.SilentFor >= repository.PeerSilenceTimeout:
		if state.Ready {
			m.n.Event(api.EventFault, name, api.ActorPgha, "backups go to only one disk, because %s does not answer", name)
		}
		m.repos.Readiness.MarkUnready(name, time.Time{}) // its state on return is unknown
	case isBackButExcluded && m.repos.Readiness.CanPrepare(name):
		return m.reinstateRepo(ctx, v, name)
	case isBackButExcluded:
		return fmt.Errorf("%s is reachable but accepts no WAL, so backups go to only one disk: "+
			"pgha logs postgres shows the cause, and pgha tries that disk again within %.0f minutes", name, stalledPeerRetryDelay.Minutes())
	}
	return nil
}

// excludeStalledRepo stops archiving to a node that answers but accepts no WAL. If its repository cannot be prepared either, that error
// names the cause, and every later pass tests for the repair. Otherwise only archiving can test for it, which must be rare because it
// blocks both repositories.
func (m *Maintainer) excludeStalledRepo(ctx context.Context, v settings.Stored, name string) error {
	m.repos.Readiness.MarkUnready(name, time.Time{})
	if status := m.n.World().Backups; status == nil || status.LastFull == nil {
		return nil // pgha backup on was interrupted before preparing this node, which the next pass does
	}
	if err := m.repos.PrepareLocalRepo(ctx, v, name); err != nil {
		return err
	}
	m.repos.Readiness.MarkUnready(name, time.Now().Add(stalledPeerRetryDelay))
	return nil
}

// joinTokens has the ID of the token with which each node joined, by node. It changes when another host takes a node's name.
type joinTokens map[string]string

// markReplaced marks the repository of each node unready whose name another host has taken. A quick replacement is never silent for
// long, so it would otherwise go unnoticed.
func (t joinTokens) markReplaced(members []cluster.Member, r *repository.Readiness) {
	for _, member := range members {
		if token, known := t[member.Name]; known && token != member.TokenID {
			r.MarkUnready(member.Name, time.Time{})
		}
		t[member.Name] = member.TokenID
	}
}
