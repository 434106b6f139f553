package embedded

import (
	"context"
	"net"
	"net/http"
	"path"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp"
)

// minStreamAge protects a new stream from closeOld. etcd counts a peer only when it has been connected for HealthInterval, and all
// peers must count at the same time, so each must count for more than half of a stream's life.
const minStreamAge = 3 * etcdserver.HealthInterval

var appendStreamPrefix = path.Join(rafthttp.RaftStreamPrefix, "msgapp") + "/"

// appendStreams tracks the connections on which this member sends log entries to its peers, so that it can make them reconnect.
//
// etcd marks a peer as inactive when a request to it fails, and as active when a stream connects. A request that was sent while the
// peer was down can fail after the streams are back. The peer then stays inactive although it votes, and etcd refuses membership
// changes until a stream connects again (etcd issue 14523).
//
// Of a peer's two streams, this one is safe to close: raft sends lost entries again, but not a lost proposal. Until it is back, each
// end may count the other as down.
type appendStreams struct {
	openedAt sync.Map // net.Conn -> time.Time
}

type connKey struct{}

// withConn is the ConnContext of a server whose handler comes from track.
func withConn(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, conn)
}

// track records each stream while next serves it.
func (a *appendStreams) track(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, appendStreamPrefix) {
			conn := r.Context().Value(connKey{})
			a.openedAt.Store(conn, time.Now())
			defer a.openedAt.Delete(conn)
		}
		next.ServeHTTP(w, r)
	})
}

// closeOld closes the streams that are older than minStreamAge. Their peers open new ones at once.
func (a *appendStreams) closeOld() {
	for conn, openedAt := range a.openedAt.Range {
		if time.Since(openedAt.(time.Time)) > minStreamAge {
			_ = conn.(net.Conn).Close() // it may be closed already
		}
	}
}
