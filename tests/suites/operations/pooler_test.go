//go:build full

package operations

import (
	"fmt"
	"strings"
	"testing"

	"pgha/api"
)

// poolerAddrs are the listen addresses of PgBouncer and of its route to the primary.
var poolerAddrs = []string{"127.0.0.1:5443", "127.0.0.2:5443"}

func (r *testRig) checkPoolerOff(t *testing.T) {
	t.Helper()
	for _, host := range []string{"n1", "n2"} {
		r.AwaitStatus(t, host, "no PgBouncer", func(s api.Status) bool {
			return !strings.Contains(fmt.Sprintf("%+v", s.Members), "pgbouncer")
		})
		for _, addr := range poolerAddrs {
			if c, err := r.Host(host).Dial(t.Context(), "tcp", addr); err == nil {
				_ = c.Close()
				t.Errorf("somebody listens on %s of %s", addr, host)
			}
		}
	}
}
