package datacheck

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"
)

func TestParseRelationFile(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		want := relationFile{database: 1 + random.Uint32N(1<<32-1), filenode: random.Uint32(), segment: random.Uint32N(3)}
		dir := fmt.Sprint("base/", want.database)
		switch random.IntN(3) {
		case 0:
			dir, want.database, want.tablespace = "global", 0, globalTablespace
		case 1:
			want.tablespace = random.Uint32()
			dir = fmt.Sprintf("pg_tblspc/%d/PG_17_202406281/%d", want.tablespace, want.database)
		}
		fork := []string{"", "_fsm", "_vm", "_init"}[random.IntN(4)]
		want.relationPath, want.isMainFork = fmt.Sprint(dir, "/", want.filenode), fork == ""
		want.path = want.relationPath + fork + []string{"", ".1", ".2"}[want.segment]
		if got, ok := parseRelationFile(want.path); !ok || got != want {
			t.Fatalf("got %+v, %v, want %+v", got, ok, want)
		}
		at := random.IntN(len(want.path) + 1)
		changed := want.path[:at] + []string{"/", "../", "/..", "\n", "t", "\x00"}[random.IntN(6)] + want.path[at:]
		if _, ok := parseRelationFile(changed); ok {
			t.Fatalf("%q is accepted", changed)
		}
	}
	for _, name := range []string{"global/pg_control", "base/5/t3_16400", "base/5/16400.bak", "base/5/4294967296", "base/5/1.0"} {
		if _, ok := parseRelationFile(name); ok {
			t.Errorf("%q is accepted", name)
		}
	}
}

func TestProbeReadsOnlyRelations(t *testing.T) {
	_, err := Probe(t.Context(), filepath.Join(t.TempDir(), "data"), ProbeRequest{Ranges: []Range{{File: "../1", To: 1}}})
	if err == nil || !strings.Contains(err.Error(), "not the file of a relation") {
		t.Errorf("got %v", err)
	}
}

func TestFindingsAreBounded(t *testing.T) {
	found := Findings{}
	for i := range 4 * MaxFindings {
		found.Add(Finding{Node: "n1", Range: Range{File: fmt.Sprint(i / 2)}}, Finding{Node: "n2"})
	}
	if len(found["n1"]) != MaxFindings || len(found["n2"]) != 1 {
		t.Errorf("n1 has %d findings, and n2 has %d", len(found["n1"]), len(found["n2"]))
	}
}
