package engine

import (
	"errors"
	"testing"

	"pgha/internal/base/wal"
	"pgha/internal/ops/restore/selection"
)

func TestFindEarlyEnd(t *testing.T) {
	c := selection.Candidate{WALEnd: 0x7000000}
	for line, want := range map[string]uint64{
		"incorrect resource manager data checksum in record at 0/4000028":                     0x4000028,
		"record with incorrect prev-link 0/0 at 0/4000028":                                    0x4000028,
		"invalid record length at 0/4000028: expected at least 24, got 0":                     0x4000028,
		"invalid magic number 0000 in log segment 000000010000000000000004, offset 8192":      0x4000000,
		"unexpected pageaddr 0/2000000 in WAL segment 000000010000000000000008, LSN 0/800000": 0,
		"invalid record length at 0/8000060: wanted 24, got 0":                                0,
		"consistent recovery state reached at 0/4000028":                                      0,
	} {
		log := "LOG:  " + line + "\nLOG:  redo done at 0/3000028\n"
		got, found := findEarlyEnd(c, TargetNotReachedError{}, log, wal.DefaultSegmentSize)
		if found != (want != 0) || found && got != want {
			t.Errorf("%s: got %x, %v", line, got, found)
		}
		if _, found := findEarlyEnd(c, errors.New("no space"), log, wal.DefaultSegmentSize); found {
			t.Errorf("%s: it counts after another failure", line)
		}
	}
}
