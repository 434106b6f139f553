package member

import (
	"errors"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/datacheck"
)

func TestDecideLeave(t *testing.T) {
	for _, tc := range []struct {
		name   string
		o      leaveObservation
		ok     bool
		reason string // substring
	}{
		{"the last node", leaveObservation{members: 1, voters: 1, reachableVoters: 1, voter: true, leader: true},
			true, "removing it deletes the cluster"},
		{"the only voter of two", leaveObservation{members: 2, voters: 1, reachableVoters: 1, voter: true, leader: true, successor: "yes"},
			false, "only node that votes"},
		{"the active site's last data node", leaveObservation{members: 2, data: true, lastInSite: true}, false, "pgha site move"},
		{"the learner of two", leaveObservation{members: 2, voters: 1, reachableVoters: 1}, true, ""},
		{"a learner whose voter is away", leaveObservation{members: 3, voters: 2, reachableVoters: 0}, true, ""},
		{"a voter of three", leaveObservation{members: 3, voters: 3, reachableVoters: 3, voter: true}, false,
			"2 votes would remain, and the loss of either half of an even number stops the cluster: replace the node with pgha member replace, add one first"},
		{"a voter of three, knowingly",
			leaveObservation{members: 3, voters: 3, reachableVoters: 3, voter: true, allowEven: true}, true, ""},
		{"a voter of three, with a learner for its place",
			leaveObservation{members: 4, voters: 3, reachableVoters: 3, voter: true, learners: 1}, true, ""},
		{"a voter of three, one away", leaveObservation{members: 3, voters: 3, reachableVoters: 2, voter: true},
			false, "only 2 of 3 votes are present"},
		{"a voter of two", leaveObservation{members: 2, voters: 2, reachableVoters: 2, voter: true}, true, ""},
		{"a voter of two, the other away", leaveObservation{members: 2, voters: 2, reachableVoters: 1, voter: true},
			false, "only 1 of 2 votes are present"},
		{"a voter of five", leaveObservation{members: 5, voters: 5, reachableVoters: 5, voter: true}, false, "4 votes would remain"},
		{"a voter of five, one away", leaveObservation{members: 5, voters: 5, reachableVoters: 4, voter: true, allowEven: true}, true, ""},
		{"a voter of five, two away", leaveObservation{members: 5, voters: 5, reachableVoters: 3, voter: true}, false, "only 3 of 5"},
		{"a dead voter of three", leaveObservation{members: 3, voters: 3, reachableVoters: 2, voter: true, unreachable: true},
			false, "pgha member replace, or accept it"},
		{"a dead voter of three, knowingly",
			leaveObservation{members: 3, voters: 3, reachableVoters: 2, voter: true, unreachable: true, allowEven: true}, true, ""},
		{"a dead voter of three, another away", leaveObservation{members: 3, voters: 3, reachableVoters: 1, voter: true, unreachable: true},
			false, "only 1 of 3"},
		{"a dead voter of two", leaveObservation{members: 2, voters: 2, reachableVoters: 1, voter: true, unreachable: true}, true, ""},
		{"a dead learner", leaveObservation{members: 2, voters: 1, reachableVoters: 1, unreachable: true}, true, ""},
		{"the primary with a successor", leaveObservation{members: 3, voters: 3, reachableVoters: 3, voter: true,
			leader: true, successor: "yes", allowEven: true, data: true, copies: 1}, true, ""},
		{"the last data node with data", leaveObservation{members: 3, voters: 3, reachableVoters: 3,
			voter: true, data: true, allowEven: true}, false, "last data node with data"},
		{"a data node while there is no primary", leaveObservation{members: 3, voters: 3, reachableVoters: 3, voter: true,
			data: true, copies: 1, noPrimary: true, allowEven: true}, false, "there is no primary now"},
		{"a witness while there is no primary",
			leaveObservation{members: 3, voters: 3, reachableVoters: 3, voter: true, noPrimary: true, allowEven: true}, true, ""},
		{"the host of a restore", leaveObservation{members: 3, voters: 3, reachableVoters: 2, voter: true, unreachable: true,
			data: true, copies: 1, noPrimary: true, lostInRestore: true, allowEven: true}, true, ""},
		{"the host of a restore, and 2 voters", leaveObservation{members: 3, voters: 3, reachableVoters: 2, voter: true, unreachable: true,
			data: true, copies: 1, noPrimary: true, lostInRestore: true}, false, "stops the cluster: accept it with --allow-even"},
		{"the host of a restore, and nobody else has data", leaveObservation{members: 3, voters: 3, reachableVoters: 2, voter: true,
			unreachable: true, data: true, noPrimary: true, lostInRestore: true, allowEven: true}, false, "last data node with data"},
		{"the primary without one", leaveObservation{members: 3, voters: 3, reachableVoters: 3, voter: true, leader: true,
			noSuccessorReason: "n2 is not in sync yet"}, false, "no replica can take over: n2 is not in sync yet"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			ok, reason := decideLeave(tc.o)
			if ok != tc.ok || !strings.Contains(reason, tc.reason) || !ok && reason == "" {
				t.Errorf("decideLeave = %v, %q, want %v, %q", ok, reason, tc.ok, tc.reason)
			}
		})
	}
}

// Removing a node whose etcd is down costs no vote, even if its pgha responds.
func TestObserveLeave(t *testing.T) {
	voter := func(name, etcdDown string) api.MemberStatus {
		return api.MemberStatus{Name: name, Reachable: true, Etcd: api.EtcdVoter, EtcdAway: etcdDown}
	}
	s := api.Status{Members: []api.MemberStatus{voter("n1", ""), voter("n2", ""), voter("w", api.EtcdStopped)}}
	for name, want := range map[string]string{"w": "", "n2": "only 2 of 3 votes are present"} {
		if got := quorumBlocker(observeLeave(node.World{}, s, name)); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("without %s: %q, want %q", name, got, want)
		}
	}
	for _, etcd := range []string{api.EtcdLearner, api.EtcdNone} {
		s.Members = []api.MemberStatus{voter("n1", ""), {Name: "n2", Reachable: true, Etcd: etcd}}
		if observeLeave(node.World{}, s, "n2").unreachable {
			t.Errorf("a node that answers counts as gone: its etcd is %s", etcd)
		}
	}
}

// An unreachable restore host can be removed: the other nodes have the pre-restore data.
func TestObserveNodeLostInRestore(t *testing.T) {
	for _, tc := range []struct {
		name      string
		restoring *api.Restoring
		reachable bool
		restored  bool
		copies    int
	}{
		{"its host is lost", &api.Restoring{Node: "n1"}, false, true, 1},
		{"it answers", &api.Restoring{Node: "n1"}, true, false, 1},
		{"it serves", &api.Restoring{Node: "n1", Serves: true}, false, false, 0},
		{"it is on another", &api.Restoring{Node: "n2"}, false, false, 0},
		{"there is none", nil, false, false, 0},
	} {
		s := api.Status{Members: []api.MemberStatus{{Name: "n1", Role: cluster.RoleData, Reachable: tc.reachable},
			{Name: "n2", Role: cluster.RoleData, Reachable: true}}}
		if o := observeLeave(node.World{Restoring: tc.restoring}, s, "n1"); o.lostInRestore != tc.restored || o.copies != tc.copies {
			t.Errorf("%s: restored %t with %d copies", tc.name, o.lostInRestore, o.copies)
		}
	}
}

func TestDecideRemove(t *testing.T) {
	known := []string{"n1", "n2", "w"}
	three := leaveObservation{members: 3, voters: 3, reachableVoters: 3, voter: true, allowEven: true}
	dead := three
	dead.reachableVoters, dead.unreachable = 2, true
	with := func(o leaveObservation, change func(*leaveObservation)) leaveObservation {
		change(&o)
		return o
	}
	for _, tc := range []struct {
		name     string
		o        removeObservation
		want     error
		wantText string
	}{
		{"unknown", removeObservation{name: "n9", known: known}, cluster.ErrBadRequest, `there is no node "n9": the cluster has n1, n2, w`},
		{"this node", removeObservation{leaveObservation: three, name: "n1", known: known, self: true},
			cluster.ErrBadRequest, "pgha leave"},
		{"the witness", removeObservation{leaveObservation: with(three, func(o *leaveObservation) { o.allowEven = false }), name: "w",
			known: known}, cluster.ErrConflict, "w cannot be removed: 2 votes would remain"},
		{"the witness, knowingly", removeObservation{leaveObservation: three, name: "w", known: known}, nil, ""},
		{"a dead node", removeObservation{leaveObservation: dead, name: "w", known: known}, nil, ""},
		{"a dead node, and another", removeObservation{leaveObservation: with(dead, func(o *leaveObservation) { o.reachableVoters = 1 }),
			name: "w", known: known}, cluster.ErrConflict, "only 1 of 3 votes"},
		{"the only voter", removeObservation{leaveObservation: leaveObservation{members: 2, voters: 1, reachableVoters: 1, voter: true},
			name: "n2", known: known}, cluster.ErrConflict, "only node that votes"},
		{"the primary that nobody can replace",
			removeObservation{leaveObservation: with(three, func(o *leaveObservation) {
				o.data, o.leader, o.noSuccessorReason = true, true, "n2 is not in sync yet"
			}), name: "n1", known: known},
			cluster.ErrConflict,
			"no replica can take over: n2 is not in sync yet"},
		{"the last data", removeObservation{leaveObservation: with(dead, func(o *leaveObservation) { o.data = true }),
			name: "n1", known: known}, cluster.ErrConflict, "last data node with data"},
		{"a join that has not finished",
			removeObservation{leaveObservation: leaveObservation{members: 4, voters: 3, reachableVoters: 1, data: true},
				name: "n2", known: known, joining: true}, nil, ""},
		{"what is left of a voter",
			removeObservation{leaveObservation: leaveObservation{members: 4, voters: 4, reachableVoters: 3, voter: true, unreachable: true},
				name: "ghost", known: known, orphan: true}, nil, ""},
		{"what is left of a voter, of three",
			removeObservation{leaveObservation: leaveObservation{members: 3, voters: 3, reachableVoters: 2, voter: true, unreachable: true},
				name: "ghost", known: known, orphan: true}, cluster.ErrConflict, "--allow-even"},
	} {
		t.Run(tc.name, func(t *testing.T) { checkDecision(t, decideRemove(tc.o), tc.want, tc.wantText) })
	}
}

func checkDecision(t *testing.T, err, want error, wantText string) {
	t.Helper()
	if want == nil && err != nil || want != nil && (!errors.Is(err, want) || !strings.Contains(err.Error(), wantText)) {
		t.Errorf("decided %v, want %q", err, wantText)
	}
}

func TestDecideReplace(t *testing.T) {
	ok := replaceObservation{
		leaveObservation: leaveObservation{members: 3, voters: 3, reachableVoters: 2,
			voter: true, unreachable: true, data: true, copies: 1},
		name: "n2", known: []string{"n1", "n2", "w"}, role: cluster.RoleData,
	}
	for _, tc := range []struct {
		name     string
		change   func(*replaceObservation)
		want     error
		wantText string
	}{
		{"a dead replica", func(*replaceObservation) {}, nil, ""},
		{"a dead witness", func(o *replaceObservation) {
			o.role, o.newRole, o.data, o.copies = cluster.RoleWitness, cluster.RoleWitness, false, 0
		}, nil, ""},
		{"a dead learner", func(o *replaceObservation) { o.voter, o.voters, o.reachableVoters = false, 1, 1 }, nil, ""},
		{"unknown", func(o *replaceObservation) { o.name = "n9" }, cluster.ErrBadRequest, "the cluster has n1, n2, w"},
		{"this node", func(o *replaceObservation) { o.self = true }, cluster.ErrBadRequest, "another one"},
		{"by another kind", func(o *replaceObservation) { o.newRole = cluster.RoleWitness }, cluster.ErrBadRequest, "n2 is a data node"},
		{"it answers", func(o *replaceObservation) { o.reachable = true }, cluster.ErrConflict,
			"n2 cannot be replaced: it is still running"},
		{"the primary still", func(o *replaceObservation) { o.owner = true }, cluster.ErrConflict, "wait until a replica has taken over"},
		{"a restore has not ended on it", func(o *replaceObservation) { o.lostInRestore, o.owner, o.noPrimary = true, true, true },
			cluster.ErrConflict, "pgha member remove n2 --allow-even, then pgha restore undo"},
		{"joining", func(o *replaceObservation) { o.joining = true }, cluster.ErrConflict, "pgha member remove n2"},
		{"no quorum without it", func(o *replaceObservation) { o.reachableVoters = 1 }, cluster.ErrConflict, "only 1 of 3 votes"},
		{"the only copy", func(o *replaceObservation) { o.copies = 0 }, cluster.ErrConflict, "no other data node"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			o := ok
			tc.change(&o)
			checkDecision(t, decideReplace(o), tc.want, tc.wantText)
		})
	}
}

func TestLastIntactDataStays(t *testing.T) {
	broken := api.MemberStatus{DataDir: api.DataDir{State: api.DataDirBroken}}
	damaged := api.MemberStatus{Data: api.DataState{Damage: []datacheck.Finding{{Fault: datacheck.MissingFile}}}}
	for name, c := range map[string]struct {
		primary, leaving  api.MemberStatus
		isLost, isRefused bool
	}{
		"both are intact":     {},
		"a broken primary":    {primary: broken, isRefused: true},
		"a damaged primary":   {primary: damaged, isRefused: true},
		"both are damaged":    {primary: damaged, leaving: damaged},
		"the replica is lost": {primary: damaged, isLost: true},
	} {
		n1, n2 := c.primary, c.leaving
		n1.Name, n1.Role, n1.Reachable, n1.Postgres = "n1", cluster.RoleData, true, api.Primary
		n2.Name, n2.Role, n2.Reachable = "n2", cluster.RoleData, !c.isLost
		ok, reason := decideLeave(observeLeave(node.World{}, api.Status{Leader: "n1", Members: []api.MemberStatus{n1, n2}}, "n2"))
		if ok == c.isRefused || c.isRefused && !strings.Contains(reason, "the only intact data") {
			t.Errorf("%s: %v, %q", name, ok, reason)
		}
	}
}
