package dbimport

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/age"
	"pgha/internal/base/poll"
	"pgha/internal/base/stall"
	"pgha/internal/model/config"
	"pgha/internal/ops"
)

const (
	pollInterval = 200 * time.Millisecond
	// failingIntervals is the number of consecutive progress intervals with replication errors that ends a wait.
	failingIntervals = 9
	overdue          = 24 * time.Hour

	workerSQL = `SELECT EXISTS (SELECT FROM pg_stat_subscription WHERE subname = $1 AND relid IS NULL AND received_lsn IS NOT NULL)`
)

var errNotReplicating = errors.New("replication from the source is failing: see pgha logs postgres")

func (r record) summary() api.Import {
	i := api.Import{Database: r.Database, Source: r.Source.String(), Phase: r.Phase, Started: r.Started}
	if !r.Offline {
		i.Slot = r.Name
	}
	return i
}

// result is the summary after a cutover.
func (j *job) result() api.Import {
	i := j.summary()
	i.Comparison = j.comparison
	return i
}

// progress returns an error if replication cannot continue.
func (j *job) progress(ctx context.Context) (api.Import, error) {
	i := j.summary()
	err := j.src.QueryRow(ctx, `SELECT greatest(0, pg_current_wal_lsn() - confirmed_flush_lsn), pg_current_wal_lsn() - restart_lsn
		FROM pg_replication_slots WHERE slot_name = $1 AND restart_lsn IS NOT NULL`, j.Name).Scan(&i.LagBytes, &i.RetainedBytes)
	if errors.Is(err, pgx.ErrNoRows) {
		return i, refuse("the source has lost the slot %s: run pgha import abort and start again", j.Name)
	} else if err != nil {
		return i, fmt.Errorf("read the slot on the source: %w", err)
	}
	err = j.dst.QueryRow(ctx, `SELECT count(srrelid), count(*) FILTER (WHERE srsubstate IN ('s', 'r'))
		FROM pg_subscription s LEFT JOIN pg_subscription_rel ON srsubid = s.oid WHERE subname = $1 AND subenabled GROUP BY s.oid`, j.Name).
		Scan(&i.Tables, &i.TablesCopied)
	if errors.Is(err, pgx.ErrNoRows) {
		return i, refuse("the subscription %s is missing or disabled, as after a restore: run pgha import abort and start again", j.Name)
	}
	return i, err
}

// catchUp waits until the cluster has all tables, and all changes that the source has committed by now.
func (j *job) catchUp(ctx context.Context) error {
	position, err := value[string](ctx, j.src, "SELECT pg_current_wal_flush_lsn()::text")
	if err != nil {
		return err
	}
	var failing, errorsBefore int
	var lag stall.Backlog
	for reported := time.Now(); ; poll.Sleep(ctx, pollInterval) {
		i, err := j.progress(ctx)
		if err != nil {
			return err
		}
		lag.Observe(ctx, int64(i.LagBytes))
		reached, err := value[bool](ctx, j.src,
			"SELECT confirmed_flush_lsn >= $2::text::pg_lsn FROM pg_replication_slots WHERE slot_name = $1", j.Name, position)
		if err != nil || reached && i.TablesCopied == i.Tables {
			return err
		}
		if time.Since(reported) < ops.ProgressInterval {
			continue
		}
		if err := j.checkSchema(ctx); err != nil {
			return err
		}
		running, errorsNow, err := j.reportProgress(ctx, i)
		if err != nil {
			return err
		}
		if failing++; running && errorsNow == errorsBefore {
			failing = 0
		} else if failing == failingIntervals {
			return j.replicationError(errNotReplicating)
		}
		reported, errorsBefore = time.Now(), errorsNow
	}
}

func (j *job) reportProgress(ctx context.Context, i api.Import) (running bool, failures int, err error) {
	count := "apply_error_count + sync_error_count FROM pg_stat_subscription_stats WHERE subname = $1"
	if majorOf(j.dst) < 15 {
		count = "0" // the server does not count errors
	}
	var size, warning string
	err = j.dst.QueryRow(ctx, workerSQL+", pg_size_pretty(pg_database_size(current_database())), "+count, j.Name).
		Scan(&running, &size, &failures)
	if err != nil {
		return false, 0, err
	}
	j.observeSize(ctx, size)
	if failures > 0 {
		warning = fmt.Sprintf("; %d replication errors so far: see pgha logs postgres", failures)
	}
	j.run.Report("%d of %d tables copied (%s), %s behind%s", i.TablesCopied, i.Tables, size, config.FormatBytes(i.LagBytes), warning)
	return running, failures, nil
}

// checkActive returns an error if neither a command nor the subscription advances the import. It does not contact the source.
func (j *job) checkActive(ctx context.Context) error {
	var replicating, locked bool
	err := j.control.QueryRow(ctx, workerSQL+`, EXISTS (SELECT FROM pg_locks WHERE locktype = 'advisory' AND classid = $2
		AND objid = hashtext($3)::oid)`, j.Name, uint32(lockClass), j.Database).Scan(&replicating, &locked)
	switch {
	case err != nil || locked:
		return err
	case j.Phase != api.ImportReplicating:
		return errors.New("the last command did not complete: repeat it, or run pgha import abort")
	case !replicating:
		return j.replicationError(errNotReplicating)
	}
	return nil
}

// checkCopy reports errors of the initial copy until it is complete. The main worker keeps running despite them.
func (j *job) checkCopy(ctx context.Context) error {
	if majorOf(j.dst) < 15 {
		return nil // the server does not count errors
	}
	pending, err := column[string](ctx, j.dst, `SELECT srrelid::regclass::text FROM pg_subscription_rel JOIN pg_stat_subscription_stats
		ON subid = srsubid WHERE subname = $1 AND sync_error_count > 0 AND srsubstate NOT IN ('s', 'r') ORDER BY 1`, j.Name)
	if len(pending) > 0 {
		return j.replicationError(fmt.Errorf("the copy has had errors and still lacks %s: see pgha logs postgres", list(pending)))
	}
	return err
}

func (j *job) status(ctx context.Context, _ struct{}) ([]api.Import, error) {
	return j.describeAll(ctx, false)
}

// rehearse is status with the comparison of a cutover.
func (j *job) rehearse(ctx context.Context, _ struct{}) ([]api.Import, error) {
	return j.describeAll(ctx, true)
}

func (j *job) describeAll(ctx context.Context, compare bool) ([]api.Import, error) {
	all, err := j.records(ctx)
	out := []api.Import{}
	for _, j.record = range all {
		i := j.summary()
		var steps []step
		if j.Phase == api.ImportReplicating {
			steps = []step{j.openSource, j.openTarget, func(ctx context.Context) (err error) {
				i, err = j.progress(ctx)
				return err
			}, j.checkSchema, j.checkCopy}
		}
		steps = append(steps, j.checkActive)
		if compare && j.Phase == api.ImportReplicating {
			steps = append(steps, j.catchUp, func(ctx context.Context) (err error) {
				i.Comparison, err = j.estimateCutover(ctx)
				return err
			}, j.rehearseViews)
		}
		if err := inOrder(ctx, steps...); err != nil {
			i.Problem = api.Printable(withRemedy(err).Error())
		}
		out = append(out, i)
	}
	return out, err
}

// forgotten returns the databases whose import is stuck or overdue.
func (j *job) forgotten(ctx context.Context, now time.Time) (names []string, err error) {
	all, err := j.records(ctx)
	for _, j.record = range all {
		if j.checkActive(ctx) != nil || !j.Offline && !age.Within(j.Started, now, overdue) {
			names = append(names, j.Database)
		}
	}
	return names, err
}
