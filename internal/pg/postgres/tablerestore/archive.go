package tablerestore

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"pgha/internal/base/fsx"
	"pgha/internal/base/run"
)

// address identifies an object by the OIDs of its catalog and its row.
type address struct{ Catalog, OID uint32 }

const pgClass = 1259

// entry is an item in the table of contents of a pg_dump archive.
// Catalog is 0 for an item that is no object of its own, such as a grant or the attachment of a partition.
type entry struct {
	address
	id        int
	label     string // kind, schema, name and owner, unquoted
	dependsOn []int
}

func (e entry) hasKind(kinds ...string) bool {
	return slices.ContainsFunc(kinds, func(kind string) bool { return strings.HasPrefix(e.label, kind+" ") })
}

// parseTOC parses the output of pg_restore --list --verbose, which replaces line breaks in names with spaces.
func parseTOC(text string) ([]entry, error) {
	var all []entry
	for line := range strings.Lines(text) {
		if ids, ok := strings.CutPrefix(line, ";\tdepends on:"); ok && len(all) > 0 {
			for field := range strings.FieldsSeq(ids) {
				id, err := strconv.Atoi(field)
				if err != nil {
					return nil, fmt.Errorf("unexpected line from pg_restore: %q", line)
				}
				all[len(all)-1].dependsOn = append(all[len(all)-1].dependsOn, id)
			}
		}
		if line[0] == ';' {
			continue
		}
		var e entry
		fields := strings.SplitN(strings.TrimSuffix(line, "\n"), " ", 4)
		if _, err := fmt.Sscanf(line, "%d; %d %d", &e.id, &e.Catalog, &e.OID); err != nil || len(fields) < 4 {
			return nil, fmt.Errorf("unexpected line from pg_restore: %q", line)
		}
		e.label = fields[3]
		all = append(all, e)
	}
	return all, nil
}

func (j *job) archivePath() string { return filepath.Join(j.WorkDir, "schema.dump") }

// dumpSchema dumps all definitions, because pg_dump --table omits types, functions and dependent objects.
func (j *job) dumpSchema(ctx context.Context) ([]entry, error) {
	c := j.source.Config()
	quote := strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace
	// A prepared transaction never releases its locks on the recovered server.
	_, err := j.run(ctx, "pg_dump", "--schema-only", "--format=custom", "--no-sync", "--no-subscriptions", "--lock-wait-timeout=60s",
		"--encoding="+encodingOf(j.source), "--file="+j.archivePath(),
		fmt.Sprintf("--dbname=host='%s' port=%d user='%s' dbname='%s'", quote(c.Host), c.Port, quote(c.User), quote(c.Database)))
	if err != nil {
		return nil, err
	}
	contents, err := j.run(ctx, "pg_restore", "--list", "--verbose", j.archivePath())
	if err != nil {
		return nil, err
	}
	return parseTOC(contents)
}

// script returns the psql script that creates the entries.
func (j *job) script(ctx context.Context, entries []entry, options ...string) (string, error) {
	if len(entries) == 0 {
		return "", nil
	}
	var ids []byte
	for _, e := range entries {
		ids = fmt.Appendln(ids, e.id)
	}
	list := filepath.Join(j.WorkDir, "schema.list")
	if err := fsx.WriteFile(list, ids, 0o644, fsx.KeepOwner, fsx.KeepOwner); err != nil {
		return "", err
	}
	return j.run(ctx, "pg_restore", append(options, "--use-list="+list, "--file=-", j.archivePath())...)
}

var restrictRE = regexp.MustCompile(`\A(?:--.*\n|\n)*\\restrict (\w+)\n`)

// statements returns the SQL that creates the entries.
func (j *job) statements(ctx context.Context, entries []entry, options ...string) (string, error) {
	sql, err := j.script(ctx, entries, options...)
	if m := restrictRE.FindStringSubmatch(sql); m != nil { // psql commands with a random key
		sql = strings.Replace(sql[len(m[0]):], `\unrestrict `+m[1], "", 1)
	}
	// The application's writes queue behind a statement that waits for a lock.
	return strings.Replace(sql, "SET lock_timeout = 0;", "SET lock_timeout = '5s';", 1), err
}

func (j *job) run(ctx context.Context, program string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := j.Command(ctx, filepath.Join(j.BinDir, program), args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("run %s: %w: %s", program, err, run.Excerpt(stderr.String()))
	}
	return string(out), nil
}
