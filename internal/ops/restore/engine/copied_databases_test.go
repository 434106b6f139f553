package engine

import (
	"slices"
	"testing"
	"time"
)

func TestFindNewDatabases(t *testing.T) {
	early, late := time.Unix(1, 0), time.Unix(2, 0)
	before := map[string]time.Time{"base/1": early, "base/20": early, "base/30": early, "base/40": early}
	after := map[string]time.Time{
		"base/1": early, "base/pgsql_tmp": {},
		"base/20":                late,  // moved away and back
		"pg_tblspc/7/PG_17_1/30": early, // moved
		"base/50":                late, "pg_tblspc/7/PG_17_1/50": late,
	}
	if got := findNewDatabases(before, after); !slices.Equal(got, []uint32{20, 30, 50}) {
		t.Errorf("got %v", got)
	}
}
