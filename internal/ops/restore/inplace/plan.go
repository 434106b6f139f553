package inplace

import (
	"context"
	"fmt"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/ops/restore/check"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/external"
	"pgha/internal/ops/restore/heartbeat"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/points"
	"pgha/internal/ops/restore/worker"
)

func (c *coordinator) planInPlace(ctx context.Context, n *node.Node, req api.RestoreRequest) (api.Plan, error) {
	o, err := c.runPreflight(ctx, n, req)
	if err != nil {
		return api.Plan{}, err
	}
	last, _ := check.Last(ctx, n) // only for the time estimate
	p := o.describe(last, worker.Now(c.n))
	if lostWrites := c.describeLostWrites(ctx, n, o); lostWrites != "" {
		p.Steps[0] += " " + lostWrites
	}
	p.Steps = append(p.Steps, c.inPlaceLosses(ctx, o)...)
	if unknown := c.unknownPointWarning(ctx, n, o); unknown != "" {
		p.Warning = unknown + ". Also, " + p.Warning
	}
	return p, nil
}

func backupsEnabled(n *node.Node) bool {
	b := n.World().Backups
	return b != nil && b.On
}

// unknownPointWarning returns a warning for a restore point that pgha did not create, if its absence would be detected only
// during the outage. Otherwise it returns "".
func (c *coordinator) unknownPointWarning(ctx context.Context, n *node.Node, o preflight) string {
	if o.step != stepBegin || o.copiesFirst() || o.to.Point == "" || !points.Time(ctx, c.n, o.to.Point).IsZero() {
		return ""
	}
	names := "none"
	if points, _, err := points.Read(ctx, n); err == nil && len(points) > 0 {
		names = ""
		for _, p := range points[max(0, len(points)-maxListedPoints):] {
			names = strings.TrimPrefix(fmt.Sprintf("%s, %q", names, p.Name), ", ")
		}
	}
	return fmt.Sprintf("there is no record of a restore point %q (most recent: %s). "+
		"A missing point is detected only during the outage: check with --beside first", o.to.Point, names)
}

// describe returns the operator's plan, with its effects and costs.
func (p preflight) describe(last *api.RestoreCheck, now time.Time) api.Plan {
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
	op := p.next
	plan := api.Plan{Title: "Restore the whole cluster to " + op.To}
	var lost string
	switch {
	case op.Undo:
		plan.Title = "Return the whole cluster to its state before " + p.lastApplied().String()
		lost = fmt.Sprintf("Every commit since %s is discarded.", message.Time(p.lastApplied().Stopped))
	case op.Rescue != nil:
		lost = p.describeRescue()
	case !p.to.At.IsZero():
		lost = fmt.Sprintf("Every commit after %s is discarded: the last %s.", op.To, api.Age(now.Sub(p.to.At)))
	case p.to.Point != "", p.to.Position.IsSet():
		lost = fmt.Sprintf("Every commit after %s is discarded.", op.To)
	default:
		lost = "No commit to a logged table is lost: the database is rebuilt from its backup."
	}
	duration := "as long as PostgreSQL takes to stop and to start"
	if !op.Undo || op.FromRepo {
		duration = fmt.Sprintf("until %s is copied and the WAL since %s is replayed; pgha backup check --now measures that time",
			message.Bytes(p.nodeResult.Size), message.Time(p.nodeResult.BackupEnd))
		if last != nil && last.Duration > 0 && last.Size > 0 {
			duration = fmt.Sprintf("about %s, based on the last restore check",
				time.Duration(float64(last.Duration)*max(1, float64(p.nodeResult.Size)/float64(last.Size))).Round(time.Second))
		}
	}
	kept := fmt.Sprintf("The current data is kept on %s, and pgha restore undo goes back to it.", op.Node)
	switch {
	case op.WasEmpty:
		kept = fmt.Sprintf("The data directory of %s is empty, so there is no data to keep.", op.Node)
	case op.Discard:
		kept = fmt.Sprintf("The current data is NOT kept: it is overwritten on %s. Once that has begun, "+
			"only data in the backup repository can be recovered.", op.Node)
	case op.Rescue != nil: // an undo may be unable to start that data
		kept = fmt.Sprintf("The current data directory is kept on %s.", op.Node)
	}
	plan.Steps = []string{
		lost,
		"Downtime for reads and writes: " + duration + ".",
		kept,
		"The replicas follow, and a full backup is taken.",
	}
	if p.copiesFirst() {
		during := "Writes made during the copy are discarded too; --offline prevents them."
		if op.Target.IsLatest() {
			during = "Writes made during the copy are kept."
		}
		plan.Steps[1] = fmt.Sprintf("The cluster keeps serving during the copy (%s). %s Then clients are disconnected while PostgreSQL restarts.",
			duration, during)
	}
	if !p.backupsOn {
		plan.Steps[3] = "The replicas follow. Backups are off, so no backup is taken."
	}
	plan.Warning = message.JoinWarnings(p.nodeResult.Warning,
		"this affects all clients and all databases. To recover single tables, use --beside")
	if p.leader == "" {
		plan.Warning += ". There is no primary now: the last commits may not be archived"
	}
	return plan
}

// maxListedPoints limits the names in the warning about an unknown point.
const maxListedPoints = 3

// describeLostWrites returns a sentence about the commits that a restore discards, or "" if unknown.
func (c *coordinator) describeLostWrites(ctx context.Context, n *node.Node, o preflight) string {
	if o.step != stepBegin || o.leader == "" {
		return ""
	}
	at := o.to.At
	switch {
	case o.undo:
		at = o.lastApplied().Stopped
	case o.to.Point != "":
		at = points.Time(ctx, c.n, o.to.Point)
	}
	if at.IsZero() {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, heartbeat.Timeout)
	defer cancel()
	member, err := n.Member(o.leader)
	if err != nil {
		return ""
	}
	conn, err := n.ConnectPostgres(ctx, member, "postgres")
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

// inPlaceLosses returns the plan lines for the state that an in-place restore or an undo does not bring back.
func (c *coordinator) inPlaceLosses(ctx context.Context, pre preflight) []string {
	if pre.step != stepBegin {
		return nil
	}
	return pre.next.losses(external.PrimaryInventory(ctx, c.n, pre.leader), engine.UnloggedExportDir(asidePath(c.n, pre.next)))
}

func (op operation) losses(inv external.Inventory, exportDir string) []string {
	if op.Undo && !op.FromRepo {
		return inv.UndoLosses(op.Node, exportDir)
	}
	return inv.InPlaceLosses(op.rewinds())
}
