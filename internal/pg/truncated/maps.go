package truncated

import (
	"context"
	"math/bits"
	"slices"

	"github.com/jackc/pgx/v5"
)

const (
	pageSize   = 8192
	pageHeader = 24
	// The visibility map has two bits for each page of the table.
	pagesPerMapByte = 4
	pagesPerMapPage = (pageSize - pageHeader) * pagesPerMapByte
	// emptyFreeSpaceMap is the size to which VACUUM truncates the map of an empty table: two upper levels and no leaf.
	emptyFreeSpaceMap = 2 * pageSize
)

// files is a row of filesSQL.
type files struct {
	Path                            string
	FreeSpaceBytes, VisibilityBytes int64 // -1 without a file
	Missing                         bool
	Pages, EstimatedPages           int64
	Standby                         bool
}

// filesSQL measures the maps first, because they grow after the table. It returns no row if the locked name is now another relation's.
const filesSQL = `SELECT path,
	coalesce((pg_stat_file(path || '_fsm', true)).size, -1), coalesce((pg_stat_file(path || '_vm', true)).size, -1),
	(pg_stat_file(path, true)).size IS NULL, pg_relation_size(oid) / 8192, relpages, pg_is_in_recovery()
FROM pg_class, pg_relation_filepath(oid) path
WHERE oid = $1 AND oid = to_regclass($2) AND relpersistence = 'p' AND relispopulated`

func (r relation) readFiles(ctx context.Context, tx pgx.Tx) (files, error) {
	rows, _ := tx.Query(ctx, filesSQL, r.OID, r.Name)
	return pgx.CollectOneRow(rows, pgx.RowToStructByPos[files]) // also returns the error of Query
}

// decideEmptied returns the evidence that a table has lost all pages, or "". PostgreSQL truncates a table together with its maps.
func decideEmptied(f files) string {
	switch {
	case f.Missing:
		return "the file is missing"
	case f.Pages > 0:
		return ""
	case f.VisibilityBytes > 0:
		return "the file is empty, but its visibility map is not"
	case f.FreeSpaceBytes > emptyFreeSpaceMap:
		return "the file is empty, but its free space map is not"
	case f.FreeSpaceBytes == 0 && f.EstimatedPages > 0:
		return "the file and its free space map have lost their contents"
	}
	return ""
}

// mapExceedsFile reports whether the visibility map on disk has a bit for a page that the table lacks.
func (r relation) mapExceedsFile(ctx context.Context, tx pgx.Tx, f files) (bool, error) {
	for number := f.VisibilityBytes/pageSize - 1; number >= f.Pages/pagesPerMapPage; number-- {
		var page []byte
		err := tx.QueryRow(ctx, "SELECT pg_read_binary_file($1, $2, $3)", f.Path+"_vm", number*pageSize, pageSize).Scan(&page)
		if err != nil {
			return false, err
		}
		if last, ok := lastVisible(page); ok {
			return r.lacksPage(ctx, tx, number*pagesPerMapPage+last)
		}
	}
	return false, nil
}

// lastVisible returns the last entry that is set in a page of a visibility map.
func lastVisible(page []byte) (entry int64, ok bool) {
	for i, b := range slices.Backward(page[min(pageHeader, len(page)):]) {
		if b != 0 {
			return int64(i*pagesPerMapByte + (bits.Len8(b)-1)/2), true
		}
	}
	return 0, false
}
