package dbimport

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"regexp"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/pg/sqladmin"
)

const namePrefix = "pgha_import_"

var localePattern = regexp.MustCompile(`^[\w.@-]{0,63}$`)

type action int

const (
	begin   action = iota
	restart        // delete the partial copy first
	resume
)

// decideStart chooses how a request treats the stored import of the same database.
func decideStart(stored record, from source, offline bool) (action, error) {
	switch {
	case stored.Phase == "":
		return begin, nil
	case stored.Phase == api.ImportComplete:
		return 0, refuse("database %q is already imported: run pgha import finish to remove the slot on the source", stored.Database)
	case stored.Source.String() != from.String() || stored.Offline != offline:
		return 0, refuse("an import of %q with another source or method is unfinished: run pgha import abort first", stored.Database)
	case stored.Phase == api.ImportPreparing || stored.Phase == api.ImportAborting:
		return restart, nil
	}
	return resume, nil
}

// accept validates a request and connects to its source.
func (j *job) accept(ctx context.Context, req api.ImportRequest) (action, error) {
	from, err := parseSource(req.Source)
	if err != nil {
		return 0, err
	}
	if req.Database != "" && req.Database != from.Database || len(from.Database) > 63 {
		if err := sqladmin.CheckNewDatabase(cmp.Or(req.Database, from.Database)); err != nil {
			return 0, refuse("%v", err)
		}
	}
	if !localePattern.MatchString(req.Locale) {
		return 0, refuse("--locale needs the name of a locale, such as en_US.UTF-8")
	}
	if err := j.load(ctx, cmp.Or(req.Database, from.Database)); err != nil {
		return 0, err
	}
	next, err := decideStart(j.record, from, req.Offline)
	if err != nil {
		return 0, err
	}
	if next == restart && j.opened {
		return 0, j.refuseOpened()
	}
	j.Source, j.Offline = from, req.Offline
	if next != resume {
		j.Skipped = req.SkipExtensions
		j.Locale = req.Locale
	}
	return next, j.openSource(ctx)
}

// admit is accept followed by the check, whose obstacles become one error.
func (j *job) admit(ctx context.Context, req api.ImportRequest) (next action, found api.ImportCheck, err error) {
	if next, err = j.accept(ctx, req); err != nil || next == resume {
		return next, found, err
	}
	if found, err = j.check(ctx); err == nil && len(found.Obstacles) > 0 {
		err = refuse("cannot import %s: %s", j.Source, strings.Join(found.Obstacles, "; "))
	}
	return next, found, err
}

func (j *job) start(ctx context.Context, req api.ImportRequest) (api.Import, error) {
	next, found, err := j.admit(ctx, req)
	if err != nil {
		return api.Import{}, err
	}
	for _, text := range found.Notes {
		j.note("%s", text)
	}
	var schema schemaDump
	var prepare []step
	if next == restart {
		prepare = []step{j.dropSubscription, j.dropDatabase, j.releaseSource}
	}
	prepare = append(prepare, j.readSchema, func(ctx context.Context) error { return j.dumpSchema(ctx, &schema) }, j.register,
		j.copyRoles, j.createDatabase, j.prepareDatabase, j.long("creating the tables", j.restoreSection(&schema, "pre-data")),
		j.copyExtensionPaths)
	indexes := j.long("creating the indexes and constraints", j.restoreSection(&schema, "post-data"))
	switch {
	case next == resume:
		j.warnUnfinished()
		err = inOrder(ctx, j.openTarget, j.save, j.updateConnection, j.follow)
	case j.Offline:
		err = j.cutOver(ctx, req.SkipCounts, append(prepare, j.long("copying the data", j.copyRemainder), indexes)...)
	default:
		err = inOrder(ctx, append(prepare, indexes, j.checkSchema,
			j.long("creating the replication slot, which waits for the source's open transactions", j.subscribe),
			j.enter(api.ImportReplicating), j.follow)...)
	}
	if err != nil || j.Offline {
		return j.result(), withRemedy(err)
	}
	return j.progress(ctx)
}

func (j *job) warnUnfinished() {
	text := "the import is unfinished: repeat the command, or run pgha import abort"
	if !j.Offline {
		text += ". Until then, the slot " + j.Name + " may retain WAL on the source"
	}
	j.run.IfAborted("%s", text)
}

func (j *job) readSchema(ctx context.Context) (err error) {
	j.run.Report("reading the schema of %s", j.Source)
	j.Schema, err = value[map[string]string](ctx, j.src, schemaSQL)
	if err == nil {
		j.Storage, err = value[map[string]storage](ctx, j.src, storageSQL)
	}
	j.Access = nil
	if err == nil && !j.Offline { // the application has already stopped for an offline import
		j.Access, err = value[*access](ctx, j.src, accessSQL)
	}
	return err
}

func (j *job) register(ctx context.Context) error {
	j.Name = namePrefix + strings.ToLower(rand.Text()[:12])
	j.Started, j.Phase, j.OID = time.Now(), api.ImportPreparing, 0
	if err := execute(ctx, j.control, createStateSQL); err != nil {
		return err
	}
	j.warnUnfinished()
	return j.save(ctx)
}

func (j *job) subscribe(ctx context.Context) error {
	all, err := j.relations(ctx)
	if err != nil {
		return err
	}
	// Without ONLY, the publication would include inheriting tables, which may have no replica identity.
	publish := "SET LOCAL lock_timeout = '30s'; CREATE PUBLICATION " + j.Name
	if tables := namesOf(all, j.replicated); len(tables) > 0 {
		publish += " FOR TABLE ONLY " + strings.Join(tables, ", ONLY ")
	}
	if err := execute(ctx, j.src, publish, "SELECT pg_create_logical_replication_slot("+literal(j.Name)+", 'pgoutput')"); err != nil {
		return err
	}
	if err := j.writePassfile(ctx); err != nil {
		return err
	}
	// Without synchronous_commit, the source would discard changes that a failover can still lose.
	options := "create_slot = false, synchronous_commit = on"
	if majorOf(j.dst) >= 16 {
		options += ", run_as_owner = true" // a table's owner cannot apply changes under forced row-level security
	}
	return execute(ctx, j.dst, fmt.Sprintf("CREATE SUBSCRIPTION %s CONNECTION %s PUBLICATION %[1]s WITH (%[3]s)",
		j.Name, literal(j.Source.subscriptionConninfo(j.passfile())), options))
}

// updateConnection applies a changed password.
func (j *job) updateConnection(ctx context.Context) error {
	if err := j.writePassfile(ctx); err != nil {
		return err
	}
	return execute(ctx, j.dst, "ALTER SUBSCRIPTION "+j.Name+" CONNECTION "+literal(j.Source.subscriptionConninfo(j.passfile())))
}

func (j *job) follow(ctx context.Context) error {
	j.run.Report("copying the tables; the copy continues if this command is interrupted")
	if err := inOrder(ctx, j.catchUp, j.long("collecting statistics", j.analyze)); err != nil {
		return err
	}
	j.run.Detail("database %s follows the source. To cut over, stop the application and run pgha import finish", api.Printable(j.Database))
	return nil
}
