//go:build full && extended

package systemd_test

import (
	"strings"
	"testing"
	"time"
)

func TestDrillInSandbox(t *testing.T) {
	cs := &clusterSuite{}
	cs.boot(t)
	cs.ensureSettled(t)
	ctx := timeoutContext(t, 10*time.Minute)
	for _, fault := range []string{"isolate", "crash"} {
		replica := cs.n2
		if waitHealthy(t, cs.machines()...).Leader == "n2" {
			replica = cs.n1
		}
		page := "/root/" + fault + ".html"
		out := runLogged(ctx, t, replica, 0, "pgha", "drill", "--yes", "--fault", fault, "-o", page)
		if html := mustRun(ctx, t, replica, "cat", page); !strings.Contains(out, "PASSED") || !strings.Contains(html, ">PASSED<") {
			t.Errorf("the report of %s:\n%s\n%s", fault, out, html)
		}
		if !strings.Contains(out, "s for the application") {
			t.Errorf("the report of %s lacks the application's downtime:\n%s", fault, out)
		}
	}
}
