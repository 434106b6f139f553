package programs

import (
	"bytes"
	"context"
	"os"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/pgbouncer"
)

var poolerNeedsTask = node.Task[node.None, pgbouncer.Needs]{Name: "pooler-needs", Timeout: poolerProbeTimeout}

func (m *Manager) reportPoolerNeeds(ctx context.Context, _ node.None) (pgbouncer.Needs, error) {
	return m.PoolerConsole().Needs(ctx)
}

// AskPoolerNeeds returns what each data node's PgBouncer needs in the databases. It is an error if that PgBouncer does not run.
func AskPoolerNeeds(ctx context.Context, n *node.Node) (answers []node.Result[pgbouncer.Needs]) {
	var asked []cluster.Member
	for _, member := range n.World().Members {
		switch {
		case member.Role != cluster.RoleData:
		case knowsOnlyFormerLookup(member):
			answers = append(answers, node.Result[pgbouncer.Needs]{Value: pgbouncer.Needs{Former: true}})
		default:
			asked = append(asked, member)
		}
	}
	for _, answer := range poolerNeedsTask.RunOnMembers(ctx, n, asked, node.None{}) {
		answers = append(answers, answer)
	}
	return answers
}

func knowsOnlyFormerLookup(member cluster.Member) bool {
	order, _ := node.CompareVersions(member.Version, "v0.5.0")
	return order < 0 && member.Version != api.Version
}

// choosePoolerLookup returns the lookup that the primary maintains, once it works. Until then, the configured one stays. It also stays
// while this version is on trial, so that the primary keeps what a rollback needs.
func (m *Manager) choosePoolerLookup(ctx context.Context, w node.World) pgbouncer.Lookup {
	wanted := pgbouncer.CurrentLookup
	primary, primaryErr := m.n.Member(w.View.Leader)
	if primaryErr == nil && knowsOnlyFormerLookup(primary) {
		wanted = pgbouncer.FormerLookup
	}
	text, err := os.ReadFile(m.poolerINI())
	if err != nil {
		return wanted
	}
	configured := pgbouncer.CurrentLookup
	if bytes.Contains(text, []byte(pgbouncer.FormerLookup.AuthQuery())) {
		configured = pgbouncer.FormerLookup
	}
	if wanted == configured || primaryErr != nil || m.deps.OnTrial() || m.probePoolerLogin(ctx, wanted) != nil {
		return configured
	}
	return wanted
}
