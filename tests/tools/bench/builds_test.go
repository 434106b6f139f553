package main

import (
	"strings"
	"testing"
	"time"
)

func TestOtherBuildsAreLabelled(t *testing.T) {
	const older, newer, newerWithEtcd = "pgha 1, patroni 3", "pgha 2, patroni 4", "pgha 2, etcd-server 3.5, patroni 4"
	r := results{
		Runs: []Run{
			{System: "pgha", Row: "partition", On: older},
			{System: "pgha", Row: "switchover", On: newer, Date: time.Unix(1, 0)},
			{System: "stock", Row: "switchover", On: older},
			{System: tunedSystem, Row: "switchover", On: newerWithEtcd},
		},
		Costs: []Cost{{Metric: costMemory, On: older}, {Metric: costHostCPU, On: newer}, {Subject: ratesRow, On: older}},
	}
	if got := r.buildLine(); !strings.Contains(got, newerWithEtcd) {
		t.Errorf("the page's build is %q", got)
	}
	note := func(which string) string { return "\n**Another build** measured " + which + ":\n" + older + ".\n" }
	want := map[string]string{
		idleCluster: note("`partition` of pgha; all rows of the packages"), costRow: note("these results"), ratesRow: note("these results"),
	}
	for _, p := range r.parts() {
		if got := r.otherBuildNotes(p.name); got != want[p.name] {
			t.Errorf("%s has the note %q, want %q", p.name, got, want[p.name])
		}
	}
}
