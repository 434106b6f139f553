package reindex

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/ops"
	"pgha/internal/pg/collation"
)

// newObservation returns one database with the given collation versions on n1 and n2.
func newObservation(change collation.Change, n1, n2 string) observation {
	nodeView := func(version string) map[string]collation.Database {
		d := collation.Database{Name: "riga",
			Indexes: []collation.Index{{Name: "public.words_pkey", Table: "public.words", Bytes: 1 << 20, BlocksWrites: true}}}
		if version != "2.36" {
			d.Mismatches = []collation.Order{{Locale: "lv_LV", Library: collation.Glibc, Recorded: "2.36",
				Version: version, Change: change, Indexes: 1, Bytes: 1 << 20, Used: true}}
		}
		return map[string]collation.Database{"riga": d}
	}
	return observation{primary: "n1", databases: []string{"riga"},
		nodes: map[string]map[string]collation.Database{"n1": nodeView(n1), "n2": nodeView(n2)}, unreachable: map[string]error{}}
}

// Every replica must sort like the primary, or rebuilt indexes are invalid on it.
func TestCheckNodesAgree(t *testing.T) {
	replicaDown := newObservation(collation.Changed, "2.41", "2.41")
	delete(replicaDown.nodes, "n2")
	replicaDown.unreachable["n2"] = errors.New("refused")
	for _, c := range []struct {
		name string
		o    observation
		want string // in the refusal
		todo string
	}{
		{"nothing has changed", newObservation(collation.Changed, "2.36", "2.36"), "", ""},
		{"both upgraded", newObservation(collation.Changed, "2.41", "2.41"), "", "pgha collation reindex riga"},
		{"both upgraded, the same order", newObservation(collation.Same, "2.41", "2.41"), "", "pgha collation refresh"},
		{"the primary alone", newObservation(collation.Changed, "2.41", "2.36"), "2.41 on n1, 2.36 on n2", "the same OS release"},
		{"the replica alone", newObservation(collation.Changed, "2.36", "2.41"), "2.36 on n1, 2.41 on n2", "the same OS release"},
		{"the replica is away", replicaDown, "n2 does not answer", "bring it back"},
	} {
		err := c.o.checkNodesAgree()
		var refused *cluster.Error
		if (err == nil) != (c.want == "") ||
			err != nil && (!errors.As(err, &refused) || refused.Code != cluster.CodeConflict || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
		if todo := strings.Join(c.o.nextSteps(), "\n"); !strings.Contains(todo, c.todo) || (todo == "") != (c.todo == "") {
			t.Errorf("%s: to do is %q, want %q", c.name, todo, c.todo)
		}
	}
}

func TestReindexPlan(t *testing.T) {
	text := newObservation(collation.Changed, "2.41", "2.41").reindexPlan().String()
	for _, want := range []string{"lv_LV was sorted by glibc 2.36, and the hosts have 2.41, which sorts differently. 1 indexes (1.0 MB)",
		"Writes to public.words are blocked", "1.0 MB of free space"} {
		if !strings.Contains(text, want) {
			t.Errorf("the plan does not say %q:\n%s", want, text)
		}
	}
	if p := newObservation(collation.Changed, "2.36", "2.36").reindexPlan(); len(p.Steps) > 0 {
		t.Errorf("where nothing has changed: %s", p)
	}
}

func TestProgressFormat(t *testing.T) {
	p := newProgress(&ops.Reporter{Printf: func(string, ...any) {}}, newObservation(collation.Changed, "2.41", "2.41"))
	index := collation.Index{Name: "i", Bytes: 1 << 20}
	if got, want := p.format(index, 0, time.Minute), "0 of 1 indexes, 0 % of 1.0 MB: now i"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
	if got, want := p.format(index, 0.25, time.Minute), "0 of 1 indexes, 25 % of 1.0 MB: now i; about 3m0s more"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

// An index that keeps its OID is not recorded: it may have been built with other versions.
func TestResumeState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &resumeState{savedAt: time.Now()}
		i := collation.Index{OID: 7}
		if m.has(i) || m.add(i) || !m.has(i) {
			t.Errorf("it remembers %+v", m)
		}
		if m.add(collation.Index{OID: 8, BlocksWrites: true}); len(m.Indexes) != 1 {
			t.Error("it remembers an index that keeps its number, whenever it is made")
		}
	})
}
