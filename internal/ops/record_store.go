package ops

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
)

const (
	// RecordPrefix is the etcd prefix of the records. It lies outside the keys whose changes trigger a reconcile pass.
	RecordPrefix = "/pgha-operations/"
	// maxResults limits the ended operations of operators. Those of pgha and those with a request ID count separately, so that no
	// group displaces another.
	maxResults = 50
	// saveInterval is how often a changed step is stored.
	saveInterval  = 5 * time.Second
	recordTimeout = 2 * time.Second
)

func (r *Runner) recordDir() string { return RecordPrefix + r.n.State.ClusterID + "/" }

func (r *Runner) recordKey(rec record) string {
	return fmt.Sprintf("%s%s/%d", r.recordDir(), rec.ID, rec.Attempt)
}

// putRecord stores rec if the conditions hold. Records are encrypted, so that a witness can forge neither advice nor a resume point.
func (r *Runner) putRecord(ctx context.Context, rec record, conditions ...clientv3.Cmp) error {
	c, err := r.n.Etcd()
	if err != nil {
		return err
	}
	key := r.recordKey(rec)
	rec.Error, rec.Left = clip(rec.Error), clip(rec.Left)
	value, err := Seal(*r.n.EncryptionKey, r.n.State.ClusterID, key, rec)
	if err != nil {
		return fmt.Errorf("encrypt the record of operation %s: %w", rec.ID, err)
	}
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	answer, err := c.Txn(ctx).If(conditions...).Then(clientv3.OpPut(key, string(value))).Commit()
	if err != nil {
		return fmt.Errorf("store the record of operation %s: %w", rec.ID, err)
	}
	if !answer.Succeeded {
		return cluster.Errorf(cluster.CodeConflict, "operation %s has just changed: see pgha operation, and try again", rec.ID)
	}
	return nil
}

// replaceRecord stores rec unless its key has changed since it was read. A new record needs a key that does not exist.
func (r *Runner) replaceRecord(ctx context.Context, rec record) error {
	return r.putRecord(ctx, rec, clientv3.Compare(clientv3.ModRevision(r.recordKey(rec)), "=", rec.rev))
}

// storedRecords returns the last attempt of each operation, newest first by etcd's order, which no clock affects. It needs no quorum.
func (r *Runner) storedRecords(ctx context.Context) ([]record, error) {
	c, err := r.n.Etcd()
	if err != nil || r.n.EncryptionKey == nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	answer, err := c.Get(ctx, r.recordDir(), clientv3.WithPrefix(), clientv3.WithSerializable(),
		clientv3.WithSort(clientv3.SortByCreateRevision, clientv3.SortDescend))
	if err != nil {
		return nil, fmt.Errorf("read the records of operations: %w", err)
	}
	var all []record
	for _, kv := range answer.Kvs {
		rec, err := Sealed[record](kv.Value).Open(*r.n.EncryptionKey, r.n.State.ClusterID, string(kv.Key))
		if err != nil {
			continue // no data node wrote it
		}
		rec.rev = kv.ModRevision
		if i := indexOf(all, rec.ID); i < 0 {
			all = append(all, rec)
		} else if rec.Attempt > all[i].Attempt {
			all[i] = rec
		}
	}
	return all, nil
}

func indexOf(records []record, id string) int {
	return slices.IndexFunc(records, func(rec record) bool { return rec.ID == id })
}

// keepRecords stores this node's records until the daemon stops. No operation waits for it, because some must run without a quorum.
func (r *Runner) keepRecords(ctx context.Context) error {
	for ctx.Err() == nil {
		var again <-chan time.Time
		if err := r.saveChanged(ctx); err != nil || len(r.Running()) > 0 {
			again = time.After(saveInterval)
		}
		select {
		case <-ctx.Done():
		case <-r.saveRequests:
		case <-again:
		}
	}
	r.stop()
	_ = r.saveChanged(context.WithoutCancel(ctx)) // otherwise the next daemon records an interruption
	return nil
}

func (r *Runner) requestSave() {
	select {
	case r.saveRequests <- struct{}{}:
	default:
	}
}

func (r *Runner) saveChanged(ctx context.Context) error {
	for _, run := range r.localRuns() {
		rec, changes, isSaved := run.saveState()
		if isSaved || r.n.EncryptionKey == nil {
			continue
		}
		if err := r.putRecord(ctx, rec); err != nil {
			return err
		}
		run.mu.Lock()
		run.saved = changes
		run.mu.Unlock()
	}
	return nil
}

func (r *Run) saveState() (rec record, changes int, isSaved bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.record, r.changes, r.saved == r.changes
}

// awaitSaved gives etcd a moment to store a result, so that a host that stops next does not leave the operation as interrupted.
func (r *Runner) awaitSaved(run *Run) {
	r.requestSave()
	if _, err := r.n.Etcd(); err != nil || r.n.EncryptionKey == nil || r.stopping.Load() {
		return
	}
	poll.Holds(context.Background(), 5*time.Millisecond, time.Second, func() bool {
		_, _, isSaved := run.saveState()
		return isSaved
	})
}

// expiredRecords returns the results beyond maxResults, from records that are sorted newest first.
func expiredRecords(all []record) (expired []record) {
	type group struct{ isAutomatic, hasRequestID bool }
	kept := map[group]int{}
	for _, rec := range all {
		if rec.IsOpen() {
			continue
		}
		g := group{rec.Automatic, len(rec.RequestIDs) > 0}
		kept[g]++
		if kept[g] > maxResults {
			expired = append(expired, rec)
		}
	}
	return expired
}

func (r *Runner) deleteExpired(ctx context.Context, all []record) error {
	c, err := r.n.Etcd()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	for _, rec := range expiredRecords(all) {
		_, deleteErr := c.Delete(ctx, r.recordDir()+rec.ID+"/", clientv3.WithPrefix())
		err = errors.Join(err, deleteErr)
	}
	return err
}

// knownRecords adds to the stored records what etcd does not have yet: this node's changes, and the operations that its peers report.
func (r *Runner) knownRecords(ctx context.Context) []record {
	all, _ := r.readKnownRecords(ctx) // an operation may have stopped the etcd member
	return all
}

// readKnownRecords is like knownRecords, but also returns the error that has kept it from the stored records.
func (r *Runner) readKnownRecords(ctx context.Context) ([]record, error) {
	var unsaved []record
	for _, run := range r.localRuns() { // before the read, so that a record that is saved meanwhile is in one of the two
		if rec, _, isSaved := run.saveState(); !isSaved || rec.State == api.OperationRunning {
			unsaved = append(unsaved, rec)
		}
	}
	all, err := r.storedRecords(ctx)
	for _, rec := range unsaved {
		if i := indexOf(all, rec.ID); i < 0 {
			all = slices.Insert(all, 0, rec)
		} else if rec.Attempt >= all[i].Attempt {
			all[i] = rec
		}
	}
	for name, report := range r.n.Peers.RecentReports() {
		for _, o := range report.Operations {
			if indexOf(all, o.ID) < 0 {
				o.Node, o.Command, o.Continue = name, "", "" // a report may come from a witness
				all = slices.Insert(all, 0, record{Operation: o})
			}
		}
	}
	return all, err
}
