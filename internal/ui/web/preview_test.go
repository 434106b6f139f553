package web

import (
	"errors"
	"strings"
	"testing"
)

func TestSwitchoverShowsPlanOfDaemon(t *testing.T) {
	for name, tc := range map[string]struct {
		query, want, other string
		err                error
	}{
		"default":      {"", "This ends the dump on n2.", "n3", nil},
		"chosen":       {"?node=n3", "This ends the dump on n3.", "n2", nil},
		"no candidate": {"?node=witness", "This ends the dump on n2.", "n3", nil},
		"warning":      {"", "Sessions are disconnected: <code>pgha help floating-ip</code>", "n3", nil},
		"refused":      {"", "paused: <code>pgha resume</code>", "n3", errors.New("automatic failover is paused: pgha resume")},
	} {
		f := &fakeDaemon{status: healthy(), planErr: tc.err}
		third := f.status.Members[1]
		third.Name, third.Sync = "n3", false
		f.status.Members = append(f.status.Members, third)
		b := newBrowser(t, f)
		b.get("/page/enter?key=good")
		_, page, _ := b.get("/page/do/switchover" + tc.query)
		if !strings.Contains(page, tc.want) || !strings.Contains(page, "?node="+tc.other) || len(f.operations) > 0 {
			t.Errorf("%s: operations %q, page %s", name, f.operations, page)
		}
		if strings.Contains(page, `value="`+tc.other+`"`) || strings.Contains(page, `name="node"`) != (tc.err == nil) {
			t.Errorf("%s: the form does not match the plan: %s", name, page)
		}
	}
}
