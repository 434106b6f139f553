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

// stalledPeerRetryDelay is how long a reachable node that accepts no WAL stays excluded.
const stalledPeerRetryDelay = 10 * time.Minute

// Job maintains the two node-local repositories while this node owns the gate. It keeps running during a backup,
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

// Reconcile is one pass of [Manager.RunCopyPlacement]. A new or returning node gets a repository and the WAL that it lacks.
func (m *Maintainer) Reconcile(ctx context.Context, v settings.Stored, rev int64) error {
	m.joinTokens.markReplaced(m.n.World().Members, &m.repos.Readiness)
	if next := DecidePlacement(v, m.n.World(), time.Now()); next != v {
		for i, name := range next.Disks {
			if name != v.Disks[i] {
				m.repos.Readiness.MarkUnready(name, time.Time{})
			}
		}
		if next.RemoteDisks == v.RemoteDisks {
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
	backlog, err := archiving.Backlog(m.n.Config.Postgres.DataDir)
	if slices.ContainsFunc(v.RepoNodes(), func(name string) bool { return m.repos.NodeState(name).SilentFor >= 2*repository.PollInterval }) {
		m.stall.lastProgress = time.Time{} // an unreachable node blocks WAL; PostgreSQL may retry only a minute later
	}
	stalled := m.stall.isStalled(backlog, time.Now())
	errs := []error{err, m.refillRepos(ctx, v)}
	for _, name := range v.Disks {
		d := m.repos.NodeState(name)
		switch {
		case name == "":
		case d.Self && !m.repos.HasLocalRepo():
			errs = append(errs, m.repos.PrepareLocalRepo(ctx, v, name)) // backup on was interrupted
		case d.Self:
		case stalled && d.Ready && d.SilentFor < 2*repository.PollInterval: // a different pgBackRest version, or a broken disk
			retryAt := time.Now().Add(stalledPeerRetryDelay)
			if w := m.n.World().Backups; w == nil || w.LastFull == nil {
				retryAt = time.Time{} // backup on was interrupted before preparing this node
			}
			m.repos.Readiness.MarkUnready(name, retryAt)
			m.stall.lastProgress = time.Now()
		case d.SilentFor >= repository.PeerSilenceTimeout:
			if d.Ready {
				m.n.Event(api.EventFault, name, api.ActorPgha, "backups go to only one disk, because %s does not answer", name)
			}
			m.repos.Readiness.MarkUnready(name, time.Time{}) // its state on return is unknown
		case !d.Ready && d.SilentFor < 2*repository.PollInterval && m.repos.Readiness.CanPrepare(name):
			errs = append(errs, m.reinstateRepo(ctx, v, name))
		case !d.Ready && d.SilentFor < 2*repository.PollInterval:
			errs = append(errs, fmt.Errorf("%s is reachable but accepts no WAL, so backups go to only one disk: "+
				"see pgha logs postgres, and check that both nodes have the same version of pgbackrest", name))
		}
	}
	return errors.Join(errs...)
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
