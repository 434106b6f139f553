package ops

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"slices"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/tests/kit/must"
	"pgha/tests/kit/testetcd"
	"pgha/tests/kit/wait"
)

const testKind = "reinit"

var errTestFault = errors.New("the test has injected a fault")

// faultyKV fails the calls that fails selects. A transaction has no key.
type faultyKV struct {
	clientv3.KV
	fails func(call, key string) bool
}

func (k *faultyKV) context(ctx context.Context, call, key string) context.Context {
	if k.fails == nil || !k.fails(call, key) {
		return ctx
	}
	ctx, cancel := context.WithCancel(ctx)
	cancel()
	return ctx
}

func (k *faultyKV) Get(ctx context.Context, key string, options ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	return k.KV.Get(k.context(ctx, "get", key), key, options...)
}

func (k *faultyKV) Txn(ctx context.Context) clientv3.Txn { return k.KV.Txn(k.context(ctx, "txn", "")) }

type silentPeers struct{}

func (silentPeers) RoundTrip(*http.Request) (*http.Response, error) { return nil, errTestFault }

// adoptionRig is the adopter of n1, whose peer n2 answers no request.
type adoptionRig struct {
	*adopter
	t    *testing.T
	etcd *clientv3.Client
	kv   *faultyKV
	work *Unfinished // of testKind
	// point is the resume point of the last question for work.
	point string
}

// adoptionRigs returns a function that starts a new cluster in one etcd.
func adoptionRigs(t *testing.T) func(*testing.T) *adoptionRig {
	c, clusters := testetcd.New(t), 0
	kv := &faultyKV{KV: c.KV}
	c.KV = kv
	return func(t *testing.T) *adoptionRig {
		clusters++
		n := node.New(config.Paths{}, config.File{Name: "n1"}, config.State{ClusterID: fmt.Sprint("c", clusters)},
			slog.New(slog.DiscardHandler), node.Deps{})
		n.SetEtcd(c, cluster.NewStore(c, n.State.ClusterID))
		n.EncryptionKey, n.Peers.Client = new(cluster.SealingKey), &http.Client{Transport: silentPeers{}}
		kv.fails = nil
		r := &adoptionRig{t: t, etcd: c, kv: kv}
		unfinished := func(point json.RawMessage) *Unfinished {
			r.point = string(point)
			return r.work
		}
		r.adopter = newAdopter(NewRunner(n, nil, Spec{Name: "backup"}, Spec{Name: testKind, Unfinished: unfinished}))
		r.setRevision(1 << 40)
		r.background(func(ctx context.Context) { _ = r.keepRecords(ctx) })
		return r
	}
}

func (r *adoptionRig) background(work func(context.Context)) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		work(r.t.Context())
	}()
	r.t.Cleanup(func() { <-done })
}

// setRevision sets how current the node's view of the cluster is.
func (r *adoptionRig) setRevision(revision int64) {
	peer := cluster.Member{Name: "n2", Addr: netip.MustParseAddr("127.0.0.1")}
	r.n.SetWorld(node.World{Revision: revision, Members: []cluster.Member{{Name: "n1"}, peer}})
}

func (r *adoptionRig) store(id string, state api.OperationState, changes ...func(*record)) {
	rec := record{Operation: api.Operation{ID: id, Kind: testKind, Node: "n2", State: state, Left: "the copy goes on"}}
	for _, change := range changes {
		change(&rec)
	}
	must.Succeed(r.t, r.putRecord(r.t.Context(), rec))
}

func resumable(rec *record)  { rec.Resumes, rec.ResumePoint = true, json.RawMessage("7") }
func onThisNode(rec *record) { rec.Node = "n1" }

func (r *adoptionRig) stored(id string) record {
	all, err := r.storedRecords(r.t.Context())
	must.Succeed(r.t, err)
	return all[indexOf(all, id)]
}

func (r *adoptionRig) lockFor(id string) {
	testetcd.Put(r.t, r.etcd, LockKey(r.n), fmt.Sprintf(`{"id": %q}`, id))
}

func (r *adoptionRig) unlock() {
	_, err := r.etcd.Delete(r.t.Context(), LockKey(r.n))
	must.Succeed(r.t, err)
}

func (r *adoptionRig) pass() {
	r.t.Helper()
	must.Succeed(r.t, r.runPass(r.t.Context()))
}

// elapse lets the time pass that the adopter has measured.
func (r *adoptionRig) elapse(d time.Duration) {
	for _, times := range []map[string]time.Time{r.silentSince, r.unlockedSince} {
		for key, since := range times {
			times[key] = since.Add(-d)
		}
	}
}

// leaveWork makes testKind unfinished. A resumption of it runs until the test ends.
func (r *adoptionRig) leaveWork(delay time.Duration) {
	r.work = &Unfinished{Delay: delay, Run: func(context.Context, *Run) (any, error) {
		<-r.t.Context().Done()
		return nil, nil
	}}
}

func (r *adoptionRig) expectResumed(when string, want bool) {
	r.t.Helper()
	r.pass()
	if got := len(r.Running()) > 0; got != want {
		r.t.Fatalf("%s: resumed is %t", when, got)
	}
}

func (r *adoptionRig) events() []api.Event {
	must.Succeed(r.t, r.n.FlushEvents())
	events, _, err := r.n.Events(r.t.Context(), time.Time{}, 10)
	must.Succeed(r.t, err)
	return events
}

func TestAdopterFindsLostOperations(t *testing.T) {
	type rig = *adoptionRig
	newRig := adoptionRigs(t)
	runsHere := func(attempt int) func(rig) {
		return func(r rig) {
			run := r.newRun(testKind, "root", func(error) {})
			run.change(func(rec *record) { rec.ID, rec.Attempt = "a", attempt })
			r.runs = append(r.runs, run)
			run.saved = run.changes
		}
	}
	for name, c := range map[string]struct {
		node    string
		silence time.Duration
		change  func(rig)
		reason  string
	}{
		"a short silence":          {"n2", lostTimeout / 2, func(rig) {}, ""},
		"a long silence":           {"n2", lostTimeout, func(rig) {}, "n2 does not answer"},
		"it still renews the lock": {"n2", lostTimeout, func(r rig) { r.lockFor("a") }, ""},
		"another one has the lock": {"n2", lostTimeout, func(r rig) { r.lockFor("b") }, "n2 does not answer"},
		"its daemon has restarted": {"n1", 0, func(rig) {}, "the daemon on n1 has restarted"},
		"its node confirms it":     {"n1", lostTimeout, runsHere(1), ""},
		"only an earlier attempt":  {"n1", 0, runsHere(0), "the daemon on n1 has restarted"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.store("a", api.OperationRunning, func(rec *record) { rec.Node, rec.Attempt, rec.Remaining = c.node, 1, time.Hour })
			r.pass()
			if rec := r.stored("a"); rec.State != api.OperationRunning {
				t.Fatalf("after one missed question: %+v", rec)
			}
			c.change(r)
			r.elapse(c.silence)
			r.pass()
			rec, isLost := r.stored("a"), c.reason != ""
			if (rec.State == api.OperationInterrupted) != isLost || rec.Error != c.reason || rec.Unseen != isLost || rec.Resumes ||
				(rec.Remaining == 0) != isLost || (len(r.events()) > 0) != isLost {
				t.Errorf("got %+v", rec)
			}
			if isWatched := len(r.silentSince) > 0; isWatched != (c.node == "n2" && !isLost) {
				t.Errorf("the silences are %v", r.silentSince)
			}
		})
	}
}

func TestAdopterCorrectsRecords(t *testing.T) {
	type rig = *adoptionRig
	newRig := adoptionRigs(t)
	recovered := func(r rig) { r.n.SetGenerations(node.Generations{Joined: cluster.GenerationRef{Number: 2}}) }
	for name, c := range map[string]struct {
		kind, node      string
		change          func(rig)
		state           api.OperationState
		resumes, unseen bool
	}{
		"work is left":    {testKind, "n1", func(rig) {}, api.OperationInterrupted, true, true},
		"no work is left": {testKind, "n1", func(r rig) { r.work = nil }, api.OperationInterrupted, false, true},
		"in the first generation": {testKind, "n1", func(r rig) {
			r.n.SetGenerations(node.Generations{Joined: cluster.GenerationRef{Number: 1}})
		}, api.OperationInterrupted, true, true},
		"a later one has run": {testKind, "n1", func(r rig) { r.store("b", api.OperationDone) }, api.OperationInterrupted, false, false},
		"a later one was refused": {testKind, "n1", func(r rig) { r.store("b", api.OperationFailed, func(rec *record) { rec.Left = "" }) },
			api.OperationInterrupted, true, true},
		"from before a recovery": {testKind, "n1", recovered, api.OperationFailed, false, false},
		"a site move":            {string(api.OpSiteMove), "n1", recovered, api.OperationInterrupted, false, true},
		"its node has left":      {string(api.OpLeave), "n3", func(rig) {}, api.OperationDone, false, false},
		"its node has not left":  {string(api.OpLeave), "n2", func(rig) {}, api.OperationInterrupted, false, true},
		"its node is removed":    {"backup", "n3", func(rig) {}, api.OperationInterrupted, false, true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.leaveWork(time.Hour)
			r.store("a", api.OperationRunning, func(rec *record) { rec.Kind, rec.Node = c.kind, c.node })
			c.change(r)
			r.pass()
			r.elapse(lostTimeout)
			r.pass()
			rec := r.stored("a")
			if rec.State != c.state || rec.Resumes != c.resumes || rec.Unseen != c.unseen ||
				(rec.Left != "") != (c.state == api.OperationInterrupted) {
				t.Errorf("got %+v", rec)
			}
			r.pass()
			if again := r.stored("a"); again.rev != rec.rev {
				t.Errorf("the next pass has stored %+v", again)
			}
			r.work = nil
			r.pass()
			if rec := r.stored("a"); rec.Resumes {
				t.Errorf("without work: %+v", rec)
			}
		})
	}
}

func TestAdopterResumes(t *testing.T) {
	newRig := adoptionRigs(t)
	t.Run("after the delay without a lock", func(t *testing.T) {
		r := newRig(t)
		r.leaveWork(time.Hour)
		r.store("a", api.OperationInterrupted, resumable)
		r.expectResumed("at once", false)
		r.elapse(time.Hour)
		r.lockFor("b")
		r.expectResumed("under a lock", false)
		r.unlock()
		r.expectResumed("just after a lock", false)
		r.elapse(time.Hour)
		r.kv.fails = func(call, key string) bool { return key == LockKey(r.n) }
		if r.runPass(t.Context()) == nil {
			t.Fatal("the pass needs no lock")
		}
		r.kv.fails = nil
		r.expectResumed("after the lock was unknown", false)
		r.elapse(time.Hour)
		r.expectResumed("after the delay", true)
		if rec := r.stored("a"); rec.Attempt != 1 || rec.Node != "n1" || r.point != "7" || len(r.unlockedSince) > 0 {
			t.Errorf("got %+v from the point %q", rec, r.point)
		}
		wait.Until(t, "the first step", func() bool { return r.Running()[0].Step != "" })
	})
	t.Run("with the delay of the present work", func(t *testing.T) {
		r := newRig(t)
		r.leaveWork(time.Hour)
		r.pass()
		r.elapse(time.Hour)
		r.work = nil
		r.pass()
		r.leaveWork(time.Hour)
		r.work.RollsBack = true
		r.expectResumed("new work", false)
	})
	t.Run("once its nodes answer", func(t *testing.T) {
		r := newRig(t)
		r.leaveWork(0)
		r.store("a", api.OperationInterrupted, resumable, func(rec *record) { rec.Nodes = []string{"n1", "n2", "removed"} })
		r.expectResumed("without n2", false)
		r.n.Peers.RecordReports(map[string]api.Report{"n2": {At: time.Now()}})
		r.expectResumed("with n2", true)
	})
	t.Run("a failure from before the daemon's start", func(t *testing.T) {
		r := newRig(t)
		r.leaveWork(0)
		r.store("a", api.OperationFailed, resumable, func(rec *record) { rec.Resumes = false })
		r.expectResumed("inherited", true)
		if r.point != "" {
			t.Errorf("it continues from the point %q", r.point)
		}
	})
	t.Run("no later failure", func(t *testing.T) {
		r := newRig(t)
		r.leaveWork(time.Hour)
		r.store("a", api.OperationFailed)
		r.pass()
		r.store("b", api.OperationFailed)
		r.elapse(time.Hour)
		r.expectResumed("tried since", false)
	})
	t.Run("no work that has appeared since", func(t *testing.T) {
		r := newRig(t)
		r.leaveWork(time.Hour)
		r.store("a", api.OperationFailed)
		r.pass()
		r.work = nil
		r.pass()
		r.leaveWork(0)
		r.expectResumed("finished meanwhile", false)
	})
	for _, watches := range []bool{false, true} {
		t.Run(fmt.Sprint("work of an earlier version, watches ", watches), func(t *testing.T) {
			r := newRig(t)
			r.leaveWork(0)
			r.work.Watches = watches
			if watches {
				r.store("a", api.OperationDone)
			}
			r.expectResumed("without a record", true)
			id := r.Running()[0].ID
			holder, err := readLock(t.Context(), r.n)
			if id == "" || id == "a" || r.stored(id).Attempt != 1 || err != nil || (holder == nil) != watches {
				t.Errorf("operation %q has the lock %+v (%v)", id, holder, err)
			}
		})
	}
	t.Run("not under a lock", func(t *testing.T) {
		r := newRig(t)
		r.leaveWork(0)
		r.work.Watches = true // it would not ask for the lock
		r.lockFor("b")
		r.expectResumed("locked", false)
	})
	t.Run("not after another node", func(t *testing.T) {
		r := newRig(t)
		r.leaveWork(0)
		r.store("a", api.OperationInterrupted, resumable)
		last := r.stored("a")
		r.store("a", api.OperationRunning, func(rec *record) { rec.Attempt = 1 })
		r.resume(t.Context(), r.specs[testKind], last, *r.work)
		if rec := r.stored("a"); rec.Node != "n2" || len(r.Running()) > 0 {
			t.Errorf("got %+v", rec)
		}
	})
}

// A view from before the release of the lock shows work that its operation has finished.
func TestAdopterWaitsForCurrentView(t *testing.T) {
	type rig = *adoptionRig
	newRig := adoptionRigs(t)
	for name, c := range map[string]struct {
		prepare func(rig)
		waits   bool
	}{
		"nothing is open":        {func(r rig) { r.store("a", api.OperationDone) }, false},
		"unfinished work":        {func(r rig) { r.leaveWork(0) }, true},
		"work under a lock":      {func(r rig) { r.leaveWork(0); r.lockFor("a") }, false},
		"an announced attempt":   {func(r rig) { r.store("a", api.OperationInterrupted, resumable) }, true},
		"a silent operation":     {func(r rig) { r.store("a", api.OperationRunning); r.pass() }, true},
		"it has ended meanwhile": {func(r rig) { r.store("a", api.OperationRunning); r.pass(); r.store("a", api.OperationDone) }, false},
		"its record is gone":     {func(r rig) { r.silentSince["a"] = time.Now() }, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			c.prepare(r)
			r.setRevision(0)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			r.background(func(context.Context) {
				select {
				case <-r.n.Wakeups():
					cancel() // the reconcile pass never ends
				case <-ctx.Done():
				}
			})
			if err := r.runPass(ctx); errors.Is(err, context.Canceled) != c.waits || len(r.Running()) > 0 {
				t.Errorf("got %v, and %v runs", err, r.Running())
			}
		})
	}
	t.Run("the view is current", func(t *testing.T) {
		r := newRig(t)
		r.setRevision(testetcd.Put(t, r.etcd, "key", "value"))
		must.Succeed(t, r.awaitCurrentPhases(t.Context()))
		r.n.SetEtcd(nil, nil)
		if r.awaitCurrentPhases(t.Context()) == nil {
			t.Error("it is current without etcd")
		}
	})
}

func TestAdopterStopsAtErrors(t *testing.T) {
	newRig := adoptionRigs(t)
	for failing, name := range []string{"the lock", "the records", "the revision"} {
		t.Run(name, func(t *testing.T) {
			r, reads := newRig(t), 0
			r.leaveWork(0)
			r.kv.fails = func(call, _ string) bool {
				if call == "get" {
					reads++
				}
				return call == "get" && reads == failing+1
			}
			job := r.job()
			err := job.Run(t.Context())
			r.work = nil
			if err == nil || len(r.Running()) > 0 || job.Sooner() == 0 {
				t.Errorf("got %v, %v runs, and the next pass is in %s", err, r.Running(), job.Sooner())
			}
		})
	}
	t.Run("the write of a record", func(t *testing.T) {
		r := newRig(t)
		r.store("a", api.OperationInterrupted, resumable)
		r.kv.fails = func(call, _ string) bool { return call == "txn" }
		err := r.runPass(t.Context())
		r.kv.fails = nil
		if err == nil || len(r.events()) > 0 {
			t.Errorf("got %v, and the events %v", err, r.events())
		}
	})
}

func TestAdopterJob(t *testing.T) {
	type rig = *adoptionRig
	newRig := adoptionRigs(t)
	for name, c := range map[string]struct {
		change func(rig)
		sooner bool
	}{
		"an idle cluster": {func(r rig) { r.n.Peers.RecordReports(map[string]api.Report{"n2": {At: time.Now()}}) }, false},
		"an open record":  {func(r rig) { r.store("a", api.OperationRunning, onThisNode) }, true},
		"unfinished work": {func(r rig) { r.leaveWork(time.Hour) }, true},
		"a peer's operation": {func(r rig) {
			r.n.Peers.RecordReports(map[string]api.Report{"n2": {At: time.Now(), Operations: []api.Operation{{}}}})
		}, true},
		"an unsaved operation": {func(r rig) {
			run := r.newRun(testKind, "root", func(error) {})
			run.saved = run.changes
			r.runs = append(r.runs, run)
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			c.change(r)
			job := r.job()
			must.Succeed(t, job.Run(t.Context()))
			if (job.Sooner() > 0) != c.sooner || job.While() {
				t.Errorf("the next pass is in %s; before the first view, the job applies: %t", job.Sooner(), job.While())
			}
		})
	}
	t.Run("old results expire", func(t *testing.T) {
		r := newRig(t)
		for i := range maxResults + 1 {
			r.store(fmt.Sprint(i), api.OperationDone)
		}
		r.pass()
		list := r.List(t.Context())
		if len(list) != maxResults || slices.ContainsFunc(list, func(o api.Operation) bool { return o.ID == "0" }) {
			t.Errorf("%d results are left", len(list))
		}
	})
}
