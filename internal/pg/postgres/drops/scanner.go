package drops

import (
	"slices"
	"strings"
	"time"
)

// The values of [Drop.Statement].
const (
	DropTable    = "DROP TABLE"
	DropDatabase = "DROP DATABASE"
	Truncate     = "TRUNCATE"
	DropUnknown  = "DROP (name unknown)" // any relation whose catalog page could not be read
)

// MaxDrops is the number of most recent drops that a Scanner retains.
const MaxDrops = 1000

// Drop is a committed statement that deleted a table, its rows or a database.
type Drop struct {
	// Before is the last recovery target that still has the data.
	Before    time.Time `json:"before"`
	Statement string    `json:"statement"`
	Database  string    `json:"database"`
	Schema    string    `json:"schema,omitempty"`
	Table     string    `json:"table,omitempty"`
	// Position replaces Before as the recovery target if a clock was wrong.
	Position string `json:"position,omitempty"`
}

// rewrite marks a table that gets a new file without losing its rows.
const rewrite = "rewrite"

type change struct {
	object
	statement     string
	database, oid uint32
	before        moment
}

// moment is the last recovery target before a transaction's end.
type moment struct {
	time time.Time
	lsn  uint64
}

// Scanner reads WAL files in order. Its memory grows with the catalogs, not with the WAL.
type Scanner struct {
	major    int
	since    time.Time
	filter   string
	partial  []byte // the record that continues on the next page
	position uint64 // where that record begins
	// newest is the latest time of any transaction so far, and setBack the most by which a later one was dated before it.
	newest  time.Time
	setBack time.Duration

	files       map[[2]uint32]uint32 // catalogs by database and file number
	objects     map[objectID]object
	pages       map[pageID]map[int]row
	uncommitted map[uint32][]change // by transaction
	// DROP DATABASE marks the database invalid in place, long before its commit. Recovery must stop ahead of the next commit.
	marked     []uint32
	validUntil map[uint32]moment
	found      []change
	rows       rowCounter
}

// NewScanner looks for drops since a time, whose database or "schema.table" contains the filter in any letter case.
// With a filter, it also counts the changed rows of these tables.
func NewScanner(major int, since time.Time, filter string) *Scanner {
	return &Scanner{
		major: major, since: since, filter: strings.ToLower(filter), files: map[[2]uint32]uint32{}, objects: map[objectID]object{},
		pages: map[pageID]map[int]row{}, uncommitted: map[uint32][]change{}, validUntil: map[uint32]moment{},
		rows: rowCounter{
			tables: &tableFiles{tables: map[tableID]table{}, owners: map[fileID]uint32{}},
			open:   map[uint32]map[fileID]rowCount{}, largest: map[subject][]*tally{},
		},
	}
}

// Drops returns the drops found so far, in the order of their commits.
func (s *Scanner) Drops() []Drop {
	all := []Drop{}
	for _, c := range s.found {
		all = append(all, s.resolveNames(c))
	}
	return all
}

// Positions returns for each of [Scanner.Drops] the WAL position before which a recovery must stop.
func (s *Scanner) Positions() (all []uint64) {
	for _, c := range s.found {
		all = append(all, c.before.lsn)
	}
	return all
}

// HasWrongTimes reports whether the times of transactions go back, or lie in the future, by more than a tolerance.
func (s *Scanner) HasWrongTimes(now time.Time, tolerance time.Duration) bool {
	return s.setBack > tolerance || s.newest.Sub(now) > tolerance
}

func (s *Scanner) resolveNames(c change) Drop {
	d := Drop{Before: c.before.time, Statement: c.statement, Database: s.nameOf(objectID{0, pgDatabase, c.database}), Table: c.name}
	if c.name != "" {
		d.Schema = s.nameOf(objectID{c.database, pgNamespace, c.schema})
	}
	return d
}

// Resource managers and their operations.
const (
	managerTransaction, managerHeap = 1, 10
	operationMask                   = 0x70

	heapInsert, heapDelete, heapUpdate, heapTruncate, heapHotUpdate, heapInPlace = 0x00, 0x10, 0x20, 0x30, 0x40, 0x70
	commit, abort, commitPrepared, abortPrepared                                 = 0x00, 0x20, 0x30, 0x40
)

func (s *Scanner) apply(r record) {
	for _, b := range r.blocks {
		if s.catalogOf(b) != 0 && (b.imageSize > 0 || s.pages[b.pageID] == nil) {
			s.pages[b.pageID] = b.rows()
		}
	}
	switch op := r.info & operationMask; {
	case r.manager == managerTransaction && (op == commit || op == abort || op == commitPrepared || op == abortPrepared):
		s.endTransaction(r, op == commit || op == commitPrepared)
	case r.manager != managerHeap:
	case op == heapTruncate: // only with wal_level=logical; the only trace of a partitioned table, which has no file
		for c, database := at(r.main, 12), at(r.main, 0).u32(); len(*c) > 0; {
			if o, ok := s.objects[objectID{database, pgClass, c.u32()}]; ok {
				s.recordChange(r, change{object: o, statement: Truncate, database: database})
			}
		}
	case len(r.blocks) > 0 && s.catalogOf(r.blocks[0]) != 0:
		s.applyToCatalog(r, r.blocks[0])
	case len(r.blocks) > 0 && s.filter != "":
		s.rows.count(r)
	}
}

func (s *Scanner) recordChange(r record, c change) {
	s.uncommitted[r.xid] = append(s.uncommitted[r.xid], c)
}

func (s *Scanner) applyToCatalog(r record, b block) {
	page, catalog := s.pages[b.pageID], s.catalogOf(b)
	switch r.info & operationMask {
	case heapInsert:
		if b.dataSize > 0 {
			page[at(r.main, 0).u16()] = newRow(b.data, nil, 0)
		}
	case heapUpdate, heapHotUpdate:
		old, item := s.pages[r.blocks[len(r.blocks)-1].pageID][at(r.main, 4).u16()], at(r.main, 12).u16()
		if b.dataSize > 0 {
			page[item] = newRow(b.data, old, at(r.main, 7).u8())
		}
		oldClass, newClass := old.class(s.major), page[item].class(s.major)
		if catalog == pgClass {
			s.learnFormerFile(b.database, old)
		}
		if catalog == pgClass && oldClass.table && newClass.table && oldClass.rewrites == 0 &&
			oldClass.file != newClass.file && oldClass.tablespace == newClass.tablespace {
			s.recordChange(r,
				change{object: object{old.name(), oldClass.schema}, statement: Truncate, database: b.database, oid: old.oid()})
		}
	case heapInPlace:
		if catalog == pgDatabase {
			oid := page[at(r.main, 0).u16()].oid()
			s.marked = append(s.marked, oid)
		}
	case heapDelete:
		s.applyDelete(r, objectID{database: b.database, catalog: catalog}, page[at(r.main, 4).u16()])
	}
}

// newRow reads the row of an insert or update. An update may omit a prefix and a suffix that the old row has.
func newRow(data cursor, old row, flags int) row {
	const prefixFromOld, suffixFromOld = 0x20, 0x40
	var prefix, suffix int
	if flags&prefixFromOld != 0 {
		prefix = data.u16()
	}
	if flags&suffixFromOld != 0 {
		suffix = data.u16()
	}
	if prefix+suffix > len(old) {
		return nil
	}
	data.take(4)                       // the info masks
	data.take(data.u8() - tupleHeader) // the null bitmap
	return slices.Concat(old[:prefix], row(data), old[len(old)-suffix:])
}

func (s *Scanner) applyDelete(r record, id objectID, old row) {
	id.oid = old.oid()
	if id.catalog != pgClass && old != nil {
		s.objects[id] = object{name: old.name()}
	}
	switch c := old.class(s.major); {
	case id.catalog == pgDatabase:
		s.recordChange(r, change{statement: DropDatabase, database: id.oid})
	case id.catalog != pgClass:
	case old == nil:
		s.recordChange(r, change{statement: DropUnknown, database: id.database})
	case c.rewrites != 0:
		s.recordChange(r, change{statement: rewrite, oid: c.rewrites})
	case c.table:
		s.learnFormerFile(id.database, old)
		s.recordChange(r, change{object: object{old.name(), c.schema}, statement: DropTable, database: id.database})
	}
}

// endTransaction handles a commit or abort record.
func (s *Scanner) endTransaction(r record, committed bool) {
	const epoch = 946684800e6 // 2000-01-01 in microseconds
	before := moment{time.UnixMicro(epoch + int64(at(r.main, 0).u64()) - 1).UTC(), s.position}
	if before.time.After(s.newest) {
		s.newest = before.time
	}
	s.setBack = max(s.setBack, s.newest.Sub(before.time))
	for _, database := range s.marked {
		s.validUntil[database] = before
	}
	s.marked = nil
	var changes []change
	xids := s.transactions(r)
	defer s.rows.forget(xids)
	for _, xid := range xids {
		changes = append(changes, s.uncommitted[xid]...)
		delete(s.uncommitted, xid)
	}
	if !committed || s.newest.Before(s.since) { // a slow clock may date a later drop before the period
		return
	}
	s.rows.commit(xids, before)
	for _, c := range slices.Compact(slices.Clone(changes)) {
		if c.oid != 0 && slices.Contains(changes, change{statement: rewrite, oid: c.oid}) {
			continue
		}
		c.before = before
		if until, ok := s.validUntil[c.database]; ok && c.statement == DropDatabase {
			c.before = until
		}
		d := s.resolveNames(c)
		unknown := c.statement == DropUnknown || c.database == 0
		if unknown || strings.Contains(strings.ToLower(d.Database+"."+d.Schema+"."+d.Table), s.filter) {
			s.found = append(s.found[max(0, len(s.found)+1-MaxDrops):], c)
		}
	}
}

// transactions returns the transaction and subtransactions that a commit or abort record ends.
func (s *Scanner) transactions(r record) []uint32 {
	const hasInfo, database, subtransactions, files, invalidations, twoPhase, statistics = 0x80, 1, 2, 4, 8, 16, 256
	xids := []uint32{r.xid}
	if r.info&hasInfo == 0 {
		return xids
	}
	c := at(r.main, 8)
	info := c.u32()
	array := func(flag uint32, size int) cursor {
		if info&flag == 0 {
			return nil
		}
		return c.take(int(c.u32()) * size)
	}
	if info&database != 0 {
		c.take(8)
	}
	for list := array(subtransactions, 4); len(list) > 0; {
		xids = append(xids, list.u32())
	}
	array(files, 12)
	if s.major >= 18 {
		array(statistics, 16)
	} else {
		array(statistics, 12)
	}
	array(invalidations, 16)
	if info&twoPhase != 0 {
		xids[0] = c.u32()
	}
	return xids
}
