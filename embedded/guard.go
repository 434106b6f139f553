package embedded

import (
	"context"
	"sync"

	"go.etcd.io/etcd/server/v3/etcdserver"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

var errStopping = status.Error(codes.Unavailable, ErrStopped.Error())

// requestGuard keeps requests away from a member's closed database. etcd closes the database when it stops, which a removed
// member does on its own. A later read panics while it holds a lock, and all further reads wait for that lock forever.
type requestGuard struct {
	es       *etcdserver.EtcdServer
	stopping context.Context // canceled when the member begins to stop
	requests sync.RWMutex    // each running request holds it for reading
}

func newRequestGuard(es *etcdserver.EtcdServer) *requestGuard {
	stopping, cancelRequests := context.WithCancel(context.Background())
	g := &requestGuard{es: es, stopping: stopping}
	es.GoAttach(func() { // etcd waits for attached goroutines before it closes the database
		<-es.StoppingNotify()
		cancelRequests()
		g.requests.Lock() // waits for the running requests, and is never released
	})
	return g
}

// guarded calls request while the member's database is open. It cancels the request and returns errStopping if the member stops.
func guarded[T any](ctx context.Context, g *requestGuard, request func(context.Context) (T, error)) (T, error) {
	var none T
	if !g.requests.TryRLock() {
		return none, errStopping
	}
	defer g.requests.RUnlock()
	if g.isStopping() { // also covers a member that was stopping already, and so has attached no goroutine
		return none, errStopping
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(g.stopping, cancel)()
	resp, err := request(ctx)
	if err != nil && g.isStopping() {
		return none, errStopping
	}
	return resp, err
}

func (g *requestGuard) isStopping() bool {
	select {
	case <-g.es.StoppingNotify():
		return true
	default:
		return false
	}
}
