package dbimport

import (
	"context"
	"fmt"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
)

// decideDelete reports whether an abort deletes the database. Clients may have written to one that is complete or opened.
func decideDelete(phase api.ImportPhase, opened bool) bool {
	return !opened && (phase == api.ImportPreparing || phase == api.ImportReplicating || phase == api.ImportAborting)
}

const keptIncomplete = "is kept, because it was opened by hand. It is incomplete: see pgha help migration"

func (j *job) refuseOpened() error {
	return refuse("database %q was opened by hand, and this command could delete its clients' data: "+
		"keep it with pgha import abort or, if no client has written to it, set its CONNECTION LIMIT to 0 again", j.Database)
}

func (j *job) abort(ctx context.Context, req api.ImportEndRequest) (api.Import, error) {
	err := j.find(ctx, req.Database)
	if err == nil && j.Phase != api.ImportComplete {
		err = j.enter(api.ImportAborting)(ctx)
	}
	if err == nil {
		err = j.cleanUp(ctx, req.Force)
	}
	return j.summary(), err
}

// cleanUp ends a complete or aborted import.
func (j *job) cleanUp(ctx context.Context, force bool) error {
	j.warnUnfinished()
	last, outcome := j.admitClients, "is imported and open to clients: see pgha db url NAME"
	if decideDelete(j.Phase, j.opened) {
		last, outcome = j.dropDatabase, "is deleted from this cluster; the imported roles remain"
	} else if j.opened {
		last, outcome = func(context.Context) error { return nil }, keptIncomplete
	}
	if err := inOrder(ctx, j.dropSubscription, j.removePassfile, j.endTransfer, last); err != nil {
		return err
	}
	j.run.Report("database %s %s", api.Printable(j.Database), outcome)
	if err := j.releaseSource(ctx); err != nil {
		if !force {
			return fmt.Errorf("remove the slot: %w. If the source no longer exists, run pgha import abort --force", err)
		}
		j.note("the slot remains and can fill the source's disk. Run there: SELECT pg_drop_replication_slot(slot_name) %s; DROP PUBLICATION %s",
			j.fromSlots(), j.Name)
	}
	return execute(ctx, j.control, "DELETE FROM pgha.imports WHERE database = "+literal(j.Database))
}

// alterDatabase runs a statement on the import's database, if that exists. %I stands for its current name.
func (j *job) alterDatabase(ctx context.Context, statement string) error {
	script, err := column[string](ctx, j.control, "SELECT format($1, datname) FROM pg_database WHERE oid = $2 OR datname = $3",
		statement, j.OID, j.Name)
	if err != nil {
		return err
	}
	return execute(ctx, j.control, script...)
}

func (j *job) admitClients(ctx context.Context) error {
	return j.alterDatabase(ctx, fmt.Sprintf("ALTER DATABASE %%I CONNECTION LIMIT %d", j.ConnLimit))
}

func (j *job) dropDatabase(ctx context.Context) error {
	disconnect(j.dst)
	return j.alterDatabase(ctx, "DROP DATABASE %I WITH (FORCE)")
}

// dropSubscription works without the source. It records the names of the slots for releaseSource.
func (j *job) dropSubscription(ctx context.Context) error {
	patterns, err := column[string](ctx, j.control,
		`SELECT format('pg\_%s\_sync\_%%\_%s', oid, system_identifier) FROM pg_subscription, pg_control_system() WHERE subname = $1`, j.Name)
	if len(patterns) == 0 {
		return err
	}
	j.SyncSlots = patterns[0]
	if err := inOrder(ctx, j.save, j.openTarget); err != nil {
		return err
	}
	alter := "ALTER SUBSCRIPTION " + j.Name
	return execute(ctx, j.dst, alter+" DISABLE", alter+" SET (slot_name = NONE)", alter+" CONNECTION 'host=/nonexistent'",
		"DROP SUBSCRIPTION "+j.Name)
}

func (j *job) fromSlots() string {
	return "FROM pg_replication_slots WHERE (slot_name = " + literal(j.Name) + " OR slot_name LIKE " + literal(j.SyncSlots) + ")"
}

// releaseSource drops the slots and the publication. The session of a failed primary may still hold a slot.
func (j *job) releaseSource(ctx context.Context) error {
	if j.Offline {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	if err := j.openSource(ctx); err != nil {
		return err
	}
	for {
		active, err := column[bool](ctx, j.src, "SELECT pg_terminate_backend(active_pid) "+j.fromSlots()+" AND active")
		if err != nil {
			return err
		}
		if len(active) == 0 {
			break
		}
		poll.Sleep(ctx, pollInterval)
	}
	err := execute(ctx, j.src, "SELECT pg_drop_replication_slot(slot_name) "+j.fromSlots(), "DROP PUBLICATION IF EXISTS "+j.Name)
	if err == nil {
		j.run.Report("the slot and the publication are removed from the source")
	}
	return err
}
