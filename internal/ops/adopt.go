package ops

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/base/schedule"
	"pgha/internal/node"
)

// adopter handles the operations whose daemon died: it records them as interrupted, and resumes those that have left work. It runs
// on every data node. Only its job uses its fields.
type adopter struct {
	*Runner
	inherited     map[string]string    // by subject: the key of the last attempt before this daemon started; see [resumeFacts]
	unlockedSince map[string]time.Time // by subject, while it has unfinished work
	silentSince   map[string]time.Time // by the ID of a running operation
	hasOpen       bool                 // the last pass saw an open operation, or failed
}

func newAdopter(r *Runner) *adopter {
	return &adopter{Runner: r, unlockedSince: map[string]time.Time{}, silentSince: map[string]time.Time{}}
}

func (a *adopter) job() schedule.Job {
	return schedule.Job{
		Name: "resume interrupted operations", NoBackoff: true, Every: 30 * time.Second,
		While: func() bool { return !a.n.World().ViewReadAt.IsZero() },
		Sooner: func() time.Duration {
			if a.hasOpen || len(a.unfinishedKinds()) > 0 || a.anyRuns() {
				return 2 * time.Second
			}
			return 0
		},
		Run: func(ctx context.Context) error {
			err := a.runPass(ctx)
			a.hasOpen = a.hasOpen || err != nil
			return err
		},
	}
}

func (a *adopter) anyRuns() bool {
	for _, report := range a.n.Peers.RecentReports() {
		if len(report.Operations) > 0 {
			return true
		}
	}
	return len(a.Running()) > 0
}

// unfinishedKinds returns the operations whose feature has stored an unfinished phase.
func (a *adopter) unfinishedKinds() (kinds []string) {
	for kind, spec := range a.specs {
		if spec.Unfinished != nil && spec.Unfinished(nil) != nil {
			kinds = append(kinds, kind)
		}
	}
	return kinds
}

func (a *adopter) runPass(ctx context.Context) error {
	holder, err := readLock(ctx, a.n) // needs a quorum, so the records are current too
	if err != nil {
		clear(a.unlockedSince)
		return err
	}
	all, err := a.storedRecords(ctx)
	if err != nil {
		return err
	}
	a.hasOpen = slices.ContainsFunc(all, record.IsOpen)
	maps.DeleteFunc(a.silentSince, func(id string, _ time.Time) bool {
		i := indexOf(all, id)
		return i < 0 || all[i].State != api.OperationRunning
	})
	anyResumes := slices.ContainsFunc(all, func(rec record) bool { return rec.Resumes })
	if anyResumes || len(a.silentSince) > 0 || holder == nil && len(a.unfinishedKinds()) > 0 {
		if err := a.awaitCurrentPhases(ctx); err != nil {
			return err
		}
	}
	last := map[string]record{}
	for _, rec := range slices.DeleteFunc(slices.Clone(all), record.isRefusal) {
		_, isSuperseded := last[a.subject(rec)]
		if !isSuperseded {
			last[a.subject(rec)] = rec
		}
		err = errors.Join(err, a.review(ctx, rec, isSuperseded, holder))
	}
	if a.inherited == nil {
		a.inherited = map[string]string{}
		for _, kind := range a.unfinishedKinds() {
			a.inherited[kind] = a.recordKey(last[kind])
		}
	}
	for kind := range a.specs { // work may be left without a record
		if _, hasRecord := last[kind]; !hasRecord {
			last[kind] = record{}
		}
	}
	for subject, rec := range last {
		if spec := a.specs[cmp.Or(rec.Kind, subject)]; spec.Unfinished != nil {
			a.resumeIfDue(ctx, spec, subject, rec, holder != nil)
		}
	}
	return errors.Join(err, a.deleteExpired(ctx, all))
}

// subject names the work of an operation. A later operation supersedes only one of the same subject: copies to different nodes and
// imports of different databases are independent, whereas the cluster has one phase of a restore, an upgrade or a rotation.
func (a *adopter) subject(rec record) string {
	isCopy := rec.Kind == string(api.OpReinit) || rec.Kind == string(api.OpRecoverData)
	if rec.Command == "" || a.specs[rec.Kind].Unfinished != nil && !isCopy {
		return rec.Kind
	}
	return rec.Command
}

// awaitCurrentPhases waits for a reconcile pass. An operation that has just released the lock would otherwise seem to have left the
// phase that this node read last.
func (a *adopter) awaitCurrentPhases(ctx context.Context) error {
	c, err := a.n.Etcd()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, QuorumTimeout)
	defer cancel()
	now, err := c.Get(ctx, LockKey(a.n))
	if err != nil {
		return err
	}
	a.n.Wake()
	return poll.Until(ctx, 50*time.Millisecond, 0, func() (bool, error) { return a.n.World().Revision >= now.Header.Revision, nil })
}

// review corrects a record that says that the operation runs, or that pgha is going to resume it.
func (a *adopter) review(ctx context.Context, rec record, isSuperseded bool, holder *LockInfo) error {
	// A record from a snapshot of etcd says nothing about how its operation ended.
	isOutdated := max(rec.Generation, 1) < a.n.Generations().Joined.Number && rec.Kind != string(api.OpSiteMove)
	resumes := rec.IsOpen() && !isSuperseded && !isOutdated && a.unfinished(rec) != nil
	switch {
	case rec.State == api.OperationRunning:
		reason := a.lossReason(ctx, rec, holder)
		if reason == "" {
			return nil
		}
		rec.State, rec.Error, rec.Ended = api.OperationInterrupted, reason, a.n.Now().UTC()
		rec.Remaining = 0
	case !rec.Resumes || resumes:
		return nil
	}
	rec.Resumes, rec.Unseen = resumes, !isSuperseded
	switch {
	case isOutdated:
		rec.State, rec.Error = api.OperationFailed, "its result is unknown, because the cluster was recovered from a state before its end"
		rec.Left, rec.Continue, rec.Unseen = "", "", false
	case rec.Kind == string(api.OpLeave) && !node.HasMember(a.n.World().Members, rec.Node): // the node could not store its result
		rec.State, rec.Error = api.OperationDone, ""
		rec.Left, rec.Unseen = "", false
	}
	if err := a.replaceRecord(ctx, rec); err != nil {
		return err
	}
	a.announce(rec)
	return nil
}

// lossReason explains why a running operation counts as lost, or returns "".
func (a *adopter) lossReason(ctx context.Context, rec record, holder *LockInfo) string {
	view, err := a.readOn(ctx, rec.Node, readRequest{ID: rec.ID})
	if view.Record != nil && view.Record.Attempt >= rec.Attempt {
		delete(a.silentSince, rec.ID)
		return ""
	}
	since, wasMissed := a.silentSince[rec.ID]
	if !wasMissed { // a node that resumes an operation stores the record a moment before it knows the operation
		a.silentSince[rec.ID] = time.Now()
		return ""
	}
	if !decideLost(err == nil, holder != nil && holder.ID == rec.ID, time.Since(since)) {
		return ""
	}
	delete(a.silentSince, rec.ID)
	return lossText(rec.Node, err)
}

func (a *adopter) resumeIfDue(ctx context.Context, spec Spec, subject string, last record, isLocked bool) {
	if !last.Resumes {
		last.ResumePoint = nil
	}
	work := spec.Unfinished(last.ResumePoint)
	if work == nil {
		delete(a.inherited, subject)
		delete(a.unlockedSince, subject)
		return
	}
	if isLocked || a.unlockedSince[subject].IsZero() {
		a.unlockedSince[subject] = time.Now()
	}
	facts := resumeFacts{
		work: *work, last: last.Operation, inherited: a.inherited[subject] == a.recordKey(last),
		nodesAnswer: a.allAnswer(last.Nodes), locked: isLocked, unlockedFor: time.Since(a.unlockedSince[subject]),
	}
	if !decideResume(facts) {
		return
	}
	delete(a.unlockedSince, subject)
	a.resume(ctx, spec, last, *work)
}

// allAnswer ignores nodes that were removed from the cluster.
func (a *adopter) allAnswer(names []string) bool {
	reports := a.n.Peers.RecentReports()
	return !slices.ContainsFunc(names, func(name string) bool {
		_, answers := reports[name]
		return !answers && node.HasMember(a.n.OtherMembers(), name)
	})
}

// resume starts the work as the next attempt at the last operation, and returns when that attempt is stored or refused.
func (r *Runner) resume(ctx context.Context, spec Spec, last record, work Unfinished) {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	run := r.newRun(spec.Name, api.ActorPgha, cancel)
	if last.ID != "" && last.State != api.OperationDone { // an older version leaves no record
		run.takeOver(last)
		run.change(func(rec *record) { rec.Deadline = last.Deadline })
	} else {
		run.change(func(rec *record) { rec.Attempt = 1 }) // its failure must not count as a refusal, or it would be tried again
	}
	admitted := make(chan struct{}, 1)
	spec.Needs = Lock
	if work.Watches {
		spec.Needs = 0
	}
	spec.Run = func(ctx context.Context, n *node.Node, run *Run, _ json.RawMessage) (any, error) {
		admitted <- struct{}{}
		run.Report("%s takes over the interrupted operation", n.Config.Name)
		// A rollback is also what follows a timeout.
		if last.Resumes && !last.Deadline.IsZero() && !work.RollsBack {
			defer r.cancelAtDeadline(run, last.Deadline)()
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		return work.Run(ctx, run)
	}
	go func() {
		defer close(admitted)
		defer cancel(nil)
		ctx, stop := r.limit(ctx, spec, 0)
		defer stop()
		e := execution{runner: r, run: run, spec: spec, isResumption: true, isAttached: func() bool { return false }}
		e.serve(ctx, false, func(api.OperationLine) {})
	}()
	<-admitted
}
