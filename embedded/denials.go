package embedded

import (
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const (
	denialLogInterval = time.Minute
	maxDenialKinds    = 256
)

// denialLog counts denied connections and requests. It logs each caller and port at most once a minute, with the count since the
// last entry.
type denialLog struct {
	log   *slog.Logger
	total atomic.Uint64
	mu    sync.Mutex
	kinds map[string]*denialEntry
}

type denialEntry struct {
	loggedAt time.Time
	count    int // since loggedAt
}

func (l *denialLog) record(caller, port, action, advice string) {
	l.total.Add(1)
	// Log asynchronously: peer connections are accepted serially, so a blocked log would stall them all.
	if n := l.count(caller + " " + port); n > 0 {
		go l.log.Warn("etcd has refused "+caller, "port", port, "what", action, "times", n, "advice", advice)
	}
}

// count adds a denial and returns the number to log, or 0 if rate-limited.
func (l *denialLog) count(kind string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	k := l.kinds[kind]
	if k == nil {
		if l.kinds == nil || len(l.kinds) >= maxDenialKinds {
			l.kinds = map[string]*denialEntry{}
		}
		k = &denialEntry{}
		l.kinds[kind] = k
	}
	k.count++
	now := time.Now()
	if now.Sub(k.loggedAt) < denialLogInterval {
		return 0
	}
	n := k.count
	*k = denialEntry{loggedAt: now}
	return n
}

// onHandshakeFailure returns a callback that records certificates rejected by TLS. It ignores clients that disconnect, such as
// port checks and clients that reject this member's certificate.
func (l *denialLog) onHandshakeFailure(port string) func(*tls.Conn, error) {
	return func(c *tls.Conn, err error) {
		var op *net.OpError
		if errors.Is(err, io.EOF) || errors.As(err, &op) { // closed by the client
			return
		}
		l.record("a connection from "+remoteHost(c), port, err.Error(),
			"the client has no certificate that is currently valid for this cluster: renew it (pgha cert renew), "+
				"or investigate the connection")
	}
}

func remoteHost(c net.Conn) string {
	host, _, err := net.SplitHostPort(c.RemoteAddr().String())
	if err != nil {
		return c.RemoteAddr().String()
	}
	return host
}
