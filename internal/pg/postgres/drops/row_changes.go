package drops

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// The limits that bound the memory for counting rows.
const (
	// MaxRowChanges is the number of largest transactions that a Scanner retains of each table, and lists of all.
	MaxRowChanges = 20
	// MaxIDRanges is the number of ranges in [RowChange.UpdatedBy].
	MaxIDRanges = 50
	// maxOpenCounts limits the pairs of an unfinished transaction or subtransaction and a file.
	maxOpenCounts = 100_000
	// maxRankings limits the tables and the files without a known table.
	maxRankings = 5000
)

// RowChange is a committed transaction that updated or deleted rows of a table.
type RowChange struct {
	// Before is the last recovery target that still has the old rows.
	Before   time.Time `json:"before"`
	Database string    `json:"database"`
	Schema   string    `json:"schema"`
	Table    string    `json:"table"`
	Updated  int64     `json:"updated"`
	Deleted  int64     `json:"deleted"`
	// UpdatedBy has the IDs of the transaction and its subtransactions that updated rows, such as "812,815-820". The new rows have
	// them as their xmin. MoreIDs means that the list is cut short.
	UpdatedBy string `json:"updated_by,omitempty"`
	MoreIDs   bool   `json:"more_ids,omitzero"`
	// Position replaces Before as the recovery target if a clock was wrong.
	Position string `json:"position,omitempty"`
	LSN      uint64 `json:"-"` // where the commit begins
}

type rowCount struct{ updated, deleted int64 }

// idRange is a range of transaction IDs, including both ends.
type idRange struct{ first, last uint32 }

// tally is what one committed transaction did to one table or file.
type tally struct {
	rowCount
	before  moment
	ids     []idRange
	moreIDs bool
}

func (t *tally) add(count rowCount, ids ...idRange) {
	t.updated += count.updated
	t.deleted += count.deleted
	t.ids = append(t.ids, ids...)
}

// joinIDs sorts the ranges, joins neighbors, and keeps the first [MaxIDRanges].
func (t *tally) joinIDs() {
	slices.SortFunc(t.ids, func(a, b idRange) int { return cmp.Compare(a.first, b.first) })
	var joined []idRange
	for _, r := range t.ids {
		switch last := len(joined) - 1; {
		case last >= 0 && uint64(r.first) <= uint64(joined[last].last)+1:
			joined[last].last = max(joined[last].last, r.last)
		case len(joined) < MaxIDRanges:
			joined = append(joined, r)
		default:
			t.moreIDs = true
		}
	}
	t.ids = joined
}

func (t *tally) formatIDs() string {
	var parts []string
	for _, r := range t.ids {
		if r.first == r.last {
			parts = append(parts, fmt.Sprint(r.first))
		} else {
			parts = append(parts, fmt.Sprintf("%d-%d", r.first, r.last))
		}
	}
	return strings.Join(parts, ",")
}

// subject is a table, or else a file whose table is unknown so far: the WAL names a former file only when VACUUM FULL, TRUNCATE or
// DROP TABLE gives it up, which is after the changes to its rows.
type subject struct {
	table tableID
	file  fileID
}

// rowCounter finds the transactions that updated or deleted the most rows.
type rowCounter struct {
	tables     *tableFiles
	open       map[uint32]map[fileID]rowCount // by transaction or subtransaction
	openCounts int
	largest    map[subject][]*tally
	overflowed bool
}

// count counts a record of the heap. An update within a page (HOT) has a record of its own kind.
func (c *rowCounter) count(r record) {
	const speculative, movedToPartition = 0x08, 0x10 // flags of a deletion
	op, flags := r.info&operationMask, at(r.main, 7).u8()
	isUpdate := op == heapUpdate || op == heapHotUpdate || op == heapDelete && flags&movedToPartition != 0
	isDelete := op == heapDelete && flags&(speculative|movedToPartition) == 0
	file := fileID{r.blocks[0].database, r.blocks[0].file}
	if !isUpdate && !isDelete || c.tables.isIrrelevant(file) {
		return
	}
	count, isOpen := c.open[r.xid][file]
	if !isOpen {
		if c.openCounts == maxOpenCounts {
			c.overflowed = true
			return
		}
		c.openCounts++
	}
	if isUpdate {
		count.updated++
	} else {
		count.deleted++
	}
	if c.open[r.xid] == nil {
		c.open[r.xid] = map[fileID]rowCount{}
	}
	c.open[r.xid][file] = count
}

// forget ends a transaction and its subtransactions.
func (c *rowCounter) forget(xids []uint32) {
	for _, xid := range xids {
		c.openCounts -= len(c.open[xid])
		delete(c.open, xid)
	}
}

// commit ranks a transaction. xids lacks the subtransactions that were rolled back.
func (c *rowCounter) commit(xids []uint32, before moment) {
	sums := map[subject]*tally{}
	for _, xid := range xids {
		for file, count := range c.open[xid] {
			key := subject{file: file}
			if table, ok := c.tables.matchOf(file); ok {
				key = subject{table: table}
			}
			if sums[key] == nil {
				sums[key] = &tally{before: before}
			}
			sums[key].add(count)
			if count.updated > 0 {
				sums[key].ids = append(sums[key].ids, idRange{xid, xid})
			}
		}
	}
	for key, sum := range sums {
		c.rank(key, sum)
	}
}

// rank keeps t if it is among the largest of its subject. Among equals, the newer one comes first.
func (c *rowCounter) rank(key subject, t *tally) {
	ranking := c.largest[key]
	if ranking == nil && len(c.largest) == maxRankings {
		c.overflowed = true
		return
	}
	t.joinIDs()
	place := slices.IndexFunc(ranking, func(other *tally) bool { return other.updated+other.deleted <= t.updated+t.deleted })
	if place < 0 {
		place = len(ranking)
	}
	ranking = slices.Insert(ranking, place, t)
	c.largest[key] = ranking[:min(len(ranking), MaxRowChanges)]
}

// tableCommit identifies a transaction's changes to a table.
type tableCommit struct {
	table tableID
	lsn   uint64
}

// sumByTable adds the files that have become known to their tables.
func (c *rowCounter) sumByTable() map[tableCommit]*tally {
	sums := map[tableCommit]*tally{}
	for key, ranking := range c.largest {
		table, ok := key.table, true
		if table == (tableID{}) {
			table, ok = c.tables.matchOf(key.file)
		}
		if !ok {
			continue
		}
		for _, t := range ranking {
			id := tableCommit{table, t.before.lsn}
			if sums[id] == nil {
				sums[id] = &tally{before: t.before}
			}
			sums[id].add(t.rowCount, t.ids...)
			sums[id].moreIDs = sums[id].moreIDs || t.moreIDs
		}
	}
	return sums
}

// RowChanges returns the transactions that changed the most rows of the matching tables, the largest first. If the filter is the whole
// name of a changed table, other tables are left out, so that a busy orders_log cannot hide orders. complete is false if a limit was hit.
func (s *Scanner) RowChanges() (all []RowChange, complete bool) {
	sums := s.rows.sumByTable()
	isOther := func(id tableCommit, _ *tally) bool {
		return !strings.HasSuffix("."+s.qualifiedName(id.table), "."+s.filter)
	}
	named := maps.Clone(sums)
	maps.DeleteFunc(named, isOther)
	if len(named) > 0 {
		sums = named
	}
	for id, t := range sums {
		t.joinIDs()
		d := s.namesOf(id.table)
		all = append(all, RowChange{
			Before: t.before.time, LSN: t.before.lsn, Database: d.Database, Schema: d.Schema, Table: d.Table,
			Updated: t.updated, Deleted: t.deleted, UpdatedBy: t.formatIDs(), MoreIDs: t.moreIDs,
		})
	}
	slices.SortFunc(all, func(a, b RowChange) int {
		return cmp.Or(cmp.Compare(b.Updated+b.Deleted, a.Updated+a.Deleted), cmp.Compare(b.LSN, a.LSN),
			cmp.Compare(a.Schema, b.Schema), cmp.Compare(a.Table, b.Table))
	})
	return all[:min(len(all), MaxRowChanges)], !s.rows.overflowed
}
