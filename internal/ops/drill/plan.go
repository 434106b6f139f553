package drill

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

const asyncWarning = "Replication is asynchronous: real commits of your applications can be lost in this drill."

// check returns the cluster's status, or the reason to refuse the drill.
func check(ctx context.Context, n *node.Node, req api.DrillRequest) (s api.Status, err error) {
	if err := validate(req); err != nil {
		return s, err
	}
	// One late response of a busy member must not cause a refusal.
	await(ctx, 5*time.Second, func(context.Context) bool {
		s = n.Status(ctx)
		return s.FitForMaintenance()
	})
	if err := decideStart(s); err != nil {
		return s, err
	}
	return s, onPrimary(ctx, n, func(conn *pgx.Conn) error {
		var name string
		err := conn.QueryRow(ctx, "SELECT coalesce(min(pubname::text), '') FROM pg_publication WHERE puballtables").Scan(&name)
		if name != "" {
			return cluster.Errorf(cluster.CodeConflict, "the publication %q covers all tables of the database postgres, "+
				"so the drill's table would stop its subscribers: publish named tables or schemas instead", name)
		}
		return err
	})
}

// isolationTime covers the expiry of the write lease, an etcd election and the promotion.
func isolationTime(s api.Status) time.Duration {
	d := 10 * time.Second
	if s.Gate != nil {
		d += 2 * s.Gate.Promise
	}
	return d.Round(time.Second)
}

func describeFault(req api.DrillRequest, s api.Status) string {
	switch req.Fault {
	case api.DrillSwitchover:
		return s.Leader + " switches over to a replica."
	case api.DrillCrash:
		return "All PostgreSQL processes on " + s.Leader + " are killed."
	case api.DrillIsolate:
		return fmt.Sprintf("%s drops all traffic on the cluster's ports for %s. SSH keeps working.", s.Leader, isolationTime(s))
	}
	return fmt.Sprintf("You power off or disconnect %s within %s, and bring it back after the failover.", s.Leader, req.Wait)
}

func canLoseCommits(req api.DrillRequest, s api.Status) bool {
	return s.Promise.Mode == "async" && req.Fault != api.DrillSwitchover
}

func plan(ctx context.Context, n *node.Node, req api.DrillRequest) (api.Plan, error) {
	s, err := check(ctx, n, req)
	if err != nil {
		return api.Plan{}, err
	}
	p := api.Plan{
		Title: "Run a failover drill on the cluster " + s.Cluster,
		Steps: []string{
			"The drill writes to the schema pgha_drill in the database postgres, and deletes that schema at the end.",
			describeFault(req, s),
			"A replica is promoted and stays the primary. " + s.Leader + " rejoins as a replica.",
		},
		Clients: "Writes stop until the promotion, sessions are closed, and open transactions are rolled back.",
		Warning: "Until " + s.Leader + " has rejoined, a second failure may not be survivable.",
	}
	if n.World().Settings.Pooler != "" {
		p.Steps[0] += " It logs in through the pooler as the temporary role " + poolerRole + "."
	}
	if mayHaveUnloggedTables(ctx, n, s.Leader) {
		p.Warning = "The rows of unlogged tables are lost. " + p.Warning
	}
	if canLoseCommits(req, s) {
		p.Warning = asyncWarning + " " + p.Warning
	}
	return p, nil
}

// mayHaveUnloggedTables is false only if the primary has searched all its databases and found none.
func mayHaveUnloggedTables(ctx context.Context, n *node.Node, primary string) bool {
	m, err := n.Member(primary)
	if err != nil {
		return true
	}
	r, err := n.FetchReport(ctx, m)
	return err != nil || r.Unlogged.Count > 0 || r.Unseen > 0 || len(r.Silent) > 0
}
