package switchover

import (
	"log/slog"
	"net/netip"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
)

func TestPlanPause(t *testing.T) {
	n := node.New(config.Paths{}, config.File{}, config.State{}, slog.New(slog.DiscardHandler), node.Deps{})
	for pause, warning := range map[bool]string{true: "a crashed PostgreSQL is not started again", false: ""} {
		p, err := planPause(t.Context(), n, api.PauseRequest{Pause: pause})
		if err != nil || !strings.Contains(p.Warning, warning) || (warning == "") != (p.Warning == "") {
			t.Errorf("pause %t: warning %q, %v; want %q", pause, p.Warning, err, warning)
		}
	}
}

func TestReconnectWarning(t *testing.T) {
	for _, c := range []struct {
		connections int
		pooler      string
		warns       bool
	}{{299, "", false}, {1000, "", true}, {1000, "session", true}, {1000, "transaction", false}} {
		primary := api.MemberStatus{Name: "n1", Usage: api.Usage{Connections: c.connections}}
		o := Observation{Leader: "n1", Members: []Member{{MemberStatus: primary}}}
		if got := o.reconnectWarning(cluster.Settings{Pooler: c.pooler}); (got != "") != c.warns {
			t.Errorf("%d connections, pooler %q: the warning is %q", c.connections, c.pooler, got)
		}
	}
}

func TestWarningNamesSlotsThatTheTargetLacks(t *testing.T) {
	const message = "n2 has no copy of the logical slot cdc yet"
	lacking := Member{MissingSlots: api.Conditions{{Code: api.CodeLogicalSlots, Message: message}}}
	lacking.Name = "n2"
	o := Observation{Leader: "n1", Members: []Member{lacking}}
	for to, want := range map[string]string{"n2": message, "n3": ""} {
		if got := strings.Join(o.warnings(to, cluster.Settings{}), "\n"); got != want {
			t.Errorf("to %s: got %q, want %q", to, got, want)
		}
	}
}

func TestPlanSaysWhichPooledSessionsSurvive(t *testing.T) {
	floating := []netip.Addr{netip.MustParseAddr("10.0.0.100")}
	says := func(text, want string) bool { return strings.Contains(text, want) && (text == "") == (want == "") }
	for name, c := range map[string]struct {
		settings         cluster.Settings
		clients, warning string
	}{
		"no pooler":   {cluster.Settings{Floating: floating}, "", ""},
		"session":     {cluster.Settings{Pooler: "session"}, "", ""},
		"transaction": {cluster.Settings{Pooler: "transaction"}, "Pooled sessions stay connected", ""},
		"floating":    {cluster.Settings{Pooler: "transaction", Floating: floating}, "own address stay", "address are disconnected"},
	} {
		clients, warning := describePooledClients(c.settings), Observation{}.reconnectWarning(c.settings)
		if !says(clients, c.clients) || !says(warning, c.warning) {
			t.Errorf("%s: the plan says %q and warns %q", name, clients, warning)
		}
	}
}
