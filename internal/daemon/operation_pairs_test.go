package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

// declaredOperations returns the operations as the features declare them.
func declaredOperations() map[string]ops.Spec {
	cfg := config.Default()
	cfg.Name = "n1"
	specs := map[string]ops.Spec{}
	for _, f := range newDaemon(Options{Log: discardLog()}, cfg, config.State{}).declareFeatures() {
		for _, spec := range f.Operations {
			specs[spec.Name] = spec
		}
	}
	return specs
}

// longOperation is a row of the table of pairs. Every operation survives a lost terminal, attaches a repeated command, delays the
// maintenance window and admits a scheduled backup. The deletion of backups has its table in ops/backup, and tests/suites/pairs has the
// real bodies.
type longOperation struct {
	kind, request, command string
	afterCrash             api.OperationState
	failover, switchover   meeting
}

// meeting is what happens to a second operation.
type meeting string

const (
	beside    meeting = "runs beside it"
	refused   meeting = "is refused"
	takesOver meeting = "interrupts it"
)

const (
	resumed = api.OperationDone
	advised = api.OperationInterrupted
)

var longOperations = []longOperation{
	{"reinit", `{"node":"n2"}`, "pgha reinit n2", resumed, takesOver, refused},
	{"restore", `{"to":"10 min ago"}`, "pgha restore --to '10 min ago'", resumed, takesOver, refused},
	{"restore", `{"to":"point:a","discard":true}`, "pgha restore --to point:a --discard", resumed, refused, refused},
	{"restore", `{"undo":true}`, "pgha restore undo", resumed, refused, refused},
	{"restore-beside", `{"to":"latest"}`, "pgha restore --to latest --beside", advised, beside, beside},
	{"restore-table", `{"to":"latest","table":"a b"}`, "pgha restore --to latest --table 'a b'", advised, beside, beside},
	{"restore-database", `{"to":"latest","database":"d"}`, "pgha restore --to latest --dropped-database d", advised, beside, beside},
	{"recover-data", `{}`, "pgha recover data", resumed, takesOver, refused},
	{"upgrade", `{"version":"v1.0.0"}`, "pgha upgrade --binary FILE # FILE is pgha v1.0.0", resumed, refused, refused},
	{"upgrade-major", `{"to":18}`, "pgha upgrade postgres --to 18", resumed, takesOver, refused},
	{"upgrade-postgres", `{}`, "pgha upgrade postgres", advised, refused, refused},
	{"import", `{"source":"postgresql://u:secret@old/d"}`, "pgha import --from-file FILE # FILE has the URL of old:5432/d",
		advised, beside, beside},
	{"import-finish", `{}`, "pgha import finish", advised, beside, beside},
	{"rotate-ca", `{"step":"sign"}`, "pgha rotate ca --sign", resumed, refused, refused},
	{"site-move", `{"allow_data_loss":true}`, "pgha site move --allow-data-loss # on n1", advised, beside, beside},
	{"restart", `{"rolling":true}`, "pgha restart --rolling", advised, refused, refused},
	{"backup-now", `{"full":true}`, "pgha backup now --full", advised, beside, beside},
	{"backup-check", `{}`, "pgha backup check --now", advised, beside, beside},
	{"verify-data", `{}`, "pgha doctor --data", advised, beside, beside},
	{"collation-reindex", `{}`, "pgha collation reindex", advised, beside, beside},
}

var detached = api.OperationRequest{ID: "first", Detach: true}

func TestPairsOfOperations(t *testing.T) {
	specs, etcd := declaredOperations(), startPlainEtcd(t)
	for kind, spec := range specs {
		if spec.Command != nil && !slices.ContainsFunc(longOperations, func(l longOperation) bool { return l.kind == kind }) {
			t.Errorf("the table lacks the long operation %s", kind)
		}
	}
	for _, l := range longOperations {
		pair := func(event string, check func(*testing.T, *operationRig, context.CancelFunc, <-chan api.OperationLine)) {
			t.Run(l.kind+"/"+event, func(t *testing.T) {
				r := newOperationRig(t, etcd, specs[l.kind], l.request, l.failover == takesOver)
				terminal, hangUp := context.WithCancel(t.Context())
				defer hangUp()
				check(t, r, hangUp, r.send(terminal, detached))
			})
		}
		pair("lost terminal", func(t *testing.T, r *operationRig, hangUp context.CancelFunc, end <-chan api.OperationLine) {
			hangUp()
			id := r.operation().ID
			close(r.release)
			if line := <-end; line.Error != nil || !isNotified(t, r, id) {
				t.Errorf("the operation failed or was not notified: %+v", line)
			}
		})
		pair("restart of its daemon", func(t *testing.T, r *operationRig, _ context.CancelFunc, _ <-chan api.OperationLine) {
			id := r.operation().ID
			r.crashDaemon()
			if o := r.operation(); o.State != api.OperationUnknown {
				t.Errorf("nothing runs, but the state is %s", o.State)
			}
			if o := r.awaitEnd(); o.ID != id || o.State != l.afterCrash || o.State == advised && o.Continue != l.command {
				t.Errorf("it ended as %+v", o)
			}
		})
		pair("repeated command", func(t *testing.T, r *operationRig, _ context.CancelFunc, end <-chan api.OperationLine) {
			second := r.send(t.Context(), api.OperationRequest{ID: "second", Detach: true})
			close(r.release)
			<-end
			if line := <-second; string(line.Result) != `"the result"` || r.starts.Load() != 1 || r.operation().Command != l.command {
				t.Errorf("%d starts of %q; the second command got %+v", r.starts.Load(), r.operation().Command, line)
			}
			if isNotified(t, r, r.operation().ID) {
				t.Error("the end was notified, although commands have shown it")
			}
		})
		pair("maintenance window", func(t *testing.T, r *operationRig, _ context.CancelFunc, _ <-chan api.OperationLine) {
			if ops.DescribeLong(r.runner.Running()) == "" {
				t.Error("the window does not wait")
			}
		})
		for other, want := range map[string]meeting{"failover": l.failover, "switchover": l.switchover, "backup-now": beside} {
			pair(other, func(t *testing.T, r *operationRig, _ context.CancelFunc, end <-chan api.OperationLine) {
				if got := meet(r, specs[other], end); got != want {
					t.Errorf("%s %s, want: %s", other, got, want)
				}
			})
		}
	}
}

// meet starts a second operation, and then lets the first one go on.
func meet(r *operationRig, second ops.Spec, end <-chan api.OperationLine) meeting {
	refusal := r.runOther(second, api.OperationRequest{ID: "second", Actor: api.ActorPgha}, nil)
	close(r.release)
	switch first := <-end; {
	case refusal == nil && first.Error == nil:
		return beside
	case refusal == nil && r.operation().State == api.OperationInterrupted:
		return takesOver
	case refusal != nil && first.Error == nil && strings.Contains(refusal.Message, "pgha operation cancel "+r.operation().ID):
		return refused
	}
	return "fails"
}

func isNotified(t *testing.T, r *operationRig, id string) bool {
	must.Succeed(t, r.n.FlushEvents())
	events, _, err := r.n.Events(t.Context(), time.Time{}, 0)
	must.Succeed(t, err)
	return slices.ContainsFunc(events, func(e api.Event) bool { return e.Operation == id })
}

func TestLifetimeOfAnOperation(t *testing.T) {
	specs, etcd := declaredOperations(), startPlainEtcd(t)
	run := func(name string, want api.OperationState, act func(*testing.T, *operationRig)) {
		t.Run(name, func(t *testing.T) {
			r := newOperationRig(t, etcd, specs["restore"], `{"to":"latest"}`, true)
			act(t, r)
			if o := r.awaitEnd(); o.State != want || r.starts.Load() != 1 {
				t.Errorf("after %d starts, it ended as %+v", r.starts.Load(), o)
			}
		})
	}
	run("a released client closes its request", api.OperationCanceled, func(t *testing.T, r *operationRig) {
		request, closeRequest := context.WithCancel(t.Context())
		defer closeRequest()
		r.send(request, api.OperationRequest{ID: "old"})
	})
	run("Ctrl-C", api.OperationCanceled, func(t *testing.T, r *operationRig) {
		r.send(t.Context(), detached)
		must.Succeed(t, r.runner.Interrupt(detached.ID))
	})
	run("Ctrl-C in a repeated command", api.OperationCanceled, func(t *testing.T, r *operationRig) {
		r.send(t.Context(), detached)
		r.send(t.Context(), api.OperationRequest{ID: "second", Detach: true})
		must.Succeed(t, r.runner.Interrupt("second"))
	})
	run("a repeated command loses its terminal", api.OperationDone, func(t *testing.T, r *operationRig) {
		r.send(t.Context(), detached)
		terminal, hangUp := context.WithCancel(t.Context())
		second := r.send(terminal, api.OperationRequest{ID: "second", Detach: true})
		hangUp()
		<-second
		close(r.release)
	})
	run("canceled before it is resumed", api.OperationCanceled, func(t *testing.T, r *operationRig) {
		end := r.send(t.Context(), detached)
		_ = r.runOther(specs["failover"], api.OperationRequest{}, nil)
		<-end
		wait.Until(t, "the cancellation", func() bool { return r.runner.Cancel(t.Context(), r.operation().ID, "bob@n2") == nil })
	})
	run("a refused failover", api.OperationDone, func(t *testing.T, r *operationRig) {
		r.send(t.Context(), detached)
		if r.runOther(specs["failover"], api.OperationRequest{}, errors.New("there is a primary")) == nil {
			t.Error("the failover ran")
		}
		close(r.release)
	})
	run("it ends while the prompt of a repeated command waits", api.OperationDone, func(t *testing.T, r *operationRig) {
		end := r.send(t.Context(), detached)
		var plan api.Plan
		must.Succeed(t, json.Unmarshal((<-r.send(t.Context(), api.OperationRequest{Detach: true, DryRun: true})).Result, &plan))
		close(r.release)
		<-end
		<-r.send(t.Context(), api.OperationRequest{Detach: true, Attach: plan.Running})
	})
	run("pgha resumes it while the prompt of a repeated command waits", api.OperationDone, func(t *testing.T, r *operationRig) {
		r.send(t.Context(), detached)
		r.crashDaemon()
		var plan api.Plan
		must.Succeed(t, json.Unmarshal((<-r.send(t.Context(), api.OperationRequest{Detach: true, DryRun: true})).Result, &plan))
		r.awaitEnd()
		close(r.release)
		<-r.send(t.Context(), api.OperationRequest{Detach: true, Attach: plan.Running})
	})
	run("another operator completes it while a prompt waits", api.OperationCanceled, func(t *testing.T, r *operationRig) {
		end := r.send(t.Context(), detached)
		must.Succeed(t, r.runner.Interrupt(detached.ID))
		<-end
		close(r.release)
		phase := &ops.Unfinished{}
		r.spec.Unfinished = func(json.RawMessage) *ops.Unfinished { return phase }
		var plan api.Plan
		must.Succeed(t, json.Unmarshal((<-r.send(t.Context(), api.OperationRequest{Detach: true, DryRun: true})).Result, &plan))
		phase = nil
		if line := <-r.send(t.Context(), api.OperationRequest{Detach: true, Attach: plan.Running}); line.Error == nil {
			t.Error("the outdated plan was accepted")
		}
	})
	run("a repeated command is refused before the resumption", api.OperationDone, func(t *testing.T, r *operationRig) {
		r.send(t.Context(), detached)
		r.crashDaemon()
		refusing, req := r.spec, api.OperationRequest{Detach: true, Request: json.RawMessage(r.request)}
		refusing.Run = func(context.Context, *node.Node, *ops.Run, json.RawMessage) (any, error) {
			return nil, errors.New("paused")
		}
		r.runner.Serve(t.Context(), refusing, req, func(api.OperationLine) {})
	})
	run("its command outlives the terminal", api.OperationDone, func(t *testing.T, r *operationRig) {
		end := r.send(t.Context(), detached)
		must.Succeed(t, r.runner.MarkUnwatched(detached.ID))
		close(r.release)
		<-end
		if !isNotified(t, r, r.operation().ID) {
			t.Error("the end was not notified")
		}
	})
	run("a later plan mentions an unseen end", api.OperationDone, func(t *testing.T, r *operationRig) {
		terminal, hangUp := context.WithCancel(t.Context())
		end := r.send(terminal, detached)
		hangUp()
		close(r.release)
		<-end
		if plan := <-r.send(t.Context(), api.OperationRequest{DryRun: true}); !strings.Contains(string(plan.Result), "already finished") {
			t.Errorf("plan: %s", plan.Result)
		}
	})
	run("its client stops reading", api.OperationDone, func(t *testing.T, r *operationRig) {
		close(r.release)
		go r.runner.Serve(t.Context(), r.spec, detached, func(api.OperationLine) { <-t.Context().Done() })
		wait.Until(t, "the start", func() bool { return r.starts.Load() > 0 })
	})
}
