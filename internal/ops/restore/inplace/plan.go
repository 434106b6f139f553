package inplace

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/check"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/external"
	"pgha/internal/ops/restore/heartbeat"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/points"
	"pgha/internal/ops/restore/worker"
)

// planInPlace returns the plan that the operator confirms.
func (c *coordinator) planInPlace(ctx context.Context, _ *node.Node, req api.RestoreRequest) (api.Plan, error) {
	p, err := c.runPreflight(ctx, req)
	if err != nil {
		return api.Plan{}, err
	}
	lastCheck, _ := check.Last(ctx, c.n) // only for the time estimate
	plan := p.describe(lastCheck, worker.Now(c.n))
	if p.step != stepBegin {
		return plan, nil
	}
	if lostWrites := c.describeLostWrites(ctx, p); lostWrites != "" {
		plan.Steps[0] += " " + lostWrites
	}
	inventory := external.PrimaryInventory(ctx, c.n, p.leader)
	losses := p.next.losses(inventory, engine.UnloggedExportDir(asidePath(c.n, p.next)))
	plan.Steps, plan.Details = append(plan.Steps, losses.Lines...), losses.Absent
	if unknown := c.unknownPointWarning(ctx, p); unknown != "" {
		plan.Warning = unknown + ". Also, " + plan.Warning
	}
	return plan, nil
}

func backupsEnabled(n *node.Node) bool {
	b := n.World().Backups
	return b != nil && b.On
}

// unknownPointWarning returns a warning for a restore point that pgha did not create, if its absence would be detected only
// during the outage. Otherwise it returns "".
func (c *coordinator) unknownPointWarning(ctx context.Context, p preflight) string {
	if p.copiesFirst() || p.to.Point == "" {
		return ""
	}
	if isRecorded := !points.Time(ctx, c.n, p.to.Point).IsZero(); isRecorded {
		return ""
	}
	var names []string
	if all, _, err := points.Read(ctx, c.n); err == nil {
		for _, point := range all[max(0, len(all)-maxListedPoints):] {
			names = append(names, strconv.Quote(point.Name))
		}
	}
	return fmt.Sprintf("there is no record of a restore point %q (most recent: %s). "+
		"A missing point is detected only during the outage: check with --beside first", p.to.Point, cmp.Or(strings.Join(names, ", "), "none"))
}

// describe returns the operator's plan, with its effects and costs.
func (p preflight) describe(lastCheck *api.RestoreCheck, now time.Time) api.Plan {
	switch p.step {
	case stepDone:
		return api.Plan{Title: "The last restore is already undone"}
	case stepAbort:
		plan := api.Plan{Title: "Cancel " + p.Current.String(),
			Steps: []string{"PostgreSQL restarts with its data unchanged. Nothing is lost."}}
		if p.nodeRemoved && !p.status().Serves {
			plan.Steps[0] = fmt.Sprintf("PostgreSQL restarts with the data that it had when it stopped. "+
				"Commits made on %s in the seconds after that are lost.", p.Current.Node)
		}
		return plan
	case stepResume:
		op := *p.Current
		if !p.undo { // the target may change once the data is overwritten
			op.To = p.to.String()
		}
		return api.Plan{Title: fmt.Sprintf("Resume %s, started at %s", op, message.Time(op.Since)),
			Steps: []string{"It continues with the step in which it stopped."}}
	}
	return p.describeNew(lastCheck, now)
}

// describeNew returns the plan of a new operation. Its first step says which commits are lost.
func (p preflight) describeNew(lastCheck *api.RestoreCheck, now time.Time) api.Plan {
	title := "Restore the whole cluster to " + p.next.To
	if p.next.Undo {
		title = "Return the whole cluster to its state before " + p.lastApplied().String()
	}
	afterwards := "The replicas follow, and a full backup is taken."
	if !p.backupsOn {
		afterwards = "The replicas follow. Backups are off, so no backup is taken."
	}
	warning := message.JoinWarnings(p.nodeResult.Warning,
		"this affects all clients and all databases. To recover single tables, use --table")
	if p.leader == "" {
		warning += ". There is no primary now: the last commits may not be archived"
	}
	steps := []string{p.describeLostCommits(now), p.describeDowntime(lastCheck), p.next.describeCurrentData(), afterwards}
	return api.Plan{Title: title, Steps: steps, Warning: warning}
}

func (p preflight) describeLostCommits(now time.Time) string {
	switch op := p.next; {
	case op.Undo:
		return fmt.Sprintf("Every commit since %s is discarded.", message.Time(p.lastApplied().Stopped))
	case op.Rescue != nil:
		return p.describeRescue()
	case !p.to.At.IsZero():
		return fmt.Sprintf("Every commit after %s is discarded: the last %s.", op.To, api.Age(now.Sub(p.to.At)))
	case p.to.Point != "", p.to.Position.IsSet():
		return fmt.Sprintf("Every commit after %s is discarded.", op.To)
	}
	return "No commit to a logged table is lost: the database is rebuilt from its backup."
}

func (p preflight) describeDowntime(lastCheck *api.RestoreCheck) string {
	duration := p.describeDuration(lastCheck)
	if !p.copiesFirst() {
		return "Downtime for reads and writes: " + duration + "."
	}
	during := "Writes made during the copy are discarded too; --offline prevents them."
	if p.next.Target.IsLatest() {
		during = "Writes made during the copy are kept."
	}
	return fmt.Sprintf("The cluster keeps serving during the copy (%s). %s Then clients are disconnected while PostgreSQL restarts.",
		duration, during)
}

// describeDuration estimates the time of the restore from the last restore check, which may be nil.
func (p preflight) describeDuration(lastCheck *api.RestoreCheck) string {
	if p.next.resumesFormerData() {
		return "as long as PostgreSQL takes to stop and to start"
	}
	if isMeasured := lastCheck != nil && lastCheck.Duration > 0 && lastCheck.Size > 0; isMeasured {
		growth := max(1, float64(p.nodeResult.Size)/float64(lastCheck.Size))
		estimate := time.Duration(float64(lastCheck.Duration) * growth)
		return fmt.Sprintf("about %s, based on the last restore check", estimate.Round(time.Second))
	}
	return fmt.Sprintf("until %s is copied and the WAL since %s is replayed; pgha backup check --now measures that time",
		message.Bytes(p.nodeResult.Size), message.Time(p.nodeResult.BackupEnd))
}

// describeCurrentData says what becomes of the data that the operation replaces.
func (op operation) describeCurrentData() string {
	switch {
	case op.WasEmpty:
		return fmt.Sprintf("The data directory of %s is empty, so there is no data to keep.", op.Node)
	case op.Discard:
		return fmt.Sprintf("The current data is NOT kept: it is overwritten on %s. Once that has begun, "+
			"only data in the backup repository can be recovered.", op.Node)
	case op.Rescue != nil: // an undo may be unable to start that data
		return fmt.Sprintf("The current data directory is kept on %s.", op.Node)
	}
	return fmt.Sprintf("The current data is kept on %s, and pgha restore undo goes back to it.", op.Node)
}

// maxListedPoints limits the names in the warning about an unknown point.
const maxListedPoints = 3

// describeLostWrites returns a sentence about the commits that a restore discards, or "" if unknown.
func (c *coordinator) describeLostWrites(ctx context.Context, p preflight) string {
	if p.leader == "" {
		return ""
	}
	at := p.to.At
	switch {
	case p.undo:
		at = p.lastApplied().Stopped
	case p.to.Point != "":
		at = points.Time(ctx, c.n, p.to.Point)
	}
	if at.IsZero() {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, heartbeat.Timeout)
	defer cancel()
	member, err := c.n.Member(p.leader)
	if err != nil {
		return ""
	}
	conn, err := c.n.ConnectPostgres(ctx, member, "postgres")
	if err != nil {
		return ""
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	return formatWriteCount(heartbeat.CountWritesSince(ctx, conn, at))
}

func formatWriteCount(count int64) string {
	switch {
	case count < 0:
		return ""
	case count == 0:
		return "No transaction has written anything since."
	case count == 1:
		return "At most one transaction is lost."
	}
	return fmt.Sprintf("At most %d transactions are lost.", count)
}

// losses returns the plan lines for the state that the operation does not bring back. An undo saves unlogged rows in exportDir.
func (op operation) losses(inv external.Inventory, exportDir string) external.Losses {
	losses := inv.InPlaceLosses(op.rewinds())
	if op.resumesFormerData() {
		losses = inv.UndoLosses(op.Node, exportDir)
	}
	losses.Lines = append(losses.Lines, ops.WALConsumerNotes(inv.PhysicalSlots)...)
	return losses
}
