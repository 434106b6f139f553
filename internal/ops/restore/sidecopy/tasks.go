package sidecopy

import (
	"context"
	"time"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/target"
)

// Node tasks for the side instance: a read-only restored copy next to the live database.
var (
	// InspectTask reports a node's side instance and whether the node can restore a target.
	InspectTask = node.Task[InspectRequest, Status]{Name: "look-at-past", StallLimit: engine.StallLimit, Urgent: true}
	// StartTask restores a side instance and returns when it is ready.
	StartTask = node.Task[target.Target, api.Beside]{Name: "show-past"}
	// DropTask stops the side instance and deletes its data.
	DropTask = node.Task[node.None, Status]{Name: "drop-past", StallLimit: engine.StallLimit}
)

// InspectRequest asks for a node's [Status] and, if To is set, whether that target is reachable.
type InspectRequest struct {
	To *target.Target `json:"to,omitempty"`
}

// Status describes a node's side instance and how the node would restore a target.
type Status struct {
	Beside    *api.Beside `json:"beside,omitempty"`
	Busy      string      `json:"busy,omitempty"`   // the running job
	Backup    string      `json:"backup,omitempty"` // label of the base backup
	BackupEnd time.Time   `json:"ended,omitzero"`
	Size      int64       `json:"size,omitempty"`
	Free      int64       `json:"free,omitempty"`
}

// OlderClaims infers the claims of a node of version 0.5.0, which declares none, from its job and its side instance.
func OlderClaims(ctx context.Context, n *node.Node, name string) (out []api.Claim) {
	member, err := n.Member(name)
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	status, _ := InspectTask.RunOn(ctx, n, member, InspectRequest{}) // it has just answered; if it stopped since, so did its work
	if status.Busy != "" {
		out = append(out, api.Claim{Node: name, What: status.Busy, Reads: true})
	}
	if b := status.Beside; b != nil {
		out = append(out, api.Claim{Node: name, What: sideName(b.To), Reads: true, Backup: b.Backup})
	}
	return out
}
