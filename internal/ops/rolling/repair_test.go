package rolling

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/datacheck"
)

func damageOf(kind string, fault datacheck.Fault) []datacheck.Finding {
	relation := datacheck.Relation{Database: "it's", Name: "public.x", Kind: kind, Table: "public.x"}
	return []datacheck.Finding{{Fault: fault, Relation: relation}}
}

func damageIn(file, kind string) []datacheck.Finding {
	damage := damageOf(kind, datacheck.InvalidPage)
	damage[0].File = file
	return damage
}

var dataStates = map[string]api.DataState{
	"map":         {Damage: damageIn("base/5/16400_vm", datacheck.KindTable)},
	"xact":        {Damage: damageOf("", datacheck.LostCommits)},
	"filenodes":   {Damage: damageOf("", datacheck.InvalidFilenodeMap)},
	"index":       {Damage: damageOf(datacheck.KindIndex, datacheck.InvalidPage)},
	"table":       {Damage: damageOf(datacheck.KindTable, datacheck.InvalidPage)},
	"lost":        {Damage: damageOf(datacheck.KindTable, datacheck.MissingPages)},
	"catalog":     {Damage: damageOf("system catalog", datacheck.InvalidPage)},
	"many":        {Damage: slices.Repeat(damageOf(datacheck.KindIndex, datacheck.InvalidPage), datacheck.MaxFindings)},
	"no-file":     {Damage: damageOf(datacheck.KindIndex, datacheck.MissingFile)},
	"other-index": {Damage: []datacheck.Finding{{Relation: datacheck.Relation{Kind: datacheck.KindIndex, Table: "public.y"}}}},
	"reported":    {Reported: "a wrong checksum"},
}

// damagedCluster describes the primary n1, the synchronous replica n2 and further replicas by keys of dataStates.
func damagedCluster(description string) (o switchover.Observation, unverified []string) {
	o.Leader = "n1"
	for i, word := range strings.Fields(description) {
		state, remark, _ := strings.Cut(word, ",")
		m := api.MemberStatus{
			Name: fmt.Sprint("n", i+1), Role: cluster.RoleData, Reachable: remark != "down", Postgres: api.Replica, State: "running",
			Sync: i == 1, Data: dataStates[state],
		}
		o.Members = append(o.Members, switchover.Member{MemberStatus: m, Streaming: i > 0 && remark != "stopped" && m.Reachable})
		if remark != "" {
			unverified = append(unverified, m.Name)
		}
	}
	return o, unverified
}

func TestDecideRepair(t *testing.T) {
	for description, want := range map[string]string{
		"ok ok":               "reindex 0, switch to [], copy []",
		"index":               "reindex 1, switch to [], copy []",
		"ok index":            "reindex 1, switch to [], copy []",
		"index index":         "reindex 1, switch to [], copy []",
		"index table":         "reindex 1, switch to [], copy [n2]",
		"ok lost":             "reindex 0, switch to [], copy [n2]",
		"ok many":             "reindex 0, switch to [], copy [n2]",
		"ok index,stopped":    "reindex 0, switch to [], copy [n2]",
		"table ok":            "reindex 0, switch to [n2], copy [n1]",
		"no-file ok":          "reindex 0, switch to [n2], copy [n1]",
		"catalog ok":          "reindex 0, switch to [n2], copy [n1]",
		"reported ok":         "reindex 0, switch to [n2], copy [n1]",
		"table index ok":      "reindex 0, switch to [n3], copy [n1 n2]",
		"table":               "no node with intact data",
		"table other-index":   "reindex 1, switch to [n2], copy [n1]",
		"catalog other-index": "no node with intact data",
		"table lost":          "no node with intact data",
		"table index":         "no node with intact data",
		"table ok,stopped":    "no node with intact data",
		"table ok,unverified": "no node with intact data",
		"map map":             "reindex 0, switch to [], copy [], maps 2",
		"map table":           "reindex 0, switch to [], copy [n2], maps 1",
		"table map map":       "reindex 0, switch to [n2], copy [n1], maps 2",
		"ok xact":             "reindex 0, switch to [], copy [n2]",
		"xact index":          "no node with intact data",
		"filenodes ok":        "reindex 0, switch to [n2], copy [n1]",
		"ok table,down":       "does not answer",
	} {
		r, err := decideRepair(damagedCluster(description))
		got := fmt.Sprintf("reindex %d, switch to [%s], copy %v, maps %d", len(r.Reindex), r.Switchover, r.Copy, len(r.Maps))
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", description, got, want)
		}
	}
}

func TestDecideCovered(t *testing.T) {
	reindex, copyReplica := api.Repair{Reindex: dataStates["index"].Damage}, api.Repair{Copy: []string{"n2"}}
	switchOver := api.Repair{Switchover: "n1", Copy: []string{"n2"}}
	for _, c := range []struct {
		confirmed, needed api.Repair
		want              bool
	}{{switchOver, switchOver, true}, {switchOver, reindex, true}, {reindex, copyReplica, false}, {copyReplica, switchOver, false}} {
		if got := decideCovered(c.confirmed, c.needed); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestSwitchoverAvoidsDamage(t *testing.T) {
	o, _ := damagedCluster("ok table")
	if _, err := switchover.Decide(o, ""); err == nil || !strings.Contains(err.Error(), "public.x") {
		t.Errorf("planned: %v", err)
	}
	o.Urgent = true
	if to, err := switchover.Decide(o, ""); to != "n2" {
		t.Errorf("urgent: %q, %v", to, err)
	}
}

func TestDecideUnblocked(t *testing.T) {
	for description, waits := range map[string]bool{"index ok,stopped": true, "map ok,stopped": false, "ok table,stopped": false} {
		r, _ := decideRepair(damagedCluster(description))
		if err := decideUnblocked(r, true); (err != nil) != waits || decideUnblocked(r, false) != nil {
			t.Errorf("%s: %v", description, err)
		}
	}
}
