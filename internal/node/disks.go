package node

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/base/diskcheck"
	"pgha/internal/base/schedule"
)

const pathDiskFailure = "/v1/disk-failure"

// exitCheckTimeout bounds the delay of the daemon's exit by a disk that hangs.
const exitCheckTimeout = time.Second

// diskNotice tells a peer that a daemon exits with a failed disk. etcd ends the daemon at its first failed write, which is usually
// before the next report.
type diskNotice struct {
	Started time.Time `json:"started"` // identifies the daemon, as in its reports
	Message string    `json:"message"`
}

// DiskJob keeps the condition [api.CodeDiskFailed] current. When the daemon exits, it tells the peers of a failed disk.
func (n *Node) DiskJob(started time.Time) schedule.Job {
	return schedule.Job{
		Name:   "check for failed disks",
		Every:  ReportInterval.Idle(),
		Sooner: func() time.Duration { return n.Pacer.Interval(ReportInterval) },
		Run: func(ctx context.Context) error {
			n.checkDisks(ctx)
			return nil
		},
		Stop: func() { n.announceFailedDisks(context.Background(), started) },
	}
}

func (n *Node) announceFailedDisks(ctx context.Context, started time.Time) {
	checkCtx, cancel := context.WithTimeout(ctx, exitCheckTimeout)
	defer cancel()
	n.checkDisks(checkCtx)
	for _, c := range n.Conditions().With(api.CodeDiskFailed) {
		n.sendDiskNotice(ctx, diskNotice{Started: started, Message: c.Message})
	}
}

func (n *Node) checkDisks(ctx context.Context) {
	var err error
	if failure := diskcheck.Describe(ctx, func() []string { return n.Paths.DiskDirs(n.Config.Postgres.DataDir) }); failure != "" {
		err = errors.New(failure)
	}
	if ctx.Err() == nil {
		n.RecordCondition(api.Condition{Code: api.CodeDiskFailed, Remedy: diskcheck.Remedy}, err)
	}
}

func (n *Node) sendDiskNotice(ctx context.Context, notice diskNotice) {
	ctx, cancel := context.WithTimeout(ctx, PeerTimeout)
	defer cancel()
	var sends sync.WaitGroup
	for _, m := range n.World().Members {
		if m.Name == n.Config.Name {
			continue
		}
		sends.Go(func() {
			if err := n.Peers.Call(ctx, http.MethodPost, m.APIAddr(), pathDiskFailure, notice, &None{}); err != nil {
				n.Log.Warn("cannot report the failed disk to a node that is down or runs an older version", "node", m.Name, "err", err)
			}
		})
	}
	sends.Wait()
}

// DiskNoticeEndpoint receives the notices of [Node.DiskJob]. A member can speak only for itself.
func (n *Node) DiskNoticeEndpoint() Endpoint {
	return Members.Allow("POST "+pathDiskFailure, func(w http.ResponseWriter, r *http.Request) {
		var notice diskNotice
		caller, err := n.Caller(r)
		if err == nil {
			err = api.Read(w, r, &notice)
		}
		if err == nil {
			n.Peers.recordDiskNotice(caller.Node, notice)
		}
		api.Reply(w, None{}, err)
	})
}

func (p *Peers) recordDiskNotice(name string, notice diskNotice) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.diskNotices == nil {
		p.diskNotices = map[string]diskNotice{}
	}
	p.diskNotices[name] = notice
}

// LastDiskFailure returns the failed disks that a member had when it was last heard of.
func (p *Peers) LastDiskFailure(name string) api.Conditions {
	p.mu.Lock()
	defer p.mu.Unlock()
	if notice, ok := p.diskNotices[name]; ok {
		return api.Conditions{api.CodeDiskFailed.New(api.Printable(notice.Message), diskcheck.Remedy)}
	}
	return p.last[name].Conditions.With(api.CodeDiskFailed)
}
