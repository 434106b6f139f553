//go:build full

package etcd

import (
	"context"
	"strings"
	"testing"
	"time"

	"pgha/tests/kit/wait"
)

func TestRefusedRemovalNamesSilentVoter(t *testing.T) {
	all := newCluster(t).startThreeVoters(t)
	n1, n2, witness := all[0], all[1], all[2]
	witnessID := status(t, witness.Server).MemberID

	n2.Stop()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	err := n1.Remove(ctx, witnessID)
	if want := "no answer from n2: start pgha there, and repeat the command"; err == nil || !strings.Contains(err.Error(), want) {
		t.Fatalf("removing the witness while n2 is stopped gives %v, want %q", err, want)
	}

	n2.Server = start(t, n2.cfg)
	awaitReady(t, n2.Server)
	wait.Until(t, "n1 to lead", func() bool { return n1.MoveLeader(testCtx(t), status(t, n1.Server).MemberID) == nil })
	if err := n1.Remove(testCtx(t), witnessID); err != nil {
		t.Fatal(err)
	}
	put(t, n2.Client(), "k", "v")
}
