package datacheck

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sys/unix"

	"pgha/internal/base/fsx"
	"pgha/internal/base/stall"
)

// parseMapFile accepts only the files of free space and visibility maps.
func parseMapFile(name string) (relationFile, bool) {
	f, ok := parseRelationFile(name)
	return f, ok && (strings.HasPrefix(name, f.relationPath+"_fsm") || strings.HasPrefix(name, f.relationPath+"_vm"))
}

// IsInMap reports whether the finding is an invalid page of a free space or visibility map, which [ClearMap] repairs.
func (f Finding) IsInMap() bool {
	_, isMap := parseMapFile(f.File)
	return isMap && f.Fault == InvalidPage
}

// ClearMap zeroes the invalid pages of a map, as PostgreSQL does in memory when it reads them. No statement is sure to write them:
// VACUUM changes only pages that are wrong in the primary's memory, and a replica maintains its own free space map.
//
// The server may run. A zeroed page promises neither free space nor visible rows, so it is correct even if it replaces a newer one.
func ClearMap(ctx context.Context, dataDir, file string, checksums bool) error {
	f, isMap := parseMapFile(file)
	if !isMap {
		return fmt.Errorf("%q is not a free space or visibility map", file)
	}
	r, err := newReader(dataDir)
	if err != nil {
		return err
	}
	defer r.close()
	var invalid []int64
	err = r.read(ctx, Range{File: file, To: pagesPerSegment}, func(number int64, p *page) bool {
		if !p.isValid(f.segment*pagesPerSegment+uint32(number), checksums) {
			invalid = append(invalid, number)
		}
		return true
	})
	if err != nil || len(invalid) == 0 {
		return err
	}
	err = writeZeroPages(filepath.Join(dataDir, file), invalid)
	if errors.Is(err, fs.ErrNotExist) { // the relation was dropped meanwhile
		return nil
	}
	return err
}

func writeZeroPages(path string, numbers []int64) error {
	dir, err := fsx.OpenRoot(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }()
	f, err := dir.OpenFile(filepath.Base(path), os.O_WRONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	for _, number := range numbers {
		if _, err := f.WriteAt(zeroPage[:], number*pageSize); err != nil {
			return err
		}
	}
	return f.Sync()
}

// RefillMaps has the primary enter a table's pages into its cleared maps again. It waits for no commit and no lock on the table.
func (c Copy) RefillMaps(ctx context.Context, f Finding) error {
	// A name in a statement must come from PostgreSQL itself.
	relations, err := Identify(ctx, []Finding{f}, c)
	table := relations[f.File]
	if err != nil || table.Kind != KindTable { // autovacuum fills the maps of other relations
		return err
	}
	return c.withSession(ctx, table.Database, func(conn *pgx.Conn) error {
		defer stall.Watch(ctx, c.vacuumProbe(conn.PgConn().PID()))()
		_, err := conn.Exec(ctx, "VACUUM (DISABLE_PAGE_SKIPPING, SKIP_LOCKED, INDEX_CLEANUP off, TRUNCATE off) "+table.Name)
		return err
	})
}

func (c Copy) vacuumProbe(pid uint32) stall.Probe {
	return stall.Changes(func(ctx context.Context) (pages int64, err error) {
		err = c.withSession(ctx, "postgres", func(conn *pgx.Conn) error {
			return conn.QueryRow(ctx, "SELECT heap_blks_scanned FROM pg_stat_progress_vacuum WHERE pid = $1", pid).Scan(&pages)
		})
		return pages, err
	})
}
