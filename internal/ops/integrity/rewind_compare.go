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

	"pgha/api"
	"pgha/internal/base/pgdata"
	"pgha/internal/base/poll"
	"pgha/internal/base/stall"
	"pgha/internal/base/wal"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/datacheck"
)

// forkRetryTime outlasts a restart of the primary's daemon. In strict mode, commits wait meanwhile.
const forkRetryTime = 20 * time.Second

// forkQuestion identifies the checks before a rewind.
type forkQuestion struct {
	primary   string
	timeline  uint32
	fork, end uint64 // as in launcherQuestion
	// isRestored means that the primary has gone back on purpose, so what it lacks is no damage.
	isRestored bool
}

// forkResult is what the checks before a rewind have found.
type forkResult struct {
	losses        []datacheck.Finding // on the primary
	againstRewind string              // as in keep.Facts
	// failure is set if the checks are incomplete, and silence too if that is because the primary's pgha does not answer.
	failure, silence error
}

// addComparison stores what the primary has lost as its damage, and updates the facts.
func (g *RewindGuard) addComparison(ctx context.Context, q *launcherQuestion) error {
	primary, err := g.n.Member(q.Primary)
	if err != nil {
		return err
	}
	question := forkQuestion{primary: q.Primary, timeline: q.timeline, fork: q.fork, end: q.end}
	question.isRestored = q.Restored || g.n.World().RestoreUnfinished()
	c := forkComparison{forkQuestion: question, n: g.n, member: primary, retryTime: forkRetryTime}
	result, err := g.pending.await(ctx, question, c.run)
	if err != nil {
		return err
	}
	if result.silence != nil {
		return fmt.Errorf("the files must be compared with those of the primary (pgha doctor tests the path to it): %w", result.silence)
	}
	q.AgainstRewind = result.againstRewind
	if result.failure != nil {
		q.Unchecked = api.OneLine(result.failure.Error())
	}
	if len(result.losses) == 0 {
		return nil
	}
	return updateNode(ctx, g.n, q.Primary, func(state *api.DataState) {
		all := datacheck.Findings{}
		all.Add(slices.Concat(state.Damage, result.losses)...)
		state.Damage = all[q.Primary]
		q.PrimaryData = *state
	})
}

// forkComparison looks for what a rewind would do wrong on this stopped node: bring the primary's damage, or replay a database copy.
type forkComparison struct {
	forkQuestion
	n         *node.Node
	member    cluster.Member // the primary
	retryTime time.Duration
}

func (c forkComparison) run(ctx context.Context) forkResult {
	started := time.Now()
	result := c.attempt(ctx)
	for result.failure != nil && time.Since(started) < c.retryTime && poll.Sleep(ctx, time.Second) {
		result = c.attempt(ctx)
	}
	if result.failure != nil {
		c.n.Log.Warn("cannot compare the files with those of the primary", "err", result.failure)
	} else {
		took := time.Since(started).Round(time.Millisecond)
		c.n.Log.Info("compared the files with those of the primary", "damaged", len(result.losses), "took", took.String())
	}
	return result
}

// attempt waits for as long as a check advances. That includes the checkpoint with which the primary confirms a difference.
func (c forkComparison) attempt(ctx context.Context) (result forkResult) {
	if silence := c.findSilence(ctx); silence != nil {
		return forkResult{failure: silence, silence: silence}
	}
	limited, cancel := c.n.WhileWorking(ctx, forkStallLimit, c.primary)
	defer cancel()
	err := c.check(limited, &result)
	if err != nil {
		result.failure = stall.Explain(limited, err)
		result.silence = c.findSilence(ctx)
	}
	return result
}

// findSilence returns an error unless the primary's pgha answers.
func (c forkComparison) findSilence(ctx context.Context) error {
	err := stall.Run(ctx, forkStallLimit, func(ctx context.Context) error {
		_, err := probeTask.RunOn(ctx, c.n, c.member, datacheck.ProbeRequest{})
		return err
	})
	if isOlderVersion(err) {
		return nil
	}
	return err
}

func (c forkComparison) check(ctx context.Context, result *forkResult) error {
	dataDir := c.n.Config.Postgres.DataDir
	if _, err := os.Lstat(filepath.Join(dataDir, "backup_label")); err == nil {
		result.againstRewind = "the last rewind or rebuild has never started, so its files belong to no single moment"
		return nil
	}
	fork, err := c.findFork(ctx)
	if err != nil {
		return fmt.Errorf("find where the two nodes have diverged: %w", err)
	}
	if !c.isRestored {
		d := datacheck.Diverged{DataDir: dataDir, Major: c.n.Config.PGMajor(), Fork: fork, Primary: CopyOn(c.n, c.member)}
		shorter, shorterErr := c.findShorterFiles(ctx, d)
		whole, wholeErr := c.compareWholeFiles(ctx, d)
		isOwnDamage := func(f datacheck.Finding) bool { return f.Fault == datacheck.ForeignPages }
		result.losses = slices.DeleteFunc(slices.Concat(shorter, whole), isOwnDamage)
		if err := cmp.Or(shorterErr, wholeErr); err != nil {
			return err
		}
		if i := slices.IndexFunc(shorter, isOwnDamage); i >= 0 {
			result.againstRewind = "a rewind would not repair this node's damage in " + api.Printable(shorter[i].Subject())
			return nil
		}
	}
	result.againstRewind, err = c.findDatabaseCopy(ctx, fork)
	return err
}

// findFork returns the position up to which both nodes have the same WAL. The launcher knows it only if the primary has followed
// this node's timeline, which it has not after an abandoned promotion.
func (c forkComparison) findFork(ctx context.Context) (uint64, error) {
	if c.end == 0 {
		return 0, errors.New("the end of this node's WAL is unknown")
	}
	if c.fork != 0 {
		return min(c.fork, c.end), nil
	}
	ours, err := pgdata.ReadTimelines(c.n.Config.Postgres.DataDir, c.timeline)
	if err != nil {
		return 0, err
	}
	theirs, err := timelinesTask.RunOn(ctx, c.n, c.member, node.None{})
	if isOlderVersion(err) {
		return 0, errors.New("the primary runs an older pgha")
	}
	if err != nil {
		return 0, err
	}
	fork := wal.FindFork(ours, theirs)
	if fork == 0 {
		return 0, errors.New("they have no timeline in common")
	}
	return min(fork, c.end), nil
}

// findShorterFiles returns the damage in the files that a rewind cuts to the primary's size.
func (c forkComparison) findShorterFiles(ctx context.Context, d datacheck.Diverged) ([]datacheck.Finding, error) {
	shorter, err := d.FindShorter(ctx)
	if err != nil {
		return nil, err
	}
	return d.Confirm(ctx, shorter, func() (pgdata.Truncations, error) {
		found, err := truncationsTask.RunOn(ctx, c.n, c.member, truncationsRequest{Since: d.Fork})
		if err != nil {
			return nil, fmt.Errorf("the primary's WAL since the failover is not available: %w", err)
		}
		return found, nil
	})
}

// compareWholeFiles returns the damage in the files that a rewind copies whole.
func (c forkComparison) compareWholeFiles(ctx context.Context, d datacheck.Diverged) ([]datacheck.Finding, error) {
	maps, err := d.FindInvalidMaps(ctx)
	if err != nil {
		return nil, err
	}
	firstDiverged, err := pgdata.FindOldestEnded(ctx, d.DataDir, d.Fork, c.end)
	if err != nil {
		return maps, err
	}
	commits, err := d.FindLostCommits(ctx, firstDiverged)
	return slices.Concat(maps, commits), err
}

// findDatabaseCopy returns the reason against a rewind if either node may have copied a database since the fork: see
// [pgdata.CopySearch]. This node's own WAL counts because pg_rewind misses the changes in a database that was moved away and back.
// WAL that cannot be read casts no doubt on the primary's data, so it is a reason to copy that data, and no failure.
func (c forkComparison) findDatabaseCopy(ctx context.Context, fork uint64) (string, error) {
	const unknown = "pgha could not check whether a rewind would give this node exactly the primary's data"
	own := pgdata.CopiesSince(fork)
	if fork < c.end {
		if err := own.ReadAll(ctx, c.n.Config.Postgres.DataDir); err != nil {
			return unknown + api.Paren(err.Error()), context.Cause(ctx)
		}
	}
	theirs, err := continueOn(ctx, c.n, c.member, pgdata.CopiesSince(fork))
	switch {
	case err != nil:
		return "", err
	case theirs.Unreadable != "":
		return unknown + api.Paren("on the primary: "+theirs.Unreadable), nil
	case own.HasCopy(), theirs.Search.HasCopy():
		return "a database was copied or moved since this node last followed the primary, and a rewind could give it wrong rows", nil
	}
	return "", nil
}
