package ldap

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	goldap "github.com/go-ldap/ldap/v3"

	"pgha/api"
	"pgha/internal/ops"
)

const (
	// maxRejecting servers prove that the password is wrong. They may share their count of failures; a single one may be broken.
	maxRejecting = 2
	// maxTurnWait keeps a silent server from delaying the others.
	maxTurnWait = time.Second
	// repeatedPause follows a second rejection, because some directories count failures until the next successful bind.
	repeatedPause = 24 * time.Hour
)

// rejections remembers the servers that have rejected the bind password. Repeated attempts would lock the account for all of its users.
type rejections struct {
	try  prober
	turn chan struct{} // lets a probe learn from the one before it

	mu       sync.Mutex
	settings []byte // as stored; each pgha user ldap on changes them
	byServer map[string]rejection
}

type rejection struct {
	until time.Time
	err   error
}

func newRejections(try prober) *rejections {
	return &rejections{try: try, turn: make(chan struct{}, 1), byServer: map[string]rejection{}}
}

func isRejection(err error) bool {
	return goldap.IsErrorWithCode(err, goldap.LDAPResultInvalidCredentials)
}

// useSettings forgets the rejections of other settings.
func (r *rejections) useSettings(sealed []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !bytes.Equal(r.settings, sealed) {
		r.settings, r.byServer = sealed, map[string]rejection{}
	}
}

// recent returns the rejection that forbids a bind to server, if any.
func (r *rejections) recent(server string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	rejecting := 0
	for _, name := range slices.Sorted(maps.Keys(r.byServer)) {
		last := r.byServer[name]
		if time.Now().After(last.until) {
			continue
		}
		rejecting++
		if name == server || rejecting == maxRejecting {
			return last.err
		}
	}
	return nil
}

// probe is like [manager.probe], but repeats a recent rejection without contacting the server.
func (r *rejections) probe(ctx context.Context, d api.LDAP, server, user string) error {
	select {
	case r.turn <- struct{}{}:
		defer func() { <-r.turn }()
	case <-time.After(maxTurnWait):
	}
	if err := r.recent(server); err != nil {
		return err
	}
	err := r.try(ctx, d, server, user)
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil {
		delete(r.byServer, server)
	}
	if !isRejection(err) {
		return err
	}
	pause := ops.RejectedLoginPause
	if _, repeated := r.byServer[server]; repeated || len(r.byServer) >= maxRejecting {
		pause = repeatedPause
	}
	err = fmt.Errorf("%w, then repeat pgha user ldap on; otherwise pgha waits %s, so that it does not lock the account", err, api.Age(pause))
	r.byServer[server] = rejection{time.Now().Add(pause), err}
	return err
}
