package switchover

import (
	"context"
	"fmt"
	"time"

	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/warm"
)

const (
	pageSize = 8192
	// assumedIOPS is that of a small cloud disk. PostgreSQL's statistics do not show a disk's limit, because they include the pauses
	// of timed checkpoints.
	assumedIOPS = 500
	// preparationFactor allows for the checkpoints of both nodes, and for the pages that change meanwhile.
	preparationFactor = 3
	estimateTimeout   = 2 * time.Second
)

// dirtyPages is the number of pages that the primary must write before it stops.
type dirtyPages int64

// countDirtyPages returns 0 if the primary does not tell in time.
func countDirtyPages(ctx context.Context, n *node.Node, primary string) dirtyPages {
	ctx, cancel := context.WithTimeout(ctx, timeBudget(ctx, n.TimeoutFor(primary, estimateTimeout)))
	defer cancel()
	m, err := n.Member(primary)
	if err != nil {
		return 0
	}
	conn, err := n.ConnectPostgres(ctx, m, "postgres")
	if err != nil {
		return 0
	}
	defer func() { _ = conn.Close(ctx) }()
	count, err := warm.CountDirtyPages(ctx, conn)
	if err != nil {
		n.Log.Debug("cannot count the dirty pages", "node", primary, "err", err)
	}
	return dirtyPages(count)
}

func (p dirtyPages) checkpointTime() time.Duration { return time.Duration(p/assumedIOPS) * time.Second }

func (p dirtyPages) size() string { return config.FormatBytes(uint64(p) * pageSize) }

// describeDelay returns a plan's step about a long preparation, if one is likely.
func (p dirtyPages) describeDelay(isScheduled bool) []string {
	if p.checkpointTime() < longCheckpoint {
		return nil
	}
	consequence := "a shorter --timeout may not be met"
	if isScheduled {
		consequence = "the primary changes that much after the scheduled time"
	}
	const format = "Both nodes first write their changed pages, now %s. At %d IOPS that takes up to %s, and %s."
	return []string{fmt.Sprintf(format, p.size(), assumedIOPS, preparationFactor*p.checkpointTime(), consequence)}
}

// judgeDeadline says whether the primary's checkpoint fits into half of the time left, or returns "" if it is short.
func (p dirtyPages) judgeDeadline(left time.Duration) string {
	left = max(left.Round(time.Second), time.Second)
	start := fmt.Sprintf("the primary must write %s of changed pages: the deadline in %s", p.size(), left)
	switch {
	case p.checkpointTime() < longCheckpoint:
		return ""
	case p.checkpointTime() <= left/2:
		return fmt.Sprintf("%s can be met even at %d IOPS", start, assumedIOPS)
	}
	return fmt.Sprintf("%s may be missed with less than %.0f IOPS", start, float64(p)/(left/2).Seconds())
}

// JudgeDeadline says whether a switchover that starts now can finish by the deadline. It returns "" if the primary has little to write.
func JudgeDeadline(ctx context.Context, n *node.Node, deadline time.Time) string {
	return countDirtyPages(ctx, n, n.World().View.Leader).judgeDeadline(time.Until(deadline))
}
