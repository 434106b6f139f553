package ldap

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"time"

	goldap "github.com/go-ldap/ldap/v3"

	"pgha/api"
)

// rejectedPause exceeds the 30 minutes for which directories commonly count wrong passwords, or lock an account.
const rejectedPause = 35 * time.Minute

// rejections remembers the servers that have rejected the bind password. Repeated attempts would lock the account for all of its users.
type rejections struct {
	mu       sync.Mutex
	settings []byte // as stored; each pgha user ldap on changes them
	byServer map[string]rejection
}

type rejection struct {
	at  time.Time
	err error
}

// useSettings forgets the rejections of other settings.
func (r *rejections) useSettings(sealed []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !bytes.Equal(r.settings, sealed) {
		r.settings, r.byServer = sealed, map[string]rejection{}
	}
}

// probe is like the function probe, but repeats a recent rejection without contacting the server.
func (r *rejections) probe(ctx context.Context, d api.LDAP, server, user string) error {
	r.mu.Lock()
	last := r.byServer[server]
	r.mu.Unlock()
	if time.Since(last.at) < rejectedPause {
		return last.err
	}
	err := probe(ctx, d, server, user)
	if !goldap.IsErrorWithCode(err, goldap.LDAPResultInvalidCredentials) {
		return err
	}
	err = fmt.Errorf("%w, then repeat pgha user ldap on; until then pgha binds only every %s, so that it does not lock the account",
		err, api.Age(rejectedPause))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.byServer[server] = rejection{time.Now(), err}
	return err
}
