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

// unfinishedCopy resumes a reinit whose copy has begun. Patroni completes the copy by itself, and a new reinit would start it again.
func unfinishedCopy(n *node.Node) func(*api.ReinitResult) *ops.Unfinished {
	return func(begun *api.ReinitResult) *ops.Unfinished {
		if begun == nil || !node.HasMember(n.World().Members, begun.Node) {
			return nil
		}
		return &ops.Unfinished{Watches: true, Delay: ops.CommandDelay, Run: func(ctx context.Context, run *ops.Run) (any, error) {
			return begun, awaitCopied(ctx, n, run, *begun)
		}}
	}
}

// awaitCopied waits until the node streams from any primary. The source of its copy is unknown, so its recorded damage remains.
func awaitCopied(ctx context.Context, n *node.Node, run *ops.Run, begun api.ReinitResult) error {
	name, progress := begun.Node, newCopyProgress(run)
	err := poll.Report(ctx, run, copyProgressInterval, "wait for the copy on "+name, func(ctx context.Context) (string, bool, error) {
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
		return "until " + name + " has copied the primary", s.Leader == name || m.Postgres == api.Replica && !m.NotStreaming, nil
	})
	if err != nil {
		return err
	}
	run.Report("%s follows the primary; %s", name, describeOldData(begun.Aside))
	if n.World().Data[name].IsDamaged() {
		run.Report("%s counts as damaged until its new copy is verified: pgha doctor --data", name)
	}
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
