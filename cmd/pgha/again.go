package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
	"pgha/systemd"
)

// finishAgain is for init and join on a host that is the asked node already: whoever
// repeats them, as automation does, gets what an earlier one has left to do, and no error.
// asked says whether the node is the one that is wanted; done, that the command has ended.
func finishAgain(c *cli.Context, paths config.Paths, asked func(config.State) bool) (done bool, err error) {
	s, err := config.LoadState(paths)
	if err != nil || s.Phase != config.PhaseReady || s.Removed != nil || !asked(s) || c.String("name") != "" && c.String("name") != s.Node {
		return false, nil // what is wrong is told by who looks at the host next
	}
	if isDryRun(c) {
		return true, errors.Join(tellPlan(c, api.Plan{Title: fmt.Sprintf("Nothing: this host is node %s of cluster %q already", s.Node, s.ClusterName)}), errDryRun)
	}
	return true, finishNode(c, newProgress(), paths, s, func(_ context.Context, a nodeAnswer) error {
		if c.Bool("json") {
			return printJSON(os.Stdout, a)
		}
		fmt.Printf("This host is node %s of cluster %q already: see pgha status\n", s.Node, s.ClusterName)
		return nil
	})
}

// finishNode does what an earlier init or join has left to do, waits until the node does its
// part, and has that told.
func finishNode(c *cli.Context, p *progress, paths config.Paths, s config.State, tell func(context.Context, nodeAnswer) error) error {
	announce := func(ctx context.Context, changed bool) error {
		st, err := waitStatus(ctx, p, paths, 10*time.Minute, func(st api.Status) (bool, string) { return takesPart(st, s.Role) })
		if err != nil {
			return err
		}
		return tell(ctx, answerOf(paths, st, changed))
	}
	finish := func() error {
		return startAndWait(c, p, paths, func(ctx context.Context) error { return announce(ctx, true) })
	}
	if c.Bool("no-service") {
		if _, err := api.NewLocal(paths).Status(c.Context); err == nil {
			return announce(c.Context, false)
		}
		return finish()
	}
	unit, err := systemd.State(c.Context)
	if err != nil {
		return err
	}
	if !decideService(unit) {
		return announce(c.Context, false)
	}
	return finish()
}

// decideService says whether a node's unit has to be written, enabled or started.
func decideService(u systemd.UnitState) bool {
	return u.LoadState != "loaded" || u.UnitFileState != "enabled" || u.ActiveState == "inactive" || u.ActiveState == "failed" || u.Lost != ""
}

// nodeAnswer is what init and join tell programs of the node.
type nodeAnswer struct {
	Cluster   string   `json:"cluster"`
	ClusterID string   `json:"cluster_id"`
	Node      string   `json:"node"`
	CA        string   `json:"ca"`
	ReadWrite []string `json:"read_write"`
	Changed   bool     `json:"changed"` // false: it was all there
	// Tokens for the next nodes, of a new cluster.
	Join    *api.TokenAnswer `json:"join_token,omitempty"`
	Witness *api.TokenAnswer `json:"witness_token,omitempty"`
}

// answerOf tells of this node, by its own status.
func answerOf(paths config.Paths, s api.Status, changed bool) nodeAnswer {
	return nodeAnswer{Cluster: s.Cluster, ClusterID: s.ClusterID, Node: s.SeenBy, CA: config.CAPath(paths), ReadWrite: s.ReadWrite, Changed: changed}
}

// takesPart says whether the asked node does its part in the cluster, or what is missing.
func takesPart(s api.Status, role cluster.NodeRole) (bool, string) {
	switch m := self(s); {
	case m.Name == "", s.Waiting != "":
		return false, firstOf(s.Waiting, s.Verdict)
	case role == cluster.RoleWitness:
		return m.Etcd != "none" && s.Leader != "", "this node to take part in etcd"
	case m.Postgres == "primary", m.Postgres == "replica":
		return true, ""
	default:
		return false, "PostgreSQL: " + firstOf(m.StartFailure, m.State, "starting")
	}
}

// settledProgram is the path of this program for good: one that lies where a reboot or a
// clean-up takes it away, or where its unit cannot see it, is copied first.
func settledProgram(p *progress) (string, error) {
	bin, err := os.Executable()
	if err != nil {
		return "", fmt.Errorf("find this program's path: %w", err)
	}
	to, copied, err := install.Settle(bin)
	if copied {
		p.say("this program is in %s for a while only: copied to %s", bin, to)
	}
	return to, err
}
