package drops

import (
	"strings"
	"testing"
	"time"
)

func TestCountingIsBounded(t *testing.T) {
	s := NewScanner(17, time.Time{}, "orders")
	s.addTable(tableID{5, firstUserOID}, table{object: object{"orders", publicSchema}})
	s.rows.tables.owners[fileID{5, firstUserOID}] = firstUserOID
	update := func(xid, file uint32) {
		s.apply(record{xid: xid, manager: managerHeap, info: heapHotUpdate, blocks: []block{{pageID: pageID{database: 5, file: file}}}})
	}
	var subtransactions []uint32
	for i := range uint32(maxOpenCounts + 10) {
		subtransactions = append(subtransactions, 2*i)
		update(2*i, firstUserOID)
	}
	s.rows.commit(subtransactions, moment{})
	s.rows.forget(subtransactions)
	for i := range uint32(2 * maxRankings) {
		update(i, firstUserOID)
		update(i, firstUserOID+1+i)
		s.position++
		s.apply(record{xid: i, manager: managerTransaction, info: commit})
	}
	if len(s.rows.open) > 0 || s.rows.openCounts != 0 || len(s.rows.largest) > maxRankings {
		t.Errorf("%d open transactions with %d counts, and %d rankings", len(s.rows.open), s.rows.openCounts, len(s.rows.largest))
	}
	all, complete := s.RowChanges()
	if complete || len(all) != MaxRowChanges {
		t.Fatalf("%d changes, complete: %t", len(all), complete)
	}
	if got := all[0]; got.Updated != maxOpenCounts || !got.MoreIDs || strings.Count(got.UpdatedBy, ",") != MaxIDRanges-1 {
		t.Errorf("the largest is %+v", got)
	}
}
