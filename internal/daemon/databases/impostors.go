package databases

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

// impostorProblemTTL is how long status reports a client that used a member's name.
const impostorProblemTTL = time.Minute

// watchImpostors terminates replication clients that use a member's name, until ctx ends. PostgreSQL identifies standbys only by
// that name, and would accept their acknowledgment of a synchronous commit.
func (m *Manager) watchImpostors(ctx context.Context) {
	last := time.Duration(0)
	m.deps.Watcher.Follow(ctx, func(p postgres.Probe) { last = m.terminateImpostor(ctx, p, last) })
}

// terminateImpostor terminates an impostor that p shows. It takes and returns the probe time of the last termination.
func (m *Manager) terminateImpostor(ctx context.Context, p postgres.Probe, last time.Duration) time.Duration {
	const problemKey = api.CodeReplicationClients
	members := m.n.World().Members
	s, found := findImpostor(p.Replicas, members)
	if !found {
		if last != 0 && p.At-last > impostorProblemTTL {
			m.n.ProblemContext(ctx, problemKey, nil)
			return 0
		}
		return last
	}
	err := func() error {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		c, err := m.n.ConnectLocalPostgres(ctx)
		if err != nil {
			return err
		}
		defer func() { _ = c.Close(context.WithoutCancel(ctx)) }()
		_, err = c.Exec(ctx, `SELECT pg_terminate_backend(pid) FROM pg_stat_replication WHERE application_name = $1 AND usename = $2`, s.Name, s.User)
		return err
	}()
	text := fmt.Sprintf("%s replicates under the name of the node %s and could acknowledge commits in its place, "+
		"so its connections are terminated: give it another application_name (a subscription uses its own name)", s.User, s.Name)
	if err != nil {
		text += fmt.Sprintf(" (this time it failed: %v)", err)
	}
	m.n.ProblemContext(ctx, problemKey, errors.New(text))
	return max(p.At, 1)
}

// findImpostor returns a client's replication connection that uses a member's name.
func findImpostor(replicas []postgres.Replica, members []cluster.Member) (postgres.Replica, bool) {
	for _, r := range replicas {
		if r.User != "" && r.User != patroni.ReplicationUser &&
			slices.ContainsFunc(members, func(m cluster.Member) bool { return strings.EqualFold(m.Name, r.Name) }) {
			return r, true
		}
	}
	return postgres.Replica{}, false
}
