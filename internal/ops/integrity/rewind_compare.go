package integrity

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/pgdata"
	"pgha/internal/base/poll"
	"pgha/internal/base/stall"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/datacheck"
)

const (
	// forkAnswerTime is below the 5 s that the launcher waits. A longer comparison continues, and a later question gets its result.
	forkAnswerTime = 3 * time.Second
	forkResultTTL  = time.Minute
	// forkRetryTime outlasts a restart of the primary's daemon. In strict mode, commits wait meanwhile.
	forkRetryTime  = 20 * time.Second
	forkStallLimit = 2 * time.Minute
)

var truncationsTask = node.Task[truncationsRequest, pgdata.Truncations]{Name: "find-truncations", StallLimit: forkStallLimit}

type truncationsRequest struct {
	Since uint64 `json:"since"`
}

// RegisterRewindTask registers the primary's part of the comparison before a rewind.
func RegisterRewindTask(n *node.Node) {
	truncationsTask.Register(n, func(ctx context.Context, req truncationsRequest) (pgdata.Truncations, error) {
		var end uint64
		err := n.ReadLocalPostgres(ctx, func(conn *pgx.Conn) error {
			return conn.QueryRow(ctx, "SELECT pg_current_wal_flush_lsn() - '0/0'").Scan(&end)
		})
		if err != nil {
			return nil, err
		}
		return pgdata.FindTruncations(ctx, n.Config.Postgres.DataDir, req.Since, end)
	})
}

// forkComparison looks for damage on the primary that a rewind would bring to this stopped node.
type forkComparison struct {
	primary   cluster.Member
	fork, end uint64
	done      chan struct{} // guards the following fields

	ended  time.Time
	losses []datacheck.Finding
	// isUnexplained means that files are shorter, and that the primary's catalogs or WAL could not be read.
	isUnexplained bool
	// silence is set if the primary's pgha does not answer.
	silence error
}

// addComparison stores what the primary has lost as its damage, and updates the facts.
func (g *RewindGuard) addComparison(ctx context.Context, q *launcherQuestion) error {
	primary, err := g.n.Member(q.Primary)
	if err != nil {
		return err
	}
	c, fork := g.pending, min(q.fork, q.end)
	if c == nil || c.primary.Name != q.Primary || c.fork != fork || c.isOutdated() {
		c = &forkComparison{primary: primary, fork: fork, end: q.end, done: make(chan struct{})}
		g.pending = c
		go c.run(context.WithoutCancel(ctx), g.n)
	}
	select {
	case <-c.done:
	case <-time.After(forkAnswerTime):
		return errors.New("pgha compares the files with those of the primary")
	}
	g.pending = nil
	if c.silence != nil {
		return fmt.Errorf("the files must be compared with those of the primary (pgha doctor tests the path to it): %w", c.silence)
	}
	q.Held = c.isUnexplained
	if len(c.losses) == 0 {
		return nil
	}
	return updateNode(ctx, g.n, q.Primary, func(state *api.DataState) {
		all := datacheck.Findings{}
		all.Add(slices.Concat(state.Damage, c.losses)...)
		state.Damage = all[q.Primary]
		q.PrimaryData = *state
	})
}

func (c *forkComparison) isOutdated() bool {
	select {
	case <-c.done:
		return time.Since(c.ended) > forkResultTTL
	default:
		return false
	}
}

func (c *forkComparison) run(ctx context.Context, n *node.Node) {
	defer close(c.done)
	started := time.Now()
	attempt := func(ctx context.Context) error { return c.findLosses(ctx, n) }
	err := stall.Run(ctx, forkStallLimit, attempt)
	for err != nil && time.Since(started) < forkRetryTime && poll.Sleep(ctx, time.Second) {
		err = stall.Run(ctx, forkStallLimit, attempt)
	}
	c.ended = time.Now()
	if err != nil {
		n.Log.Warn("cannot compare the files with those of the primary", "err", err)
		return
	}
	n.Log.Info("compared the files with those of the primary", "damaged", len(c.losses), "took", c.ended.Sub(started))
}

func (c *forkComparison) findLosses(ctx context.Context, n *node.Node) error {
	d := datacheck.Diverged{DataDir: n.Config.Postgres.DataDir, Major: n.Config.PGMajor(), Fork: c.fork, Primary: CopyOn(n, c.primary)}
	if _, err := os.Lstat(filepath.Join(d.DataDir, "backup_label")); err == nil { // the files belong to no single WAL position
		return nil
	}
	probe := func(ctx context.Context) error {
		_, err := d.Primary.Probe(ctx, datacheck.ProbeRequest{})
		return err
	}
	c.silence = probe(ctx)
	if isOlderVersion(c.silence) {
		c.silence = nil
		return nil
	}
	if c.silence != nil {
		return c.silence
	}
	shorter, err := d.FindShorter(ctx)
	if err == nil {
		c.losses, err = d.Confirm(ctx, shorter, func() (pgdata.Truncations, error) {
			return truncationsTask.RunOn(ctx, n, c.primary, truncationsRequest{Since: c.fork})
		})
	}
	if isOlderVersion(err) {
		c.isUnexplained = false
		return nil
	}
	c.isUnexplained = err != nil && len(shorter) > 0
	// Without a sign of damage, a primary that refuses sessions must not delay the rejoin.
	copiedErr := c.compareCopiedFiles(ctx, d)
	if copiedErr != nil && !isOlderVersion(copiedErr) {
		n.Log.Warn("cannot compare pg_xact and pg_filenode.map with those of the primary", "err", copiedErr)
	}
	if err != nil || copiedErr != nil { // the primary may have fallen silent meanwhile, and the stall may have ended ctx
		c.silence = stall.Run(context.WithoutCancel(ctx), forkStallLimit, probe)
	}
	return cmp.Or(c.silence, err)
}

// compareCopiedFiles adds the damage in the files that a rewind copies whole.
func (c *forkComparison) compareCopiedFiles(ctx context.Context, d datacheck.Diverged) error {
	maps, err := d.FindInvalidMaps(ctx)
	if err != nil {
		return err
	}
	c.losses = append(c.losses, maps...)
	firstDiverged, err := pgdata.FindOldestEnded(ctx, d.DataDir, c.fork, c.end)
	if err != nil {
		return err
	}
	commits, err := d.FindLostCommits(ctx, firstDiverged)
	c.losses = append(c.losses, commits...)
	return err
}

// isOlderVersion reports whether the primary does not know a task.
func isOlderVersion(err error) bool {
	refusal, ok := errors.AsType[*cluster.Error](err)
	return ok && refusal.Code == cluster.CodeBadRequest
}
