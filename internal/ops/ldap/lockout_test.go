package ldap

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	goldap "github.com/go-ldap/ldap/v3"

	"pgha/api"
)

func TestRejectedPasswordIsRarelyRepeated(t *testing.T) {
	for name, c := range map[string]struct {
		accepts           func(server string) bool
		failures, working int
	}{
		"changed password":  {func(string) bool { return false }, 4, 0},
		"one broken server": {func(server string) bool { return server != "a" }, 2, 4},
	} {
		synctest.Test(t, func(t *testing.T) {
			var failures atomic.Int32
			r := newRejections(func(_ context.Context, _ api.LDAP, server, _ string) error {
				if c.accepts(server) {
					return nil
				}
				failures.Add(1)
				return goldap.NewError(goldap.LDAPResultInvalidCredentials, errors.New("wrong password"))
			})
			var working []string
			for range 23 * 6 {
				working, _ = probeAll(t.Context(), api.LDAP{Servers: []string{"a", "b", "c", "d", "e"}}, absentUser, r.probe)
				<-time.After(10 * time.Minute)
			}
			if int(failures.Load()) != c.failures || len(working) != c.working {
				t.Errorf("%s: %d failed binds in a day and the servers %q, want %d and %d",
					name, failures.Load(), working, c.failures, c.working)
			}
		})
	}
}
