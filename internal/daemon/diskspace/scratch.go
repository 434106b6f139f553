package diskspace

import (
	"context"

	"pgha/internal/base/diskuse"
	"pgha/internal/base/schedule"
	"pgha/internal/node"
)

// scratchJob gives up the scratch work on a disk that is about to fill, one claim after the other. Unlike the guard of package backup,
// it also acts if no backup or WAL is at stake.
func scratchJob(n *node.Node) schedule.Job {
	return schedule.Job{
		Name: "limit scratch copies", Every: pollInterval,
		While: func() bool { return len(n.Claims()) > 0 },
		Run: func(ctx context.Context) error {
			for _, claim := range n.Claims() {
				for _, dir := range claim.Dirs {
					scratch := n.ScratchOn(dir)
					if len(scratch) > 0 && diskuse.MeasureLasting(dir, n.Config.Postgres.DataDir).Level() == diskuse.AboutToFill {
						n.GiveUp(ctx, scratch[0])
					}
				}
			}
			return nil
		},
	}
}
