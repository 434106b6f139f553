package datasafety

import (
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/pg/datacheck"
)

func damaged(kind string, fault datacheck.Fault, file string) Facts {
	finding := datacheck.Finding{Fault: fault, Range: datacheck.Range{File: file}, Relation: datacheck.Relation{Kind: kind}}
	return Facts{PrimaryData: api.DataState{Damage: []datacheck.Finding{finding}}}
}

func TestDecide(t *testing.T) {
	questions := [...]struct {
		occasion Occasion
		discard  bool
	}{{Diverged, false}, {FailedRewind, false}, {Reinit, false}, {Reinit, true}, {Cleanup, false}, {Revert, false}}
	type answers [len(questions)]Action
	plain := answers{Rewind, Replace, MoveAside, Delete, Delete, Delete}
	restored := answers{Rewind, Delete, MoveAside, Delete, Delete, Delete}
	doubtful := answers{MoveAside, MoveAside, MoveAside, Delete, Delete, Delete}
	rebuildable := answers{Rewind, Stay, Stay, Stay, Delete, Delete}
	invalid := answers{Stay, Stay, Stay, Stay, Stay, MoveAside}
	for name, c := range map[string]struct {
		Facts
		want answers
	}{
		"healthy":                 {Facts{}, plain},
		"asynchronous":            {Facts{Async: true}, doubtful},
		"asynchronous, no commit": {Facts{Async: true, NoCommits: true}, plain},
		"asynchronous, restored":  {Facts{Async: true, Restored: true}, restored},
		"forced":                  {Facts{Forced: true}, doubtful},
		"forced, no commit":       {Facts{Forced: true, NoCommits: true}, plain},
		"forced, restored":        {Facts{Forced: true, Restored: true}, doubtful},
		"held":                    {Facts{Held: true, NoCommits: true, Restored: true}, doubtful},
		"away during a repair":    {Facts{PrimaryData: api.DataState{MayLackMore: true}}, doubtful},
		"a hole in its WAL":       {Facts{WALHole: true}, doubtful},
		"without checksums":       {Facts{LacksChecksums: true}, doubtful},
		"not compared":            {Facts{Unchecked: "no session"}, doubtful},
		"a copied database":       {Facts{AgainstRewind: "a copy"}, answers{Replace, Replace, MoveAside, Delete, Delete, Delete}},
		"a copy, not compared":    {Facts{AgainstRewind: "a copy", Unchecked: "no session"}, doubtful},
		"ahead":                   {Facts{Ahead: true}, answers{MoveAside, MoveAside, MoveAside, Stay, Delete, Delete}},
		"another source":          {Facts{OtherSource: true}, answers{Rewind, Replace, MoveAside, Delete, Stay, Delete}},
		"unnamed damage":          {Facts{PrimaryData: api.DataState{Reported: "a wrong checksum"}}, invalid},
		"an invalid table":        {damaged(datacheck.KindTable, datacheck.InvalidPage, "base/5/9"), invalid},
		"an invalid index":        {damaged(datacheck.KindIndex, datacheck.InvalidPage, "base/5/9"), rebuildable},
		"an invalid map":          {damaged(datacheck.KindTable, datacheck.InvalidPage, "base/5/9_fsm"), rebuildable},
		"a short table": {damaged(datacheck.KindTable, datacheck.MissingPages, "base/5/9"),
			answers{Stay, Stay, MoveAside, Stay, Stay, MoveAside}},
	} {
		c.Node, c.Primary = "n2", "n1"
		for i, q := range questions {
			c.Occasion, c.Discard = q.occasion, q.discard
			if got := Decide(c.Facts); got.Action != c.want[i] || got.Action == Stay && got.Reason == "" {
				t.Errorf("%s, %v: got %v, want %s", name, q, got, c.want[i])
			}
		}
	}
}

func TestDecideByRole(t *testing.T) {
	for _, c := range []struct {
		Facts
		want Action
	}{
		{Facts{Occasion: Diverged}, Stay},
		{Facts{Occasion: Reinit, Discard: true}, Stay},
		{Facts{Occasion: Reinit, Primary: "n2", Discard: true}, Stay},
		{Facts{Occasion: Revert, Primary: "n2"}, MoveAside},
		{Facts{Occasion: Revert, Primary: "n2", Discard: true}, Delete},
		{Facts{Occasion: Cleanup, Primary: "n2"}, Delete},
		{Facts{Occasion: Diverged, Primary: "n1", Restored: true, AgainstRewind: "a copy"}, Delete},
		{Facts{Occasion: HiddenFork, Primary: "n1", Restored: true}, Delete},
		{Facts{Occasion: HiddenFork, Primary: "n1", Restored: true, Forced: true}, MoveAside},
	} {
		c.Node = "n2"
		if got := Decide(c.Facts); got.Action != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestReinitWarnsOfBrokenData(t *testing.T) {
	for discard, want := range map[bool]Action{false: MoveAside, true: Delete} {
		got := Decide(Facts{Occasion: Reinit, Node: "n2", Primary: "n1", Broken: true, Discard: discard})
		if got.Action != want || !strings.Contains(got.Reason, "the WAL of n2 may have the only copy of commits") {
			t.Errorf("discard %v: %+v", discard, got)
		}
	}
}
