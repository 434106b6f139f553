//go:build full && extended

package operations

import (
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

func TestWitnessReplacement(t *testing.T) {
	r := &testRig{Cluster: clustertest.New(t, bin)}
	clustertest.Must(t, r.AddHosts(timeoutCtx(t, waitTimeout), "spare"))
	r.UnderWrites(t, r.testReplaceWitness)
}

// testReplaceWitness replaces a lost witness with a new host, removes the replacement while it is running, and rejoins the old witness.
func (r *testRig) testReplaceWitness(t *testing.T, w *testbed.Writer) {
	formerCount := len(r.members(t, "n1").Former)
	if err := r.PowerOff("witness"); err != nil {
		t.Fatal(err)
	}
	r.AwaitStatus(t, "n1", "the loss of the witness to be seen",
		func(s api.Status) bool { return len(s.Members) == 3 && !s.Members[2].Reachable })
	token := r.JoinToken(t, "n2", "member", "replace", "--json", "witness")
	parsed, err := cluster.ParseToken(token)
	if err != nil || parsed.Role != cluster.RoleWitness {
		t.Errorf("the token is for a %s node, %v", parsed.Role, err)
	}
	// The old witness returns before its replacement has joined.
	if err := r.PowerOn(timeoutCtx(t, waitTimeout), "witness"); err != nil {
		t.Fatal(err)
	}
	r.AwaitStatus(t, "n1", "the witness to be back", func(s api.Status) bool { return s.Health == api.Healthy })
	r.MustFail(t, "spare", []string{"join", "--witness", "--no-service", "--yes", "--name", "w2", "--address", r.Addr("spare"), token},
		"witness cannot be replaced: it is still running")
	if err := r.PowerOff("witness"); err != nil {
		t.Fatal(err)
	}
	r.AwaitStatus(t, "n1", "the loss of the witness to be seen again",
		func(s api.Status) bool { return len(s.Members) == 3 && !s.Members[2].Reachable })
	r.MustJoin(t, "spare", token, "--witness", "--name", "w2")
	r.AwaitStatus(t, "n1", "the new witness to vote", func(s api.Status) bool { return s.Health == api.Healthy })

	if err := r.PowerOn(timeoutCtx(t, waitTimeout), "witness"); err != nil {
		t.Fatal(err)
	}
	r.AwaitRemoved(t, "witness", "by root@n2", "w2 at "+r.Addr("spare")+" took its place")
	r.MustRun(t, "witness", "reset", "--yes")

	r.MustRun(t, "n1", "member", "remove", "--yes", "--allow-even", "w2")
	r.AwaitRemoved(t, "spare", "by root@n1", "it was removed")
	r.MustRun(t, "spare", "reset", "--yes")
	if l := r.members(t, "n2"); len(l.Members) != 2 || len(l.Ghosts) != 0 || len(l.Former) != formerCount+2 {
		t.Errorf("listed: %+v", l)
	}
	r.MustJoin(t, "witness", r.JoinToken(t, "n1", "token", "create", "--witness", "--json"), "--witness")
	r.AwaitStatus(t, "n1", "the witness to vote", func(s api.Status) bool { return s.Health == api.Healthy })
	r.RequireNoClientErrors(t, w)
}
