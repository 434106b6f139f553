package databases

import (
	"strings"
	"testing"

	"pgha/internal/gate"
)

func TestDecideStoppedRepair(t *testing.T) {
	const unproven = "cannot show that it has every acknowledged commit"
	type facts = stoppedRepairFacts
	for _, c := range []struct {
		name    string
		change  func(*facts)
		refusal string
	}{
		{"the last primary after a restart", func(*facts) {}, ""},
		{"the primary", func(f *facts) { f.view.Leader, f.view.Record.State, f.wal = "n1", gate.Open, gate.Position{} }, ""},
		{"a replica", func(f *facts) { f.view.Leader = "n2" }, "pgha doctor --fix on n2"},
		{"a replica without a primary", func(f *facts) { f.self = "n2" }, "start n1"},
		{"a node whose promotion has not ended", func(f *facts) { f.self, f.view.Record.Owner = "n2", "n2" }, "start n1"},
		{"lost WAL", func(f *facts) { f.wal.LSN = 999 }, unproven},
		{"the timeline of another node", func(f *facts) { f.wal.Timeline++ }, unproven},
		{"an unknown position", func(f *facts) { f.wal = gate.Position{} }, unproven},
		{"no watermark", func(f *facts) { f.view.History, f.wal = 0, gate.Position{} }, unproven},
		{"a hole in the WAL", func(f *facts) { f.hasHole = true }, unproven},
		{"paused", func(f *facts) { f.view.Paused = true }, "pgha resume"},
		{"a restore", func(f *facts) { f.isHeld = true }, "must end first"},
	} {
		end := gate.Position{Timeline: 3, LSN: 1000}
		record := gate.Record{Owner: "n1", LastOpened: "n1", State: gate.Closed, Acked: gate.Watermark{Position: end, History: 7}}
		f := facts{self: "n1", view: gate.View{Record: &record, History: 7}, wal: end}
		c.change(&f)
		err := decideStoppedRepair(f)
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%s: got %v, want the refusal %q", c.name, err, c.refusal)
		}
	}
}
