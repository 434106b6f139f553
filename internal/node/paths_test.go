package node

import (
	"log/slog"
	"slices"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/config"
)

func newTestPeers() *Peers {
	var deps Deps
	return &New(config.Paths{}, config.File{Name: "n1"}, config.State{}, slog.New(slog.DiscardHandler), deps).Peers
}

// The members notice a stop or a start at different times, which must not look like a broken path.
func TestPathFaultNeedsLastingDisagreement(t *testing.T) {
	p := newTestPeers()
	answer := func() { p.RecordReports(map[string]api.Report{"n2": {At: time.Now().Add(time.Hour)}}) }
	fail := func() { p.recordAnswer("n2", false) }
	settle := func() { p.paths["n2"].since = time.Now().Add(-pathSettleTime) }
	reports := map[string]api.Report{"w": {Reaches: []string{"n2"}}}
	for i, step := range []struct {
		act     func()
		reached bool
		fault   string
	}{
		{answer, false, ""},
		{settle, true, ""},
		{answer, true, ""},
		{fail, false, ""},
		{settle, false, "it answers w"},
		{fail, false, "it answers w"},
		{func() { clear(reports) }, false, ""},
		{func() { p.paths["n2"].fault = api.LargePacketsLost }, false, api.LargePacketsLost},
		{answer, false, ""},
		{fail, false, ""},
	} {
		step.act()
		reached, fault := slices.Contains(p.SteadilyReached(), "n2"), p.PathFault("n2", reports)
		if reached != step.reached || fault != step.fault {
			t.Errorf("step %d: reached %t, fault %q", i, reached, fault)
		}
	}
}
