package localrepo

import (
	"context"
	"errors"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/node"
	"pgha/internal/ops/backup/settings"
)

// prepareTimeout is how long a peer may take to learn that backups are on.
const prepareTimeout = 20 * time.Second

// PrepareLocalRepos creates all node-local repositories. An unreachable node is prepared when it returns.
func (m *Maintainer) PrepareLocalRepos(ctx context.Context, v settings.Stored) error {
	for _, name := range v.RepoNodes() {
		state := m.repos.NodeState(name)
		err := errors.New("the node does not answer")
		if state.Self {
			err = m.repos.PrepareLocalRepo(ctx, v, name)
		} else if state.IsAnswering() {
			err = poll.Retry(ctx, time.Second, prepareTimeout, func() error { return m.repos.PrepareLocalRepo(ctx, v, name) })
		}
		if err != nil && state.Self {
			return err
		}
		if err != nil {
			m.repos.Readiness.MarkUnready(name, time.Time{})
			m.n.Log.Warn("a node has no backup repository yet", "node", name, "err", err)
		}
	}
	_, err := m.repos.WriteConfig(m.n.Paths.BackupConf(), v, nil)
	return err
}

// ExcludeUnreachable stops archiving to unreachable nodes. After a failover, the former primary would otherwise block the new
// primary's archiving. A repository that may be unusable is excluded too, until it has been prepared again.
func (m *Maintainer) ExcludeUnreachable(v settings.Stored) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*node.PeerTimeout)
	defer cancel()
	reports := m.n.Peers.FetchReports(ctx, m.n.World().Members)
	for _, name := range v.RepoNodes() {
		r, answers := reports[name]
		isUsable := answers && r.OutOfService == "" && r.Repository.State != api.RepositoryEmpty
		if !isUsable && name != m.n.Config.Name {
			m.repos.Readiness.MarkUnready(name, time.Time{})
		}
	}
	if _, err := m.repos.WriteConfig(m.n.Paths.BackupConf(), v, nil); err != nil {
		m.n.Log.Warn("WAL archiving is blocked by an unreachable node", "err", err)
	}
}
