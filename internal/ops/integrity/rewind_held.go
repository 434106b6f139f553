package integrity

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/base/pgdata"
	"pgha/internal/base/schedule"
	"pgha/internal/node"
	"pgha/internal/node/datasafety"
)

// heldData identifies data that may have rows which the primary lacks. A repair of the primary does not prove that they are back.
// The record needs no deletion: a new copy, like a promoted node, is on another timeline.
type heldData struct {
	System   string `json:"system"`
	Timeline uint32 `json:"timeline"`
}

func heldFile(n *node.Node) string { return filepath.Join(n.Paths.Lib, "held-data.json") }

func identifyData(n *node.Node) heldData {
	return heldData{System: n.World().View.SystemID, Timeline: pgdata.NewestTimeline(n.Config.Postgres.DataDir)}
}

func markHeld(n *node.Node) error {
	var stored heldData
	if err := fsx.ReadJSON(heldFile(n), &stored); err == nil && stored == identifyData(n) {
		return nil
	}
	return fsx.WriteJSON(heldFile(n), identifyData(n), 0o600)
}

// isHeld counts an unreadable record as one of the present data.
func isHeld(n *node.Node) bool {
	var stored heldData
	if err := fsx.ReadJSON(heldFile(n), &stored); err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	return stored == identifyData(n)
}

// RestoreHoldJob decides on a replica's data when a restore begins. At its rewind, the findings about the former state are gone.
func RestoreHoldJob(n *node.Node) schedule.Job {
	mustKeep := func() bool {
		w := n.World()
		if !w.RestoreHoldsClients() || w.Restoring.Node == n.Config.Name {
			return false
		}
		facts := datasafety.Facts{
			Occasion: datasafety.Revert, Node: n.Config.Name, Primary: w.Restoring.Node, PrimaryData: w.Data[w.Restoring.Node],
		}
		return datasafety.Decide(facts).Action == datasafety.MoveAside
	}
	return schedule.Job{
		Name: "keep the data during a restore", While: mustKeep, Every: time.Minute,
		Run: func(context.Context) error { return markHeld(n) },
	}
}
