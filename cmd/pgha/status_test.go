package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// healthyStatus returns the status of a healthy three-node cluster.
func healthyStatus() api.Status {
	member := func(name, addr string, role cluster.NodeRole) api.MemberStatus {
		return api.MemberStatus{Name: name, Addr: netip.MustParseAddr(addr), Role: role, Reachable: true, Etcd: "voter"}
	}
	n1, n2, w :=
		member("n1", "10.0.0.1", cluster.RoleData), member("n2", "10.0.0.2", cluster.RoleData), member("w", "10.0.0.3", cluster.RoleWitness)
	n1.Postgres, n1.State, n1.Timeline = "primary", "running", 2
	n2.Postgres, n2.State, n2.Timeline, n2.Sync, n2.LagBytes = "replica", "streaming", 2, true, 2048
	w.LagBytes, w.EtcdLeader = -1, true
	return api.Status{
		Cluster: "shop", ClusterID: "0b3e", SeenBy: "n1", Leader: "n1", Members: []api.MemberStatus{n1, n2, w},
		Promise:   api.Promise{Mode: "sync", Holds: true, Text: "synchronous: every acknowledged commit is on n1 and n2"},
		ReadWrite: []string{"10.0.0.1:5432", "10.0.0.2:5432"}, ReadOnly: []string{"10.0.0.1:5433", "10.0.0.2:5433"},
		Health: api.Healthy, Survives: true, Verdict: "the loss of any one node is survivable now",
	}
}

func TestPrintStatus(t *testing.T) {
	for _, tc := range []struct {
		name   string
		change func(*api.Status)
		want   string
	}{
		{"healthy", func(*api.Status) {}, `
HEALTHY: the loss of any one node is survivable now
Data: synchronous: every acknowledged commit is on n1 and n2

Cluster  shop (0b3e), seen by n1
Backups  none: pgha backup on enables them, on the data nodes' disks or off-site
Verified n1 not yet, n2 not yet

MEMBER  ADDRESS   ROLE            STATE      TL  LAG     ETCD            CERTIFICATE EXPIRES
n1      10.0.0.1  primary         running    2   -       voter           -
n2      10.0.0.2  replica (sync)  streaming  2   2.0 KB  voter           -
w       10.0.0.3  witness         running    -   -       voter (leader)  -

Read-write  10.0.0.1:5432  10.0.0.2:5432
Read-only   10.0.0.1:5433  10.0.0.2:5433
`},
		{"two nodes, no witness", func(s *api.Status) {
			s.Members = s.Members[:2]
			s.Members[0].EtcdLeader, s.Members[1].Etcd, s.Members[1].LagBytes = true, "learner", 0
			s.Health, s.Verdict = api.Degraded, "the loss of n1 is not covered: it is the only node that votes"
			s.ToDo = []string{"automatic failover is off: add a witness (pgha token create --witness)"}
		}, `
DEGRADED: the loss of n1 is not covered: it is the only node that votes
Data: synchronous: every acknowledged commit is on n1 and n2
  -> automatic failover is off: add a witness (pgha token create --witness)

Cluster  shop (0b3e), seen by n1
Backups  none: pgha backup on enables them, on the data nodes' disks or off-site
Verified n1 not yet, n2 not yet

MEMBER  ADDRESS   ROLE            STATE      TL  LAG  ETCD            CERTIFICATE EXPIRES
n1      10.0.0.1  primary         running    2   -    voter (leader)  -
n2      10.0.0.2  replica (sync)  streaming  2   0 B  learner         -

Read-write  10.0.0.1:5432  10.0.0.2:5432
Read-only   10.0.0.1:5433  10.0.0.2:5433
`},
		{"names that would steer a terminal", func(s *api.Status) {
			s.Members = nil
			s.Promise.Text += "; 1 unlogged table is empty: a\n  -> b\x1b[2J"
			s.ToDo = []string{"n2: database a\n  -> b\x1b[2J"}
		}, `
HEALTHY: the loss of any one node is survivable now
Data: synchronous: every acknowledged commit is on n1 and n2; 1 unlogged table is empty: a   -> b [2J
  -> n2: database a   -> b [2J

Cluster  shop (0b3e), seen by n1
Backups  none: pgha backup on enables them, on the data nodes' disks or off-site

MEMBER  ADDRESS  ROLE  STATE  TL  LAG  ETCD  CERTIFICATE EXPIRES

Read-write  10.0.0.1:5432  10.0.0.2:5432
Read-only   10.0.0.1:5433  10.0.0.2:5433
`},
		{"the primary is down", func(s *api.Status) {
			n1 := &s.Members[0]
			n1.Reachable, n1.Postgres, n1.State, n1.LagBytes = false, "", "", -1
			s.Members[1].Sync, s.Members[1].LagBytes = false, -1
			s.SeenBy, s.Leader, s.Health = "n2", "", api.NoLeader
			s.Promise.Text, s.Verdict, s.ToDo =
				"synchronous; there is no primary now", "there is no primary: clients cannot write", []string{"first", "second"}
		}, `
NO LEADER: there is no primary: clients cannot write
Data: synchronous; there is no primary now
  -> first
  -> second

Cluster  shop (0b3e), seen by n2

MEMBER  ADDRESS   ROLE     STATE        TL  LAG      ETCD            CERTIFICATE EXPIRES
n1      10.0.0.1  -        UNREACHABLE  2   unknown  voter (down)    -
n2      10.0.0.2  replica  streaming    2   unknown  voter           -
w       10.0.0.3  witness  running      -   -        voter (leader)  -

Read-write  10.0.0.1:5432 (unreachable)  10.0.0.2:5432
Read-only   10.0.0.1:5433 (unreachable)  10.0.0.2:5433
`},
		{"the primary's pgha is down", func(s *api.Status) {
			s.Members[0].Reachable, s.Members[0].State, s.Members[0].LagBytes = false, "", -1
			s.Health, s.Verdict = api.Degraded, "x"
		}, `
DEGRADED: x
Data: synchronous: every acknowledged commit is on n1 and n2

Cluster  shop (0b3e), seen by n1
Backups  none: pgha backup on enables them, on the data nodes' disks or off-site
Verified n1 not yet, n2 not yet

MEMBER  ADDRESS   ROLE            STATE      TL  LAG     ETCD            CERTIFICATE EXPIRES
n1      10.0.0.1  primary         PGHA DOWN  2   -       voter (down)    -
n2      10.0.0.2  replica (sync)  streaming  2   2.0 KB  voter           -
w       10.0.0.3  witness         running    -   -       voter (leader)  -

Read-write  10.0.0.1:5432  10.0.0.2:5432
Read-only   10.0.0.1:5433  10.0.0.2:5433
`},
		{"starting, and another joins", func(s *api.Status) {
			s.Members = append(s.Members[:1], api.MemberStatus{
				Name: "n2", Addr: netip.MustParseAddr("10.0.0.2"), Role: cluster.RoleData,
				LagBytes: -1, Etcd: "none", Waiting: "it has not finished joining",
			})
			s.Members[0] = api.MemberStatus{Name: "n1", Addr: netip.MustParseAddr("10.0.0.1"),
				Role: cluster.RoleData, Reachable: true, LagBytes: -1, Etcd: "voter"}
			s.Health, s.Verdict, s.Waiting, s.Promise.Text =
				api.Unknown, "this node cannot read the cluster's state", "waiting for etcd", "p"
		}, `
UNKNOWN: this node cannot read the cluster's state
Data: p
This node is starting: waiting for etcd

Cluster  shop (0b3e), seen by n1

MEMBER  ADDRESS   ROLE  STATE     TL  LAG      ETCD   CERTIFICATE EXPIRES
n1      10.0.0.1  -     starting  -   unknown  voter  -
n2      10.0.0.2  -     joining   -   unknown  none   -

Read-write  10.0.0.1:5432  10.0.0.2:5432
Read-only   10.0.0.1:5433  10.0.0.2:5433
`},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := healthyStatus()
			tc.change(&s)
			var b bytes.Buffer
			printStatus(&b, s, true)
			if diff := cmp.Diff(strings.TrimPrefix(tc.want, "\n"), b.String()); diff != "" {
				t.Errorf("status (-want +got):\n%s", diff)
			}
		})
	}
}

func TestShowOfflineStatus(t *testing.T) {
	state := config.State{ClusterID: "0b3e", ClusterName: "shop", Node: "n1", Role: cluster.RoleWitness, Phase: config.PhaseReady}
	cfg := config.Default()
	cfg.Cluster, cfg.Name, cfg.Address = "shop", "n1", netip.MustParseAddr("10.0.0.1")
	cfg.Role = state.Role // needs no programs of this machine
	damaged := "state.json"
	if os.Geteuid() != 0 {
		damaged = "sudo pgha status" // only root sees why the state is unreadable
	}
	for _, tc := range []struct {
		name       string
		writeFiles func(p config.Paths) error
		cause      error
		want       []string
	}{
		{"no node", func(config.Paths) error { return nil }, api.ErrNotRunning, []string{"pgha init", "pgha join TOKEN"}},
		{"a node", func(p config.Paths) error {
			oldError := `{"level":"ERROR","msg":"problem","component":"pgha","err":"unrelated"}` + "\n"
			return errors.Join(state.Save(p), cfg.Save(p.Config()), os.WriteFile(p.DaemonLog(), []byte(oldError), 0o600))
		}, api.ErrNotRunning,
			[]string{`pgha is not running on this host, which is the witness node "n1" of cluster "shop"`,
				"it cannot start: ", "ask another node"}},
		{"a node that cannot read its configuration", func(p config.Paths) error {
			return errors.Join(state.Save(p), os.WriteFile(p.Config(), []byte("name: n1\nnmae: n1\n"), 0o600))
		}, api.ErrNotRunning, []string{"it cannot start: ", `pgha.yml:2: key "nmae": there is no such key`}},
		{"a damaged state", func(p config.Paths) error { return os.WriteFile(p.State(), []byte("{"), 0o600) },
			api.ErrNotRunning, []string{damaged}},
		{"a daemon that does not answer", func(p config.Paths) error { return state.Save(p) },
			errors.Join(errors.New("get"), context.DeadlineExceeded),
			[]string{"pgha is running on this host but does not answer", "pgha logs", "ask another node"}},
		{"an unknown trouble", func(p config.Paths) error { return state.Save(p) }, errors.New("it hangs"), []string{"it hangs"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			dir := t.TempDir()
			p := config.Paths{Etc: dir, Lib: dir, Run: dir, Log: dir}
			if err := tc.writeFiles(p); err != nil {
				t.Fatal(err)
			}
			for _, asJSON := range []bool{false, true} {
				var err error
				out, stderr := captureOutput(t, "", func() { err = showOfflineStatus(t.Context(), os.Stdout, p, asJSON, tc.cause) })
				var exit exitError
				if !errors.As(err, &exit) || exit.code != 3 || exit.err != nil || stderr != "" {
					t.Errorf("exit %v, standard error %q", err, stderr)
				}
				if asJSON {
					var v struct {
						Health  string   `json:"health"`
						Verdict string   `json:"verdict"`
						ToDo    []string `json:"to_do"`
					}
					if err := json.Unmarshal([]byte(out), &v); err != nil || v.Health != "unknown" || v.ToDo == nil {
						t.Errorf("JSON %q: %v", out, err)
					}
					out = v.Verdict + strings.Join(v.ToDo, "\n")
				}
				if strings.Contains(out, "unrelated") {
					t.Errorf("status quotes the log: %s", out)
				}
				for _, want := range tc.want {
					if !strings.Contains(out, want) {
						t.Errorf("status says %q, not %q", out, want)
					}
				}
			}
		})
	}
}

func TestShowStatusWithoutDaemon(t *testing.T) {
	dir := t.TempDir()
	var err error
	out, _ := captureOutput(t, "", func() {
		err = showStatus(t.Context(), os.Stdout, config.Paths{Etc: dir, Lib: dir, Run: filepath.Join(dir, "none"), Log: dir},
			false, false)
	})
	var exit exitError
	if !errors.As(err, &exit) || exit.code != 3 || !strings.Contains(out, "not a node") {
		t.Errorf("exit %v, %q", err, out)
	}
}
