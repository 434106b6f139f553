package restore

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"

	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
)

// spacesDir is where a database has the links to its table spaces.
const spacesDir = "pg_tblspc"

// bar keeps a server that recovers out of the living one's table spaces. It follows the
// creation of one in the WAL to the place where that is, and would write old pages to it.
// Without a link it ends there, and has changed nothing.
func (p Place) bar() error { return p.allowLinks(0o500) }

// unbar lets the database that was made have further table spaces.
func (p Place) unbar() error {
	if err := p.allowLinks(0o700); err != nil {
		return err
	}
	// What was dropped on the way has left its link.
	links, err := filepath.Glob(filepath.Join(p.data(), spacesDir, "*"))
	if err != nil {
		return fmt.Errorf("look for table spaces: %w", err)
	}
	for _, link := range links {
		if full, err := filepath.Glob(filepath.Join(link, "PG_*")); err != nil || len(full) > 0 {
			continue
		}
		if err := fsx.Remove(link); err != nil {
			return fmt.Errorf("forget a table space that was dropped: %w", err)
		}
	}
	return nil
}

// allowLinks sets who may change the links. The directory is PostgreSQL's user's, who could
// have put a link in its place.
func (p Place) allowLinks(mode os.FileMode) error {
	dir, err := fsx.OpenDir(filepath.Join(p.data(), spacesDir))
	if err == nil {
		defer func() { _ = dir.Close() }()
		err = dir.Chmod(mode)
	}
	if err != nil {
		return fmt.Errorf("keep the living database's table spaces apart: %w", err)
	}
	return nil
}

var newSpaceRE = regexp.MustCompile(`FATAL:  could not create symbolic link "` + spacesDir + `/[^\n]*\n(?:.*CONTEXT:  .* for Tablespace/CREATE: \d+ "(.*)")?`)

// youngSpace is that a table space is younger than the newest backup. The next one has it.
type youngSpace struct{ error }

func (y youngSpace) Unwrap() error { return y.error }

// newSpace says that a server has ended because of a table space that is younger than the
// backup, by its log; nil: it was not that.
func newSpace(log string) error {
	m := newSpaceRE.FindStringSubmatch(log)
	if m == nil {
		return nil
	}
	return youngSpace{cluster.Refusal(cluster.CodeConflict, "the table space in %s was created after the backup, and only the living database can have it there: choose a time before that, or after the next backup, which pgha backup now makes", m[1])}
}
