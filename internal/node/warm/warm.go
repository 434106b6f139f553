// Package warm keeps the primary's cached relation pages in a replica's page cache, so that the replica is fast once promoted.
// Physical replication gives all nodes the same file names. Only names and page numbers cross the network.
package warm

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"pgha/api"
	"pgha/internal/base/pagecache"
	"pgha/internal/base/poll"
	"pgha/internal/base/schedule"
	"pgha/internal/node"
	"pgha/internal/pg/postgres"
)

const (
	pathCachedPages = "/v1/cached-pages"
	roundInterval   = time.Minute
	batchTimeout    = time.Minute
	// restFactor limits the comparison to 0.25 % of a core. That leaves a margin for JSON, TLS and the garbage collector.
	restFactor = 400
	maxRest    = 30 * time.Minute
)

var urgentTask = node.Task[node.None, node.None]{Name: "warm-cache", Timeout: 3 * time.Second}

// BeforeSwitchover runs a round without pauses on the replica, for at most 3 s or a twentieth of the time that ctx has left.
func BeforeSwitchover(ctx context.Context, n *node.Node, replica string) {
	task := urgentTask
	if deadline, limited := ctx.Deadline(); limited {
		task.Timeout = min(task.Timeout, time.Until(deadline)/20)
	}
	ctx, cancel := context.WithTimeout(ctx, task.Timeout)
	defer cancel()
	go func() { // a local read from a stalled disk cannot be interrupted
		defer cancel()
		if m, err := n.Member(replica); err == nil {
			_, _ = task.RunOn(ctx, n, m, node.None{}) // a cold cache or an older replica must not prevent the switchover
		}
	}()
	<-ctx.Done()
}

// Endpoint lists this node's cached pages. It is not a task, because each task makes an idle node poll faster.
func Endpoint(n *node.Node) node.Endpoint {
	var buffers bufferList
	return node.DataMembers.Allow("POST "+pathCachedPages, func(w http.ResponseWriter, r *http.Request) {
		var req batchRequest
		err := api.Read(w, r, &req)
		if err == nil {
			err = n.RequireDataNode("has no PostgreSQL")
		}
		if err != nil {
			api.Reply(w, nil, err)
			return
		}
		_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // the batch may outlast the server's read timeout
		if req.Buffers && req.After == "" && !req.Urgent && !buffers.isCurrent(r.Context(), n.ReadLocalPostgres) {
			if err := buffers.refresh(r.Context(), time.Now(), n.ConnectLocalPostgres); err != nil {
				n.Log.Info("cannot list the pages in shared_buffers", "err", err)
			}
		}
		b, err := listCached(r.Context(), n.Config.Postgres.DataDir, buffers.files(), req, maxBatchFiles)
		api.Reply(w, b, withRemedy(n, err))
	})
}

// withRemedy explains a refused mincore call: a daemon that was upgraded in place keeps the previous system call filter.
func withRemedy(n *node.Node, err error) error {
	if errors.Is(err, unix.EPERM) {
		return fmt.Errorf("%w: to apply the current unit, run on %s: systemctl restart pgha", err, n.Config.Name)
	}
	return err
}

// Warmer warms this node's page cache while the node is a replica.
type Warmer struct {
	n        *node.Node
	watcher  *postgres.Watcher
	permille atomic.Int64
	budget   readBudget // of the rounds that Job starts
}

// New returns a Warmer and registers its task.
func New(n *node.Node, watcher *postgres.Watcher) *Warmer {
	w := &Warmer{n: n, watcher: watcher}
	urgentTask.Register(n, func(ctx context.Context, _ node.None) (node.None, error) {
		ctx, cancel := context.WithTimeout(ctx, urgentTask.Timeout)
		defer cancel()
		return node.None{}, w.runRound(ctx, true)
	})
	return w
}

// Ratio returns the share of the primary's cached pages that the last round found cached here, or 0 if that is unknown.
func (w *Warmer) Ratio() float64 { return float64(w.permille.Load()) / 1000 }

// Job repeats rounds. A failure is only logged: it does not affect availability, and older primaries have no list.
func (w *Warmer) Job() schedule.Job {
	failing := false
	forget := func() { w.permille.Store(0) }
	run := func(ctx context.Context) error {
		err := w.runRound(ctx, false)
		if err != nil {
			forget()
		}
		failed := err != nil && !errors.Is(err, context.Canceled)
		if failed && !failing {
			w.n.Log.Info("cannot warm the page cache", "err", withRemedy(w.n, err))
		}
		failing = failed
		return nil
	}
	applies := func() bool {
		world := w.n.World()
		return !world.Settings.NoCacheWarming && !w.n.HoldsLeaderKey(world.View)
	}
	return schedule.Job{
		Name: "warm the page cache", Long: true, While: applies, Every: roundInterval, WaitFirst: true, Run: run, Stop: forget,
	}
}

// runRound compares all relation files with the primary's once. It returns [context.Canceled] if this node is not to be warmed.
func (w *Warmer) runRound(ctx context.Context, urgent bool) error {
	primary, err := w.n.Member(w.n.World().View.Leader)
	active := func() bool {
		world := w.n.World()
		return !world.Settings.NoCacheWarming && world.View.Leader == primary.Name && w.watcher.Latest().Streaming
	}
	if err != nil || !active() {
		return context.Canceled
	}
	capacity := pagecache.Capacity(os.DirFS("/")) / pageSize * 95 / 100 // the rest is for the WAL and programs
	l := &loader{dataDir: w.n.Config.Postgres.DataDir, urgent: urgent, active: active, capacity: int(capacity)}
	if !urgent {
		l.budget = w.budget
		l.budget.refill(time.Now())
		defer func() { w.budget = l.budget }()
	}
	var rest time.Duration
	// The pages in shared_buffers come first, because memory or the budget may not suffice for all pages.
	for req := (batchRequest{Urgent: urgent, Buffers: true}); active(); {
		var b batch
		callCtx, cancel := context.WithTimeout(ctx, batchTimeout)
		err := w.n.Peers.Call(callCtx, http.MethodPost, primary.APIAddr(), pathCachedPages, req, &b)
		cancel()
		if err != nil {
			return fmt.Errorf("list the cached pages of %s: %w", primary.Name, err)
		}
		cpu, err := l.load(ctx, b.Files)
		if err != nil {
			return err
		}
		last := b.Next <= req.After
		done := last && !req.Buffers
		if done {
			w.permille.Store(1000 - 1000*int64(l.wanted-l.found)/int64(max(1, l.wanted)))
		}
		replicas := time.Duration(len(w.n.DataNodes()) - 1) // each of them asks the primary
		rest += restFactor * max(cpu, replicas*b.CPU)
		if !urgent && (done || !last) { // a database that fits into one batch rests only after its reads
			poll.Sleep(ctx, min(maxRest, rest))
			rest = 0
		}
		if done {
			return nil
		}
		req.After, req.Buffers = b.Next, req.Buffers && !last
	}
	return context.Canceled
}
