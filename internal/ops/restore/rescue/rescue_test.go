package rescue

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/wal"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/restoretest"
)

func emptyNode(timeline int, lsn uint64) DataNode {
	return DataNode{InService: true, Data: api.DataDirMissing,
		Repository: api.Repository{State: api.RepositoryRestorable, Timeline: timeline, LSN: lsn}}
}

// nodeWithWAL has a repository that ends at 5 on timeline 1, and WAL that ends at lsn.
func nodeWithWAL(data api.DataDirState, lsn uint64) DataNode {
	d := emptyNode(1, 5)
	d.Data, d.Repository.OwnWAL = data, gate.Position{Timeline: 1, LSN: lsn}
	return d
}

// outageOf is seen from n2, after the loss of the primary n1.
func outageOf(n1, n2 DataNode) Outage {
	n1.Name, n2.Name = "n1", "n2"
	return Outage{Self: "n2", LastPrimary: "n1", Nodes: []DataNode{n1, n2}}
}

func TestDecideRescue(t *testing.T) {
	empty, unmounted := emptyNode(1, 5), DataNode{InService: true, Data: api.DataDirUnmounted}
	passive := emptyNode(9, 9)
	passive.Passive = true
	broken := nodeWithWAL(api.DataDirBroken, 8)
	broken.Repository.Continued = broken.Repository.OwnWAL
	stuck := broken
	stuck.Data = api.DataDirPresent
	behind := nodeWithWAL(api.DataDirPresent, 4)
	failing, growing, streamed, unread := nodeWithWAL(api.DataDirPresent, 0), behind, behind, broken
	failing.CannotStart, growing.WALGrows = true, true
	streamed.WAL, unread.Repository = gate.Position{Timeline: 1, LSN: 9}, api.Repository{}
	for name, tc := range map[string]struct {
		n1, n2 DataNode
		want   string // the node, the absent nodes and those that may be newer; or the refusal
	}{
		"equal repositories":                        {empty, empty, "{n1 [] []}"},
		"more WAL":                                  {empty, emptyNode(1, 6), "{n2 [] []}"},
		"a later timeline":                          {empty, emptyNode(2, 4), "{n2 [] []}"},
		"silent":                                    {DataNode{}, empty, "{n2 [n1] [n1]}"},
		"fenced with data":                          {DataNode{Data: api.DataDirPresent}, empty, "{n2 [n1] [n1]}"},
		"fenced without data":                       {DataNode{Data: api.DataDirMissing}, empty, "{n2 [n1] []}"},
		"data that cannot start":                    {failing, empty, "{n1 [] [n1]}"},
		"another disk unmounted":                    {unmounted, empty, "{n2 [n1] [n1]}"},
		"a passive node":                            {passive, empty, "{n2 [] []}"},
		"only a passive node":                       {DataNode{}, passive, "no data node can become the primary"},
		"this disk unmounted":                       {empty, unmounted, "the data disk of n2 is not mounted"},
		"usable data":                               {nodeWithWAL(api.DataDirPresent, 6), empty, "the data on n1 has WAL that"},
		"usable data that is behind":                {empty, behind, "{n1 [] []} must reach 4"},
		"remaining WAL":                             {broken, emptyNode(1, 7), "{n1 [] []}"},
		"remaining WAL after a gap":                 {nodeWithWAL(api.DataDirBroken, 8), empty, "{n1 [] [n1]}"},
		"no remaining WAL":                          {nodeWithWAL(api.DataDirBroken, 0), behind, "{n1 [] [n1]} must reach 4"},
		"between the archive and the remaining WAL": {broken, nodeWithWAL(api.DataDirPresent, 7), "{n1 [] []} must reach 7"},
		"beyond the remaining WAL":                  {broken, streamed, "the data on n2 has WAL that"},
		"a server that never starts":                {stuck, behind, "{n1 [] []} must reach 8"},
		"WAL that still grows":                      {broken, growing, "the data on n2 may have commits"},
		"unreadable WAL":                            {broken, nodeWithWAL(api.DataDirPresent, 0), "the data on n2 may have commits"},
		"a node that is still reading":              {unread, empty, "of n1 could not be checked yet"},
		"a node that doesn't say":                   {DataNode{InService: true, CannotStart: true}, empty, "the data on n1 may have commits"},
	} {
		got, err := Decide(outageOf(tc.n1, tc.n2))
		text := fmt.Sprintf("{%s %v %v} must reach %d; %v", got.Node, got.Absent, got.MayBeNewer, got.MustReach.LSN, err)
		if !strings.Contains(text, tc.want) {
			t.Errorf("%s: got %s, want %s", name, text, tc.want)
		}
	}
}

// The backup is in file 2. Timeline 2 has the files 4 and 5.
func TestDescribeRepository(t *testing.T) {
	for _, size := range []uint64{1 << 20, 16 << 20, 64 << 20} {
		for missing, wantLast := range map[uint32]uint64{0: 5, 5: 4, 4: 3, 3: 2, 2: 0} {
			stored := pgbackrest.Archive{
				Segments: map[wal.Segment]time.Time{}, Forks: map[uint32]wal.Fork{2: {Parent: 1, LSN: 4 * size}},
			}
			for file := uint32(2); file <= 5; file++ {
				if file != missing {
					stored.Segments[wal.Segment{Timeline: file / 2, File: file}] = time.Unix(int64(file), 0)
				}
			}
			first := wal.Segment{Timeline: 1, File: 2}
			e := restoretest.ListOnlyRepository{
				Backups:  []pgbackrest.Backup{{Repo: 1, From: first, To: first, StopLSN: 2*size + 99, Archive: "15-1"}},
				Archives: map[string]pgbackrest.Archive{"15-1": stored},
			}
			got := describeRepository(selection.Selector{}.Plan(t.Context(), e, target.Target{ArchiveEnd: true}))
			reaches := got.LSN == (wantLast+1)*size && got.Until.Unix() == int64(wantLast) && got.Timeline == int(wantLast/2)
			if (wantLast == 0 && got.State != api.RepositoryEmpty) || (wantLast != 0 && !reaches) {
				t.Errorf("files of %d bytes, without file %d: %+v", size, missing, got)
			}
		}
	}
}

func TestRescueChecksItsPremises(t *testing.T) {
	at := func(lsn uint64) gate.Position { return gate.Position{Timeline: 1, LSN: lsn} }
	withUsableData := Rescue{MustReach: at(7), Traces: PrimaryTraces{Acked: 3}}
	for name, tc := range map[string]struct {
		Rescue
		reach, acked uint64
		isRefused    bool
	}{
		"unchanged":              {withUsableData, 7, 3, false},
		"less WAL than reported": {withUsableData, 6, 3, true},
		"a node has served":      {withUsableData, 7, 4, true},
		"nothing to lose":        {Rescue{}, 1, 4, false},
	} {
		if err := tc.checkPremises(at(tc.reach), PrimaryTraces{Acked: tc.acked}); (err != nil) != tc.isRefused {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestOutageIsReadFromReports(t *testing.T) {
	running := gate.Position{Timeline: 1, LSN: 9}
	reports := map[string]api.Report{
		"n1": {DataDir: api.DataDir{State: api.DataDirBroken}},
		"n2": {Gate: &api.GateReport{Status: gate.Status{WAL: running, WALGrows: true}}},
	}
	if !isStillReading(reports) {
		t.Error("n1 has not described its repository, and is not awaited")
	}
	w := node.World{Members: []cluster.Member{{Name: "n2", Role: cluster.RoleData}}}
	if d := DescribeOutage("n1", w, reports).Nodes[0]; d.WAL != running || !d.WALGrows || !d.MayHaveUsableData() {
		t.Errorf("n2 is described as %+v", d)
	}
}

func TestOnlyOwnWALIsReplayed(t *testing.T) {
	for operation, want := range map[patroni.Operation]bool{"": true, "replay": true, patroni.OperationRestore: false} {
		if got := hasOwnWAL(patroni.DataDirInfo{Unfinished: operation}); got != want {
			t.Errorf("with the marker %q: %t", operation, got)
		}
	}
}
