package integrity

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pace"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/datacheck"
)

var (
	scanTask     = node.Task[scanRequest, scanResult]{Name: "scan-data"}
	progressTask = node.Task[node.None, int64]{Name: "scan-data-progress", Timeout: 5 * time.Second}
	probeTask    = node.Task[datacheck.ProbeRequest, []datacheck.Contents]{Name: "probe-data"}
	wholeTask    = node.Task[wholeRequest, [][]byte]{Name: "read-small-files"}
	// compareTask is a scan that does not wait for another one, which may take days.
	compareTask = node.Task[scanRequest, scanResult]{Name: "compare-data"}
)

type wholeRequest struct {
	Files []string `json:"files"`
}

// scanRequest has the fields of [datacheck.Scan].
type scanRequest struct {
	Nodes     []string   `json:"nodes"`
	Horizon   uint64     `json:"horizon"`
	Paced     bool       `json:"paced"`
	SizesOnly bool       `json:"sizes_only"`
	Spread    bool       `json:"spread,omitzero"`
	Share     pace.Share `json:"share,omitzero"`
	// Pass, unless it is empty, makes the scan save its position, and resume one of the same pass.
	Pass string `json:"pass,omitzero"`
}

type scanResult struct {
	Bytes    int64              `json:"bytes"`
	Findings datacheck.Findings `json:"findings"`
	// Started is the start of the first attempt, if the scan was resumed.
	Started time.Time `json:"started,omitzero"`
}

// saveInterval is the least time between two saved positions.
const saveInterval = 10 * time.Second

var errSuperseded = errors.New("a command verifies the data instead")

// localScan runs one scan of this node at a time.
type localScan struct {
	n     *node.Node
	busy  sync.Mutex
	bytes atomic.Int64
	// cancelPaced ends a scheduled scan, which may take days.
	cancelPaced atomic.Pointer[context.CancelCauseFunc]
}

func registerTasks(n *node.Node) {
	local := &localScan{n: n}
	scanTask.Register(n, local.run)
	compareTask.Register(n, func(ctx context.Context, req scanRequest) (scanResult, error) {
		separate := &localScan{n: n}
		return separate.run(ctx, req)
	})
	truncationTask.Register(n, func(ctx context.Context, req truncationRequest) (datacheck.Truncations, error) {
		return findTruncatedHere(ctx, n, req)
	})
	progressTask.Register(n, func(context.Context, node.None) (int64, error) { return local.bytes.Load(), nil })
	wholeTask.Register(n, func(_ context.Context, req wholeRequest) ([][]byte, error) {
		return datacheck.ReadWhole(n.Config.Postgres.DataDir, req.Files)
	})
	probeTask.Register(n, func(ctx context.Context, req datacheck.ProbeRequest) ([]datacheck.Contents, error) {
		share := pace.Unlimited
		if req.Paced {
			share = pace.InDaemon
		}
		ctx, stop := n.PaceWork(ctx, share)
		defer stop()
		return datacheck.Probe(ctx, n.Config.Postgres.DataDir, req)
	})
}

// CopyOn gives access to a member's server and files.
func CopyOn(n *node.Node, m cluster.Member) datacheck.Copy {
	return datacheck.Copy{
		Name: m.Name,
		Connect: func(ctx context.Context, database string) (*pgx.Conn, error) {
			return n.ConnectPostgres(ctx, m, database)
		},
		Probe: func(ctx context.Context, req datacheck.ProbeRequest) ([]datacheck.Contents, error) {
			return probeTask.RunOn(ctx, n, m, req)
		},
		ReadWhole: func(ctx context.Context, files []string) ([][]byte, error) {
			return wholeTask.RunOn(ctx, n, m, wholeRequest{files})
		},
	}
}

func (l *localScan) run(ctx context.Context, req scanRequest) (scanResult, error) {
	scan := datacheck.Scan{
		DataDir: l.n.Config.Postgres.DataDir, Horizon: req.Horizon, Paced: req.Paced, SizesOnly: req.SizesOnly, Spread: req.Spread,
		OnProgress: func(bytes int64) { l.bytes.Add(bytes) },
	}
	for _, name := range req.Nodes {
		m, err := l.n.Member(name)
		if err != nil {
			return scanResult{}, err
		}
		scan.Copies = append(scan.Copies, CopyOn(l.n, m))
		if name == l.n.Config.Name {
			scan.Self = CopyOn(l.n, m)
		}
	}
	if scan.Self.Name == "" {
		return scanResult{}, cluster.Errorf(cluster.CodeBadRequest, "the nodes to verify do not include %s", l.n.Config.Name)
	}
	if err := l.awaitTurn(ctx, req.Paced); err != nil {
		return scanResult{}, err
	}
	defer l.busy.Unlock()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if req.Paced {
		l.cancelPaced.Store(&cancel)
	}
	l.bytes.Store(0)
	started := l.resume(&scan, req)
	ctx, stop := l.n.PaceWork(ctx, req.Share)
	defer stop()
	findings, err := scan.Run(ctx)
	return scanResult{Bytes: l.bytes.Load(), Findings: findings, Started: started}, err
}

// resume makes a scan continue its pass. It returns the start of that pass, or zero if the scan begins at the first file.
func (l *localScan) resume(scan *datacheck.Scan, req scanRequest) (started time.Time) {
	if req.Pass == "" || req.SizesOnly {
		return started
	}
	saved := readPosition(l.n)
	if saved.Pass == req.Pass {
		started = saved.Started
		l.n.Log.Info("resuming the verification", "after", saved.After)
	} else {
		saved = position{Pass: req.Pass, Nodes: req.Nodes, Started: l.n.Now().UTC()}
	}
	scan.After, scan.SaveEvery = saved.After, saveInterval
	scan.OnPosition = func(after string) {
		saved.After = after
		saved.save(l.n)
	}
	return started
}

// awaitTurn locks busy. A command takes precedence over the schedule.
func (l *localScan) awaitTurn(ctx context.Context, paced bool) error {
	return poll.Until(ctx, 50*time.Millisecond, 0, func() (bool, error) {
		if l.busy.TryLock() {
			return true, nil
		}
		if paced {
			return false, errSuperseded
		}
		if cancel := l.cancelPaced.Load(); cancel != nil {
			(*cancel)(errSuperseded)
		}
		return false, nil
	})
}
