package rolling

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/node"
	"pgha/internal/ops"
)

func reinitCommand(req api.ReinitRequest) ops.CommandLine {
	return ops.CommandLine("pgha reinit").Flag("discard", req.Discard).Arg(req.Node)
}

func repairCommand(req api.RepairRequest) ops.CommandLine {
	return ops.CommandLine("pgha recover data").Flag("discard", req.Discard)
}

func minorUpgradeCommand(req api.UpgradePostgresRequest) ops.CommandLine {
	return ops.CommandLine("pgha upgrade postgres").Flag("no-download", req.NoDownload)
}

// afterCopy completes an operation whose copy has ended, and returns its result.
type afterCopy func(context.Context, *node.Node, *ops.Run, api.ReinitResult) (any, error)

// unfinishedCopy resumes an operation whose copy has begun. Patroni completes the copy by itself, and a new command would start it again.
func unfinishedCopy(n *node.Node, finish afterCopy) func(*api.ReinitResult) *ops.Unfinished {
	return func(begun *api.ReinitResult) *ops.Unfinished {
		if begun == nil || !node.HasMember(n.World().Members, begun.Node) {
			return nil
		}
		return &ops.Unfinished{Watches: true, Delay: ops.CommandDelay, Run: func(ctx context.Context, run *ops.Run) (any, error) {
			wait := func(ctx context.Context) error { return awaitCopied(ctx, n, run, *begun) }
			if err := followCopy(ctx, n, run, begun.Node, wait); err != nil {
				return nil, err
			}
			return finish(ctx, n, run, *begun)
		}}
	}
}

func finishReinit(_ context.Context, n *node.Node, run *ops.Run, copied api.ReinitResult) (any, error) {
	if n.World().Data[copied.Node].IsDamaged() {
		run.Report("%s counts as damaged until its rebuilt data is verified: pgha doctor --data", copied.Node)
	}
	return copied, nil
}

func finishRepair(ctx context.Context, n *node.Node, run *ops.Run, copied api.ReinitResult) (any, error) {
	return api.Repair{Copy: []string{copied.Node}}, requireRepaired(ctx, n, run, nil)
}

// awaitCopied waits until the node streams from any primary. The source of its copy is unknown, so its recorded damage remains.
func awaitCopied(ctx context.Context, n *node.Node, run *ops.Run, begun api.ReinitResult) error {
	name, progress := begun.Node, newCopyProgress(run)
	err := poll.Report(ctx, run, copyProgressInterval, "wait for the rebuild of "+name, func(ctx context.Context) (string, bool, error) {
		s := n.Status(ctx)
		i := slices.IndexFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == name })
		if i < 0 {
			return "", false, fmt.Errorf("%s is no longer a member", name)
		}
		m := s.Members[i]
		if failure := cmp.Or(m.Astray, m.StartFailure); failure != "" {
			return "", false, fmt.Errorf("%s does not follow the primary: %s", name, failure)
		}
		if !m.Reachable {
			return "", false, fmt.Errorf("%s %w", name, node.ErrUnresponsive)
		}
		progress.askPrimary(ctx, n, name)
		isInSync := s.Promise.Holds || len(s.Promise.Weakened) > 0 || m.Remote || m.NoFailover
		follows := m.Postgres == api.Replica && !m.NotStreaming && isInSync
		return "until " + name + " is rebuilt", follows || s.Leader == name, nil
	})
	if err != nil {
		return err
	}
	run.Report("%s follows the primary; %s", name, describeOldData(begun.Aside))
	return nil
}

// askPrimary is like report for a caller without a session. Without a primary there is no progress line.
func (p *copyProgress) askPrimary(ctx context.Context, n *node.Node, name string) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	target, targetErr := n.Member(name)
	primary, err := n.Primary(ctx)
	if err != nil || targetErr != nil {
		return
	}
	if conn, err := n.ConnectPostgres(ctx, primary, "postgres"); err == nil {
		p.report(ctx, conn, target)
		_ = conn.Close(ctx)
	}
}
