package programs

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"pgha/internal/base/poll"
	"pgha/internal/gate"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/supervisor"
	"pgha/tests/kit/must"
	"pgha/tests/kit/testetcd"
)

func TestDecideSetAside(t *testing.T) {
	good := setAsideObservation{self: "n2", primary: "n1", leader: "n1", dir: "/data/pg",
		info: patroni.DataDirInfo{State: patroni.DataDirValid}, need: 100 << 20, free: 250<<20 + 1, total: 1000 << 20}
	for name, tc := range map[string]struct {
		change  func(*setAsideObservation)
		wantErr string
	}{
		"a replica":                {},
		"no data":                  {change: func(o *setAsideObservation) { o.info.State, o.free = patroni.DataDirEmpty, 0 }},
		"half a copy":              {change: func(o *setAsideObservation) { o.info.State = patroni.DataDirPartial }},
		"the gate's owner":         {change: func(o *setAsideObservation) { o.owner = true }, wantErr: "is the primary"},
		"the leader key's holder":  {change: func(o *setAsideObservation) { o.leader = "n2" }, wantErr: "is the primary"},
		"another primary than his": {change: func(o *setAsideObservation) { o.leader = "n3" }, wantErr: "no primary n1"},
		"no primary":               {change: func(o *setAsideObservation) { o.leader = "" }, wantErr: "no primary n1"},
		"tablespaces":              {change: func(o *setAsideObservation) { o.info.HasTablespaces = true }},
		"a full tablespace":        {change: func(o *setAsideObservation) { o.tablespaceObstacle = syscall.ENOSPC }, wantErr: "--discard"},
		"a read-only parent": {change: func(o *setAsideObservation) { o.parentReadOnly, o.mountPoint = true, true },
			wantErr: "ReadWritePaths=/data under"},
		"a mount point": {change: func(o *setAsideObservation) { o.mountPoint = true },
			wantErr: "/data/pg is a mount point: repeat with --discard"},
		"nothing to move": {change: func(o *setAsideObservation) { o.info.State, o.parentReadOnly = patroni.DataDirEmpty, true }},
		"discarded where it is": {change: func(o *setAsideObservation) {
			o.discard, o.info.HasTablespaces, o.parentReadOnly, o.mountPoint, o.free = true, true, true, true, 0
		}},
		"the gate's owner's, discarded": {change: func(o *setAsideObservation) { o.discard, o.owner = true, true },
			wantErr: "is the primary"},
		"without a primary, discarded": {change: func(o *setAsideObservation) { o.discard, o.leader = true, "" },
			wantErr: "no primary n1"},
		"too little free space": {change: func(o *setAsideObservation) { o.free-- },
			wantErr: "in /data: the copy takes 100.0 MB and must leave 150.0 MB free"},
	} {
		o := good
		if tc.change != nil {
			tc.change(&o)
		}
		t.Run(name, func(t *testing.T) {
			if err := decideSetAside(o); (err == nil) != (tc.wantErr == "") || err != nil && !strings.Contains(err.Error(), tc.wantErr) {
				t.Errorf("error %v, want a refusal with %q", err, tc.wantErr)
			}
		})
	}
}

// Patroni may have failed permanently because of data that has since been moved away.
func TestSetAsideResetsFailedPatroni(t *testing.T) {
	ps := newTestManager(t)
	dir := t.TempDir()
	ps.n.Config.Postgres.DataDir = filepath.Join(dir, "data")
	ps.n.SetWorld(node.World{View: patroni.ClusterView{Leader: "n2"}})
	var err error
	ps.Patroni, err = supervisor.New(supervisor.Spec{
		Name: "patroni", Path: "/bin/false", Marker: t.Name(), RunDir: dir,
		LogFile: filepath.Join(dir, "log"), LogMax: logMax, LogKeep: logKeep,
		Exit: func(supervisor.ExitStatus) supervisor.Verdict { return supervisor.VerdictStop("other data") },
	}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if err := ps.Patroni.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	for ps.Patroni.Status().State != supervisor.Failed {
		if !poll.Sleep(t.Context(), time.Millisecond) {
			t.Fatal("it does not end")
		}
	}
	if path, err := ps.SetAside(t.Context(), 0, "n2"); path != "" || err != nil {
		t.Fatalf("%q, %v", path, err)
	}
	if st := ps.Patroni.Status().State; st != supervisor.Stopped {
		t.Errorf("it is %s, and the reconciler does not start it", st)
	}
}

// The cached view may be older than a promotion that happens while PostgreSQL stops.
func TestDiscardRereadsPrimary(t *testing.T) {
	m, c := newTestManager(t), testetcd.New(t)
	m.n.SetEtcd(c, nil)
	m.n.SetWorld(node.World{View: patroni.ClusterView{Leader: "n2"}})
	m.n.Config.Postgres.DataDir = t.TempDir()
	var err error
	m.Patroni, err = supervisor.New(supervisor.Spec{
		Name: "patroni", Path: "/bin/false", Marker: t.Name(), RunDir: m.n.Paths.Run,
		LogFile: filepath.Join(m.n.Paths.Log, "log"), LogMax: logMax, LogKeep: logKeep,
	}, m.n.Log)
	must.Succeed(t, err)
	for _, tc := range []struct {
		owner, leader string
		kept          bool
	}{{"n1", "n2", true}, {"n2", "n1", true}, {"n2", "n2", false}} {
		table := filepath.Join(m.n.Config.Postgres.DataDir, "table")
		writeFile(t, table, "rows")
		testetcd.Put(t, c, m.n.GateKey(), gate.Record{Owner: tc.owner, PromiseMS: 1, State: gate.Open}.Encode())
		testetcd.Put(t, c, patroni.Prefix(m.n.Config.Cluster)+patroni.KeyLeader, tc.leader)
		refusal := m.Discard(t.Context(), "n2")
		if _, err := os.Stat(table); (err == nil) != tc.kept || (refusal != nil) != tc.kept {
			t.Errorf("%+v: %v; the table: %v", tc, refusal, err)
		}
	}
}
