package rolling

import (
	"context"
	"fmt"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/integrity"
	"pgha/internal/pg/datacheck"
)

// clearMapTask runs [datacheck.ClearMap]. Its sender requires one version.
var clearMapTask = node.Task[clearMapRequest, node.None]{Name: "clear-map"}

type clearMapRequest struct {
	File      string `json:"file"`
	Checksums bool   `json:"checksums"`
}

// rebuildMaps repairs each map on its own node, because the WAL does not carry that repair.
func rebuildMaps(ctx context.Context, n *node.Node, steps ops.Steps, primary string, damage []datacheck.Finding) error {
	for _, f := range damage {
		member, err := n.Member(f.Node)
		if err != nil {
			return err
		}
		steps.Report("%s: rebuilding a map of %s", f.Node, api.Printable(f.Subject()))
		req := clearMapRequest{File: f.File, Checksums: !n.World().Data[f.Node].NoChecksums}
		if _, err := clearMapTask.RunOn(ctx, n, member, req); err != nil {
			return fmt.Errorf("repair %s on %s: %w", f.File, f.Node, err)
		}
		if f.Node != primary {
			continue
		}
		if err := integrity.CopyOn(n, member).RefillMaps(ctx, f); err != nil {
			steps.Report("warning: the map is valid, but incomplete until the next VACUUM: %s", err)
		}
	}
	return nil
}
