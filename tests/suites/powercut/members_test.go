//go:build full && extended

package powercut

import (
	"context"
	"encoding/json"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

var (
	prepareNode = Writes("preparation", "lib/state.json")
	startEtcd   = Writes("etcd", "lib/etcd/member")
)

// TestEveryCutOfInit needs a new host for each cut. The model is loaded afterwards, into a copy of initdb's template.
func TestEveryCutOfInit(t *testing.T) {
	phases := []Phase{
		prepareNode, startEtcd, Writes("initdb", DataDir+"/global/pg_control"), Writes("end of initdb", DataDir+"/base/5/PG_VERSION"),
		Writes("first start", DataDir+"/postmaster.opts"),
	}
	for _, cut := range (Operation{Name: "init", Phases: phases}).Plan(t) {
		t.Run(cut.Name, func(t *testing.T) {
			tr := &Trial{Cluster: clustertest.NewEmpty(t, installed), Cut: cut, Model: new(Model)}
			addHost(t, tr.Cluster, "n1")
			interruptSetup(t, tr, "n1", func(ctx context.Context) error {
				_, err := tr.Init(ctx, "n1", clustertest.TolerantProfile)
				return err
			})
			tr.AwaitStatus(t, "n1", "a primary", func(s api.Status) bool { return s.Leader == "n1" && s.Waiting == "" })
			tr.Repeat(t, "n1", "psql", "-Xc", "SELECT pg_current_xact_id()") // the gate may still be closed
			loadModel(t, tr.Cluster, tr.Model)
			tr.Model.Check(t, "n1")
			if !tr.Hit {
				t.Error("the cut has missed the operation")
			}
		})
	}
}

// interruptSetup repeats the command only if the host had not become a node.
func interruptSetup(t *testing.T, tr *Trial, host string, command func(context.Context) error) {
	t.Helper()
	tr.CutPower(t, host, command)
	if !tr.Boot(t) {
		ctx := clustertest.Within(t, clustertest.Timeout)
		clustertest.Must(t, testbed.Until(ctx, "the repeated command", func() error { return command(ctx) }))
	}
}

var join = Operation{
	Name:   "join",
	Phases: []Phase{prepareNode, startEtcd, copyFiles, copySync, standbyStart},
	Run: func(t *testing.T, tr *Trial) {
		eraseHosts(t, tr, tr.Replica)
		token := requestToken(t, tr, "member", "replace", "--json", tr.Replica)
		interruptSetup(t, tr, tr.Replica, func(ctx context.Context) error {
			_, err := tr.Join(ctx, tr.Replica, token)
			return err
		})
	},
}

var recoverQuorum = Operation{
	Name: "quorum",
	Phases: []Phase{
		Prints("snapshot", "the current state is saved"), Writes("new etcd", "lib/etcd.new/member/wal"),
		Writes("swap", "lib/etcd-generation*"), Prints("promotion", "waiting until PostgreSQL"),
	},
	Run: func(t *testing.T, tr *Trial) {
		eraseHosts(t, tr, tr.Replica, "witness")
		args := []string{"recover", "quorum", "--yes", "--take-over"}
		tr.AwaitStatus(t, tr.Primary, "the loss of quorum", func(s api.Status) bool { return s.Leader == "" })
		tr.CutPower(t, tr.Primary, tr.Command(t, tr.Primary, installed, args...))
		tr.Boot(t)
		ctx := clustertest.Within(t, clustertest.Timeout)
		clustertest.Must(t, testbed.Until(ctx, "the new generation", func() error {
			s, err := tr.Status(ctx, tr.Primary)
			if err == nil && (s.Leader != tr.Primary || len(s.Members) != 1) {
				_, err = tr.Pgha(ctx, tr.Primary, args...)
			}
			return err
		}))
		tr.MustJoin(t, tr.Replica, requestToken(t, tr, "token", "create", "--json"))
		tr.MustJoin(t, "witness", requestToken(t, tr, "token", "create", "--json", "--witness"), "--witness")
	},
}

// eraseHosts replaces nodes with hosts that have only the binary and an empty directory for the tablespace.
func eraseHosts(t *testing.T, tr *Trial, names ...string) {
	t.Helper()
	clustertest.Must(t, tr.PowerOff(names...))
	for _, name := range names {
		clustertest.Must(t, tr.Host(name).PowerOn(t.Context()))
		runAndSync(t, tr.Cluster, name,
			`rm /etc/pgha/pgha.yml; find /var/lib/pgha -mindepth 1 ! -path "$1" ! -path "$1/tables" -delete`, tablespaceDisk)
	}
}

func requestToken(t *testing.T, tr *Trial, args ...string) string {
	t.Helper()
	var answer api.TokenAnswer
	clustertest.Must(t, json.Unmarshal([]byte(tr.Repeat(t, tr.Primary, args...)), &answer))
	return answer.Token
}
