package main

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/api"
)

func TestDrillPage(t *testing.T) {
	path := filepath.Join(t.TempDir(), "drill.html")
	if err := writeDrillPage(path, api.DrillReport{Actor: "<script>"}); err != nil {
		t.Fatal(err)
	}
	if err := writeDrillPage(path, api.DrillReport{Passed: true}); !errors.Is(err, os.ErrExist) {
		t.Errorf("replacing a report: %v", err)
	}
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]bool{">FAILED<": true, "&lt;script&gt;": true, "not measured": true, "<script": false, "//": false} {
		if strings.Contains(string(page), text) != want {
			t.Errorf("the page contains %q: %t", text, !want)
		}
	}
}

func TestDrillTextNamesRoute(t *testing.T) {
	const application = `, "application": {"route": "floating_address", "addresses": ["10.0.0.100:5432"], "downtime": 3500000000`
	for _, c := range []struct{ fields, route, downtime string }{
		{"", "none", "not measured"}, // as from version 0.3.0
		{application + `, "resumed": true}`, "the floating address 10.0.0.100:5432, starting on n1", "3.50 s"},
		{application + `, "pooler": true}`, "the floating address 10.0.0.100:5432 and the pooler", "at least 3.50 s"},
	} {
		var r api.DrillReport
		if err := json.Unmarshal([]byte(`{"old_primary": "n1", "downtime": 2500000000`+c.fields+"}"), &r); err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		printDrill(&out, r, true)
		text := strings.Join(strings.Fields(out.String()), " ")
		for _, want := range []string{"Route " + c.route, "Downtime (RTO) " + c.downtime, "Cluster recovery 2.50 s"} {
			if !strings.Contains(text, want) {
				t.Errorf("the report lacks %q:\n%s", want, &out)
			}
		}
	}
}

func TestDrillScreen(t *testing.T) {
	at := time.Date(2027, 1, 2, 14, 30, 5, 0, time.UTC)
	r := api.DrillReport{
		Passed: true, Cluster: "main", Started: at, Actor: "jane", Version: "0.7.0", Profile: "fast", Replication: "sync",
		Fault: api.DrillIsolate, OldPrimary: "db1", NewPrimary: "db2", Downtime: 2810 * time.Millisecond, DowntimeStart: at,
		Application:  &api.DrillApplication{Route: api.RouteFloating, Resumed: true, Downtime: 3520 * time.Millisecond, DowntimeStart: at},
		Acknowledged: 1412, Lost: new(0), FencingMargin: new(410 * time.Millisecond), RedundantAfter: new(24300 * time.Millisecond),
	}
	var out strings.Builder
	printDrill(&out, r, false)
	checkScreen(t, "drill", out.String())
}
