package database

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"time"

	"pgha/api"
	"pgha/internal/base/remedy"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/sqladmin"
)

var nonWord = regexp.MustCompile(`\W`)

// CreatePoint creates a restore point and waits until it is archived.
type CreatePoint func(context.Context, *node.Node, *ops.Run, api.PointRequest) (api.Point, error)

// inspectDrop describes the database. final explains why nothing can bring it back, and is empty if a restore point can.
func inspectDrop(ctx context.Context, n *node.Node, name string) (d sqladmin.Droppable, final string, err error) {
	dial, err := primaryDialer(ctx, n)
	if err != nil {
		return d, "", err
	}
	d, err = sqladmin.CanDropDatabase(ctx, dial, name)
	switch backups := n.World().Backups; {
	case d.Invalid:
		final = "An interrupted DROP DATABASE has already destroyed its data, so no restore point is created."
	case backups == nil || !backups.On:
		final = "Backups are off: nothing can bring the database back."
	case backups.From.IsZero():
		final = "No backup is complete yet: nothing can bring the database back."
	}
	return d, final, convertRefusal(err)
}

func planDatabaseDrop(ctx context.Context, n *node.Node, in api.DatabaseRequest) (api.Plan, error) {
	d, final, err := inspectDrop(ctx, n, in.Name)
	p := api.Plan{Title: "Drop the database " + in.Name, Warning: final,
		Clients: fmt.Sprintf("The database's sessions are terminated (%d now).", d.Connections)}
	if final == "" {
		p.Steps = []string{"pgha creates a restore point, and prints the commands that bring the database back from the backups."}
	}
	p.Steps = append(p.Steps, fmt.Sprintf("All its data (%s, owned by %s) is deleted on every node. Its users stay.",
		config.FormatBytes(uint64(d.Bytes)), d.Owner))
	if d.StopsCron {
		p.Steps = append(p.Steps, "The scheduler of pg_cron stops until PostgreSQL restarts.")
	}
	return p, err
}

func (create CreatePoint) dropDatabase(ctx context.Context, n *node.Node, r *ops.Run, in api.DatabaseRequest) (api.DatabaseDrop, error) {
	out := api.DatabaseDrop{Dropped: in.Name}
	d, final, err := inspectDrop(ctx, n, in.Name)
	if err != nil {
		return out, err
	}
	reopen := reopenCommand(d)
	const aborted = "the database may refuse clients: repeat the command, or let them in again with %s"
	r.IfAborted(aborted, reopen)
	err = d.Drop(ctx, func() error {
		if final != "" {
			return nil
		}
		defer r.IfAborted(aborted, reopen)
		// The name of a restore point has at most 63 bytes.
		name := fmt.Sprintf("drop-%.30s-%s", nonWord.ReplaceAllString(in.Name, "_"), time.Now().UTC().Format("20060102-150405"))
		point, err := create(ctx, n, r, api.PointRequest{Name: name})
		out.RestorePoint = point.Name
		return err
	})
	if _, refused := errors.AsType[*sqladmin.Refusal](err); refused {
		r.IfAborted("")
	}
	if err != nil {
		return out, convertRefusal(err)
	}
	if final == "" {
		final = "Its restore point is " + out.RestorePoint + "."
		out.Undo = undoCommands(d, out.RestorePoint, n.DataNodes())
	}
	r.Report("database %s (%s) was dropped. %s", in.Name, config.FormatBytes(uint64(d.Bytes)), final)
	n.Event(api.EventConfig, "", r.Actor(), "database %s was dropped. %s", api.Printable(in.Name), final)
	return out, nil
}

func reopenCommand(d sqladmin.Droppable) string {
	return "pgha psql -c " + remedy.Quote(d.Reopen())
}

// undoCommands returns the shell commands that bring d back. Like those of earlier versions, they ask nothing, so a script can run them.
func undoCommands(d sqladmin.Droppable, point string, dataNodes []string) []string {
	commands := []string{"pgha restore --yes --to point:" + point + " --dropped-database " + remedy.Quote(d.Name)}
	if d.HasLimit() { // the restore point has the limit that locked the clients out
		commands = append(commands, reopenCommand(d))
	}
	if d.StopsCron {
		target := "--rolling"
		if len(dataNodes) == 1 {
			target = dataNodes[0]
		}
		commands = append(commands, "pgha restart --yes "+target+"   # starts the scheduler of pg_cron; disconnects all clients")
	}
	return commands
}
