package dbimport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"pgha/internal/base/asowner"
	"pgha/internal/base/pace"
	"pgha/internal/base/pgsession"
)

// program is one run of pg_dump or pg_restore.
type program struct {
	name  string
	env   []string
	in    io.Reader
	out   io.Writer
	files []*os.File
}

func (j *job) runProgram(ctx context.Context, p program, args ...string) error {
	var stderr strings.Builder
	cmd := j.command(ctx, filepath.Join(j.binDir, p.name), args...)
	cmd.Env, cmd.ExtraFiles = append(cmd.Env, p.env...), p.files
	cmd.Stdin, cmd.Stdout, cmd.Stderr = p.in, p.out, &stderr
	if err := pace.RunCommand(ctx, cmd); err != nil {
		// The failed statement may contain the password of a user mapping.
		message, _, _ := strings.Cut(stderr.String(), "Command was:")
		message = message[max(0, strings.Index(message, p.name+": error")):]
		return fmt.Errorf("run %s: %w: %.2000s", p.name, err, strings.TrimSpace(message))
	}
	return nil
}

func (j *job) dump(ctx context.Context, out io.Writer, args ...string) error {
	return j.runProgram(ctx, program{name: "pg_dump", env: []string{"PGPASSWORD=" + j.Source.Password}, out: out}, append(args,
		"--format=custom", "--compress=0", "--no-subscriptions", "--no-password", "--lock-wait-timeout=60s",
		"--encoding="+j.src.PgConn().ParameterStatus("server_encoding"), "--dbname="+j.Source.conninfo()+" keepalives_idle=30")...)
}

// restore does not wait for the replica: the commit of the next phase does.
func (j *job) restore(ctx context.Context, in io.Reader, files []*os.File, args ...string) error {
	options := pgsession.OptionsInDialect(majorOf(j.dst)) + " -c session_replication_role=replica -c synchronous_commit=local"
	for _, s := range transferSettings {
		options += " -c " + s.Name + "=" + s.Value
	}
	return j.runProgram(ctx, program{name: "pg_restore", in: in, files: files}, append(args, "--exit-on-error", "--no-tablespaces",
		"--dbname="+j.conninfo+keyword("dbname", j.Database)+keyword("options", options)+keyword("application_name", j.Name))...)
}

// schemaDump is an archive of the definitions, with the entries to restore.
type schemaDump struct {
	archive bytes.Buffer
	entries string
}

// skippedEntriesSQL returns the beginnings of the archive entries that belong to the extensions $1.
const skippedEntriesSQL = `SELECT format(f, extname) FROM pg_extension, unnest(ARRAY['EXTENSION - %s ', 'COMMENT - EXTENSION %I ']) f
WHERE extname = ANY ($1)
UNION SELECT CASE WHEN o.type = 'schema' THEN format('ACL - SCHEMA %s ', o.identity)
	WHEN o.schema <> 'public' THEN format('%s %s ', kind, o.schema)
	WHEN o.type = 'function' THEN format('ACL public FUNCTION %s(', (SELECT quote_ident(proname) FROM pg_proc WHERE oid = objid))
	ELSE format('ACL public %s %s ', replace(upper(o.type), 'VIEW', 'TABLE'), o.name) END
FROM pg_extension e JOIN pg_depend ON refobjid = e.oid AND deptype = 'e', pg_identify_object(classid, objid, 0) o,
	unnest(ARRAY['ACL', 'POLICY', 'ROW SECURITY']) kind
WHERE extname = ANY ($1)`

func (j *job) dumpSchema(ctx context.Context, d *schemaDump) error {
	skipped, err := column[string](ctx, j.src, skippedEntriesSQL, j.Skipped)
	if err != nil {
		return err
	}
	// The source may be a pgha cluster, and this cluster creates its own schema for the pooler at any moment.
	if err := j.dump(ctx, &d.archive, "--schema-only", "--exclude-schema=pgha_pooler"); err != nil {
		return err
	}
	var contents strings.Builder
	err = j.runProgram(ctx, program{name: "pg_restore", in: bytes.NewReader(d.archive.Bytes()), out: &contents}, "--list")
	// Providers grant their roles system functions. An event trigger needs a superuser as its owner.
	d.entries = filterEntries(contents.String(), append(skipped, "ACL pg_catalog ", "EVENT TRIGGER ", "COMMENT - EVENT TRIGGER "))
	return err
}

// filterEntries removes from the output of pg_restore --list the entries with one of the prefixes, and the publications of imports.
func filterEntries(contents string, prefixes []string) string {
	return strings.Join(slices.DeleteFunc(strings.SplitAfter(contents, "\n"), func(line string) bool {
		fields := strings.SplitN(line, " ", 4)
		label := fields[len(fields)-1]
		return strings.HasPrefix(label, "PUBLICATION ") && strings.Contains(label, " "+namePrefix) ||
			slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(label, p) })
	}), "")
}

// restoreSection passes the list of entries in memory, so that an interruption leaves no file behind.
func (j *job) restoreSection(d *schemaDump, section string) step {
	return func(ctx context.Context) (err error) {
		fd, err := unix.MemfdCreate("entries", unix.MFD_CLOEXEC)
		if err != nil {
			return fmt.Errorf("create the list for pg_restore: %w", err)
		}
		file := os.NewFile(uintptr(fd), "entries")
		defer func() { err = errors.Join(err, file.Close()) }()
		if _, err := file.WriteString(d.entries); err != nil {
			return err
		}
		return j.restore(ctx, bytes.NewReader(d.archive.Bytes()), []*os.File{file}, "--use-list=/proc/self/fd/3", "--section="+section)
	}
}

// clearSQL returns the statements that delete the large objects and the dumped rows of extensions' tables.
// Large objects are deleted in batches, because each takes a lock.
const clearSQL = `SELECT format('DELETE FROM ONLY %s %s', id::regclass, condition)
FROM pg_extension, unnest(extconfig, extcondition) c(id, condition) WHERE id::regclass::text = ANY ($1)
UNION ALL SELECT 'SELECT lo_unlink(oid) FROM pg_largeobject_metadata LIMIT 1000'
FROM generate_series(1, (SELECT count(*) FROM pg_largeobject_metadata), 1000)`

// executeUnpublished suspends the imported publications for each statement: they forbid DELETE on tables without a replica identity.
// It empties the tables as their owners, after the script.
func (j *job) executeUnpublished(ctx context.Context, script, tables []string) error {
	var suspend, reinstate string
	err := j.dst.QueryRow(ctx, `SELECT concat(string_agg(format(f, pubname, ''), '')), concat(string_agg(format(f, pubname, concat('delete',
		CASE WHEN pubinsert THEN ',insert' END, CASE WHEN pubupdate THEN ',update' END, CASE WHEN pubtruncate THEN ',truncate' END)), ''))
		FROM pg_publication, concat('ALTER PUBLICATION %I SET (publish = %L);') f WHERE pubdelete`).Scan(&suspend, &reinstate)
	for i := 0; err == nil && i < len(script); i++ {
		err = execute(ctx, j.dst, suspend+script[i]+";"+reinstate) // one transaction
	}
	for i := 0; err == nil && i < len(tables); i++ {
		err = asowner.InTransaction(ctx, j.dst, func(r *asowner.Runner) error {
			if err := execute(ctx, j.dst, suspend); err != nil {
				return err
			}
			err := r.OnTable(ctx, tables[i], func(owner string) error { return r.Exec(ctx, owner, "DELETE FROM ONLY "+tables[i]) })
			if err != nil {
				return err
			}
			return execute(ctx, j.dst, reinstate)
		})
	}
	return err
}

// copyRemainder copies all data that is not replicated, replacing that of an earlier attempt.
func (j *job) copyRemainder(ctx context.Context) error {
	all, err := j.relations(ctx)
	if err != nil {
		return err
	}
	// The pg_restore of a killed daemon may still be running.
	if err := execute(ctx, j.dst,
		"SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE application_name = "+literal(j.Name)+
			" AND backend_type = 'client backend'"); err != nil {
		return err
	}
	script, err := column[string](ctx, j.dst, clearSQL, namesOf(all, func(r relation) bool { return r.HasRows && !j.leftOut(r) }))
	if err != nil {
		return err
	}
	args := []string{"--data-only"}
	for _, r := range all {
		if j.replicated(r) || j.leftOut(r) {
			args = append(args, "--exclude-table-data="+string(r.Pattern))
		}
	}
	filled, err := column[string](ctx, j.dst, "SELECT t FROM unnest($1::text[]) t WHERE pg_relation_size(t::regclass) > 0",
		namesOf(all, j.dumped))
	if err != nil {
		return err
	}
	if err := j.executeUnpublished(ctx, script, filled); err != nil {
		return err
	}
	in, out, err := os.Pipe()
	if err != nil {
		return err
	}
	// A failure leaves the pipe open, so the first error is the cause. It stops the other program.
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error {
		if err := j.dump(ctx, out, args...); err != nil {
			return err
		}
		return out.Close()
	})
	group.Go(func() error { return j.restore(ctx, in, nil) })
	err = group.Wait()
	_ = out.Close() // already closed after a complete dump
	return errors.Join(err, in.Close())
}
