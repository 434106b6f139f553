package integrity

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/datacheck"
)

var (
	now      = time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)
	orders   = []datacheck.Finding{{Node: "n1", Range: datacheck.Range{File: "base/5/1"}}}
	items    = []datacheck.Finding{{Node: "n1", Range: datacheck.Range{File: "base/5/2"}}}
	damaged  = api.DataState{Damage: orders}
	reported = api.DataState{Reported: "a wrong checksum"}
)

func daysAgo(days int) time.Time { return now.AddDate(0, 0, -days) }

func TestDecideState(t *testing.T) {
	intact := api.DataState{Verified: now, Intact: now}
	for name, c := range map[string]struct {
		stored api.DataState
		o      outcome
		want   api.DataState
	}{
		"intact":                {o: outcome{}, want: intact},
		"repaired":              {damaged, outcome{before: damaged}, intact},
		"report not confirmed":  {reported, outcome{before: reported}, intact},
		"report confirmed":      {reported, outcome{before: reported, damage: orders}, api.DataState{Verified: now, Damage: orders}},
		"reported meanwhile":    {reported, outcome{}, reported},
		"reported and found":    {reported, outcome{damage: orders}, damaged},
		"found by another run":  {damaged, outcome{damage: items}, api.DataState{Damage: slices.Concat(orders, items)}},
		"sizes end no damage":   {damaged, outcome{before: damaged, sizesOnly: true}, damaged},
		"sizes show damage":     {o: outcome{sizesOnly: true, damage: orders}, want: damaged},
		"checksums by a backup": {o: outcome{sizesOnly: true, byBackup: true}, want: api.DataState{Verified: now, Skipped: 1}},
	} {
		c.o.started, c.o.compared, c.o.server.Checksums = now, true, true
		if got := decideState(c.stored, c.o); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
	if got := decideState(api.DataState{}, outcome{started: now}); !got.NoChecksums || !got.NotCompared || !got.Intact.IsZero() {
		t.Errorf("alone and without checksums: got %+v", got)
	}
}

func TestDecideSchedule(t *testing.T) {
	for name, c := range map[string]struct {
		state     api.DataState
		due, skip bool
	}{
		"never":             {api.DataState{}, true, false},
		"recent":            {api.DataState{Verified: daysAgo(6)}, false, false},
		"a week":            {api.DataState{Verified: daysAgo(7)}, true, false},
		"in the future":     {api.DataState{Verified: daysAgo(-400), BackupRead: daysAgo(-400)}, true, false},
		"a recent backup":   {api.DataState{BackupRead: daysAgo(1)}, true, true},
		"an old backup":     {api.DataState{BackupRead: daysAgo(8)}, true, false},
		"skipped too often": {api.DataState{BackupRead: daysAgo(1), Skipped: maxSkipped}, true, false},
		"damaged":           {api.DataState{Verified: daysAgo(1), BackupRead: now, Damage: orders}, true, false},
	} {
		if due, skip := decideDue(c.state, now), decideSkip(c.state, true, now); due != c.due || skip != c.skip {
			t.Errorf("%s: due %v, skip %v", name, due, skip)
		}
		if decideSkip(c.state, false, now) {
			t.Errorf("%s: a backup replaces the verification of a node without checksums", name)
		}
	}
}

func TestOnlyComparisonEndsDoubt(t *testing.T) {
	cutOff := api.DataState{Damage: slices.Repeat(orders, datacheck.MaxFindings)}
	for _, compared := range []bool{false, true} {
		if got := decideState(cutOff, outcome{before: cutOff, compared: compared}); got.MayLackMore == compared {
			t.Errorf("compared %v: got %+v", compared, got)
		}
	}
	doubted := api.DataState{MayLackMore: true}
	for _, o := range []outcome{{}, {lacksNode: true}, {sizesOnly: true}, {sizesOnly: true, lacksNode: true}} {
		o.compared = true
		if got := decideState(doubted, o); got.MayLackMore != o.lacksNode {
			t.Errorf("%+v: got %+v", o, got)
		}
	}
}

func TestRecordsEndWithTheirFiles(t *testing.T) {
	members := []cluster.Member{{Name: "n1", JoinedAt: daysAgo(9)}}
	records := map[string]record{"n1": {Copy: copyID(node.World{}, members[0]), DataState: damaged}}
	for name, w := range map[string]node.World{
		"unchanged": {Members: members},
		"restored":  {Members: members, RestoredAt: now},
		"upgraded":  {Members: members, MajorChangedAt: now},
		"replaced":  {Members: []cluster.Member{{Name: "n1", JoinedAt: now}}},
	} {
		if got := currentStates(w, records)["n1"].IsDamaged(); got != (name == "unchanged") {
			t.Errorf("%s: damaged is %v", name, got)
		}
	}
}

func TestVerificationWithFutureDate(t *testing.T) {
	future := daysAgo(-3)
	state := api.DataState{Verified: future, Intact: future, BackupRead: future}
	if !decideDue(state, now) || decideSkip(state, true, now) {
		t.Error("it postpones the next verification")
	}
	if next := decideState(state, outcome{started: now, damage: orders}); !next.MayTaint(daysAgo(1)) {
		t.Errorf("it vouches for a later backup: %+v", next)
	}
}

func TestReplicaStaysDamagedAfterRestore(t *testing.T) {
	w := node.World{Members: []cluster.Member{{Name: "restored"}, {Name: "damaged"}, {Name: "intact"}, {Name: "replaced"}}}
	damaged := record{Copy: copyID(w, w.Members[0]), DataState: api.DataState{Reported: "a page"}}
	records := map[string]record{"restored": damaged, "damaged": damaged, "intact": {Copy: damaged.Copy}, "replaced": damaged}
	w.RestoredAt, w.RestoredOn = time.Now(), "restored"
	w.Members[3].JoinedAt = time.Now()
	if got := currentStates(w, records); len(got) != 1 || !got["damaged"].IsDamaged() {
		t.Errorf("got %+v", got)
	}
}
