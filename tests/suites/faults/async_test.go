//go:build full

package faults

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/safety"
)

const (
	// unreplicatedDuration is how long the primary acknowledges rows that reach no replica.
	unreplicatedDuration = 500 * time.Millisecond
	// maxReplicaLag is the replica's allowed lag at the start of the partition.
	maxReplicaLag = time.Second
)

// testAsyncFailover enables asynchronous replication and powers off a primary that has acknowledged unreplicated rows. The
// replica must be promoted with only these rows lost and without split-brain. The old primary must move its data aside and rejoin
// as a replica.
func (c *cluster) testAsyncFailover(t *testing.T) {
	if _, err := c.Pgha(timeoutContext(t, waitTimeout), "n1", "config", "set", "--yes", "async=on"); err != nil {
		t.Fatal(err)
	}
	if _, err := c.WaitStatus(timeoutContext(t, waitTimeout), "n1", "asynchronous replication",
		func(s api.Status) bool { return s.Promise.Mode == "async" }); err != nil {
		t.Fatal(err)
	}
	r := c.startTrial(t, rand.Uint64())
	partitionedAt := r.history.Now()
	r.must(r.Lab.Cut(r.primary, r.replica))
	r.waitForAck("a row that cannot be streamed", r.history.Now()+unreplicatedDuration, func(op Op) bool { return op.Server == r.primary })
	r.injectedAt = r.history.Now()
	r.powerOff(r.primary)
	r.must(r.Lab.Heal(r.primary, r.replica))
	r.waitForWriteOn(r.replica)
	r.powerOn(r.primary)

	rec := r.finish()
	lost := LostRows(rec.ops, rec.presentRows)
	if len(lost) == 0 {
		t.Error("nothing is lost: the old primary streamed what it could not")
	}
	// A hole in the history is a bug. The length of the lost tail depends on the machine's load.
	if err := CheckLostTail(rec.ops, lost, 0); err != nil {
		safety.LostCommits.Errorf(t, "%v", err)
	} else if err := CheckLostTail(rec.ops, lost, partitionedAt-maxReplicaLag); err != nil {
		t.Error(err)
	}
	if rec.primary != r.replica || len(rec.terms) != 2 {
		t.Errorf("the primary is %s; reigns: %s; want one after the other of %s and %s",
			rec.primary, describeTerms(rec.terms), r.primary, r.replica)
	}
	// Writes have stopped, so the old primary must catch up completely.
	r.waitFor("the old primary to have what the new one has, and no more", func() error {
		rows, err := r.readRowIDs(timeoutContext(t, time.Minute), r.primary, r.firstID)
		if err != nil {
			return err
		}
		if extra, missing := countOnlyInFirst(rows, rec.presentRows), countOnlyInFirst(rec.presentRows, rows); extra+missing > 0 {
			return fmt.Errorf("it has %d rows more and %d less", extra, missing)
		}
		return nil
	})
	if _, err := r.Host(r.primary).Run(timeoutContext(t, waitTimeout),
		"sh", "-c", "ls "+postgresVolume+"/*/data.aside-*/PG_VERSION"); err != nil {
		safety.LostCommits.Errorf(t, "the only copy of the lost rows was not kept: %v", err)
	}
	gap, _ := LongestWriteGap(rec.ops, r.injectedAt, r.clientsStoppedAt)
	t.Logf("%d operations; %s; %d acknowledged rows were not streamed and are lost; longest gap %s", len(rec.ops), describeTerms(rec.terms),
		len(lost), gap.Round(time.Millisecond))
}

func countOnlyInFirst(a, b map[int64]bool) int {
	n := 0
	for id := range a {
		if !b[id] {
			n++
		}
	}
	return n
}
