package engine

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/fsx"
	"pgha/internal/base/pgsession"
	"pgha/internal/base/remedy"
	"pgha/internal/ops/restore/datadirs"
	"pgha/internal/ops/restore/external"
	"pgha/internal/pg/patroni"
)

// Every recovery deletes the files of unlogged relations, and an undo has two: its own, and Patroni's start as a standby.
// Hard links keep the files through the first. The rows are exported before the second.

// heldPrefix begins the name of such a link.
const heldPrefix = datadirs.HiddenPrefix + "unlogged."

var mainForkRE = regexp.MustCompile(`^(\d+)(\.\d+)?$`)

// UnloggedExportDir is the directory for the unlogged rows of data that was moved aside.
func UnloggedExportDir(aside string) string {
	name, stamp, _ := strings.Cut(filepath.Base(aside), ".aside")
	return filepath.Join(filepath.Dir(aside), name+".unlogged"+stamp)
}

// holdUnlogged links the files of unlogged relations before the recovery of data that was moved aside. That recovery
// must replay no changes. After a crash the files are inconsistent, and only the links of an earlier attempt remain.
func (w Workspace) holdUnlogged() error {
	if info, err := patroni.InspectDataDir(w.DataDir()); err != nil || !info.CleanShutdown {
		return err
	}
	// pg_prewarm would cache pages of the emptied relations.
	if err := fsx.RemoveAll(filepath.Join(w.DataDir(), "autoprewarm.blocks")); err != nil {
		return err
	}
	_, err := w.eachRelationFile("*", func(root *os.Root, dir, name string) error {
		m := mainForkRE.FindStringSubmatch(name)
		if m == nil {
			return nil
		}
		_, err := root.Lstat(dir + m[1] + "_init")
		if err == nil {
			err = root.Link(dir+name, dir+heldPrefix+name)
		}
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrExist) {
			return nil
		}
		return err
	})
	return err
}

// eachRelationFile visits the matching files in the database directories of all tablespaces, and syncs those directories.
func (w Workspace) eachRelationFile(pattern string, visit func(root *os.Root, dir, name string) error) (found bool, err error) {
	info, err := patroni.InspectDataDir(w.DataDir())
	if err != nil {
		return false, err
	}
	walk := func(open func(string) (*os.Root, error), base, subdir string) error {
		root, err := open(base)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		defer func() { _ = root.Close() }()
		files, _ := fs.Glob(root.FS(), subdir+"/[0-9]*/"+pattern) // the pattern is valid
		for i, file := range files {
			found = true
			dir, name := filepath.Split(file)
			err := visit(root, dir, name)
			isLastInDir := i+1 == len(files) || !strings.HasPrefix(files[i+1], dir)
			if err == nil && isLastInDir {
				err = fsx.SyncDir(filepath.Join(base, dir))
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
	dirs, err := datadirs.ListLinked(w.DataDir())
	err = errors.Join(err, walk(fsx.OpenRoot, w.DataDir(), "base"))
	for _, linked := range dirs {
		if linked.IsTablespace() {
			err = errors.Join(err, walk(fsx.ChosenBy(w.UID).OpenRoot, linked.Path, fmt.Sprintf("PG_%d_*", info.Major)))
		}
	}
	if err != nil {
		return found, fmt.Errorf("keep the files of unlogged tables: %w", err)
	}
	return found, nil
}

// exportUnlogged writes the rows that holdUnlogged has kept to one psql script for each database.
// No session may have read an unlogged relation since the recovery: its pages would be in shared buffers.
func (s *Server) exportUnlogged(ctx context.Context) (notes []string, err error) {
	held, err := s.eachRelationFile(heldPrefix+"*", func(root *os.Root, dir, name string) error {
		file := dir + strings.TrimPrefix(name, heldPrefix)
		return errors.Join(root.RemoveAll(file), root.Link(dir+name, file))
	})
	exports := UnloggedExportDir(s.DataDir())
	if err != nil {
		return nil, err
	}
	_, statErr := os.Lstat(exports)
	if hasEarlierExport := statErr == nil; !held && !hasEarlierExport {
		return nil, nil
	}
	databases, err := external.NamesIn(ctx, s.Connect, "postgres", external.OpenDatabasesSQL)
	if err != nil {
		return nil, err
	}
	for _, database := range databases {
		file := filepath.Join(exports, url.QueryEscape(database)+".sql")
		if _, statErr := os.Lstat(file); statErr != nil { // an existing file is the complete export of an earlier attempt
			save := func(tx pgx.Tx) error { return saveUnlogged(ctx, tx.Conn(), file) }
			if err := external.RunMaintenanceTx(ctx, s.Connect, database, save); err != nil {
				return nil, fmt.Errorf("save the rows of unlogged tables: %w. Fix the cause and repeat the command. "+
					"To accept the loss of these rows, first create the empty file %s", err, file)
			}
		}
		if info, err := os.Lstat(file); err == nil && info.Size() > 0 {
			notes = append(notes, fmt.Sprintf("the rows of unlogged tables were saved. Load them on this node, then delete the file: "+
				"pgha psql -d %s < %s", remedy.Quote(database), remedy.Quote(file)))
		}
	}
	_, err = s.eachRelationFile(heldPrefix+"*", func(root *os.Root, dir, name string) error { return root.Remove(dir + name) })
	return notes, err
}

// unloggedWithPagesSQL does not query the tables: the planner would call their owners' functions as the superuser. COPY has no plan.
const unloggedWithPagesSQL = `SELECT oid::regclass::text FROM pg_class
WHERE relpersistence = 'u' AND relkind = 'r' AND pg_relation_size(oid) > 0 ORDER BY 1`

// saveUnlogged writes the file atomically, unless all unlogged tables of the database have empty files.
func saveUnlogged(ctx context.Context, conn *pgx.Conn, file string) error {
	tables, err := external.QueryNames(ctx, conn, unloggedWithPagesSQL)
	if err != nil || len(tables) == 0 {
		return err
	}
	if err := fsx.MakeDir(filepath.Dir(file), 0o700, fsx.KeepOwner, fsx.KeepOwner); err != nil {
		return err
	}
	reader, writer := io.Pipe()
	saved := make(chan error, 1)
	go func() {
		err := fsx.WriteFrom(file, reader, 0o600, fsx.KeepOwner, fsx.KeepOwner)
		_ = reader.CloseWithError(err)
		saved <- err
	}()
	_ = writer.CloseWithError(writeUnloggedScript(ctx, conn, tables, bufio.NewWriterSize(writer, 1<<20)))
	return errors.Join(<-saved, fsx.SyncDir(filepath.Dir(filepath.Dir(file))))
}

// advanceSequencesSQL generates statements that never move a sequence back: clients may use it before the script runs.
const advanceSequencesSQL = `SELECT format(
	'SELECT setval(%1$L, %2$s) WHERE coalesce(pg_sequence_last_value(%1$L) %3$s %2$s, true);',
	oid::regclass, last, CASE WHEN seqincrement > 0 THEN '<' ELSE '>' END)
FROM (SELECT oid, seqincrement, pg_sequence_last_value(oid) AS last
	FROM pg_class JOIN pg_sequence ON seqrelid = oid WHERE relpersistence = 'u' OFFSET 0) s WHERE last IS NOT NULL`

func writeUnloggedScript(ctx context.Context, conn *pgx.Conn, tables []string, out *bufio.Writer) error {
	sequences, err := external.QueryNames(ctx, conn, advanceSequencesSQL)
	if err != nil {
		return err
	}
	// Export and load must use the same format for money. Triggers have already fired for these rows.
	fmt.Fprintf(out, "\\set ON_ERROR_STOP on\n%s\nSET client_encoding = '%s';\nSET lc_monetary = 'C';\n",
		pgsession.Script(), conn.PgConn().ParameterStatus("client_encoding"))
	fmt.Fprintf(out, "SET session_replication_role = replica;\nBEGIN;\n%s\n", strings.Join(sequences, "\n"))
	if _, err := conn.Exec(ctx, "SET lc_monetary = 'C'"); err != nil {
		return err
	}
	for _, table := range tables {
		fmt.Fprintf(out, "COPY %s FROM STDIN;\n", table)
		if _, err := conn.PgConn().CopyTo(ctx, out, "COPY "+table+" TO STDOUT"); err != nil {
			return fmt.Errorf("table %s: %w", table, err)
		}
		fmt.Fprintln(out, `\.`)
	}
	fmt.Fprintln(out, "COMMIT;")
	return out.Flush()
}
