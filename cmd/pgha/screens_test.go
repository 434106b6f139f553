package main

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/remedy"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/pg/sqladmin"
	"pgha/internal/setup"
	"pgha/tests/kit/must"
)

// readSampleStatuses returns the statuses that package health gives for the first week and for incidents. It adds the fields that come
// from other sources.
func readSampleStatuses(t *testing.T) (samples map[string]api.Status) {
	t.Helper()
	text, err := os.ReadFile("../../internal/node/health/testdata/statuses.json")
	must.Succeed(t, err)
	must.Succeed(t, json.Unmarshal(text, &samples))
	for name, s := range samples {
		s.At = time.Date(2027, 1, 4, 9, 0, 0, 0, time.Local)
		s.Gate = &api.GateStatus{Owner: "n1", Open: s.Leader != ""}
		s.Checklist = api.Checklist{{Done: true}, {Done: true}, {}, {}, {}, {}, {}}
		last := &api.Backup{Full: true, Ended: s.At.Add(-7 * time.Hour)}
		s.Backups = &api.Backups{On: true, Disks: []string{"n1", "n2"}, Last: last, LastFull: last}
		if len(s.Members) < completeCluster {
			s.Backups, s.JoinTokens = &api.Backups{Awaited: true}, completeCluster-len(s.Members)
		}
		for _, m := range s.Members {
			if m.Role == cluster.RoleData {
				s.ReadWrite = append(s.ReadWrite, m.Addr.String()+":5432")
			}
		}
		samples[name] = s
	}
	return samples
}

func TestStatusScreens(t *testing.T) {
	for name, s := range readSampleStatuses(t) {
		checkScreen(t, "status-"+name, onScreen(func(w screen) { printStatus(w, s, false) }))
	}
	stopped := offlineStatus{
		reason: "pgha is not running on this host", step: api.NextStep{Command: "systemctl start pgha"},
		todo: []string{"systemctl start pgha", "ask another node: the rest of the cluster may be up"},
	}
	checkScreen(t, "status-daemon-stopped", onScreen(stopped.print))
}

func TestCrowdedStatusKeepsFirstRemedy(t *testing.T) {
	s := readSampleStatuses(t)["package-missing"]
	for range 20 {
		s.ToDo = append(s.ToDo, "n1: the disk of /var/log is nearly full: free space there, or enlarge the disk")
	}
	checkScreen(t, "status-crowded", onScreen(func(w screen) { printStatus(w, s, false) }))
	var piped strings.Builder
	printStatus(&piped, s, false)
	if got := strings.Count(piped.String(), remedyPrefix); got != len(s.ToDo) {
		t.Errorf("a pipe gets %d of %d remedies", got, len(s.ToDo))
	}
}

func TestFirstWeekScreens(t *testing.T) {
	samples := readSampleStatuses(t)
	seenBy := func(name, node string) api.Status {
		s := samples[name]
		s.SeenBy = node
		return s
	}
	shop, err := login{user: "shop", database: "shop"}.target(clusterFacts{status: samples["healthy"], profile: setup.DefaultProfile})
	must.Succeed(t, err)
	for name, show := range map[string]func(screen){
		"init": func(w screen) {
			printFirstNode(w, setup.Result{
				Node: "n1", JoinCommand: "pgha join " + sampleToken, WitnessCommand: "pgha join --witness " + sampleToken,
				Expires: samples["healthy"].At.AddDate(0, 0, 1),
			})
		},
		"join-second":     func(w screen) { printJoined(w, seenBy("two-hosts", "n2"), false) },
		"join-third":      func(w screen) { printJoined(w, seenBy("healthy", "w"), false) },
		"db-create":       func(w screen) { must.Succeed(t, printFirstConnection(w, shop, "PASSWORD", false)) },
		"db-without-user": func(w screen) { warnOfMissingOwner(w, "shop") },
		"config-set": func(w screen) {
			diff := []config.Diff{{Key: "floating", New: "10.0.0.100"}}
			printSettingsResult(w, api.SettingsResult{Change: 2, Taken: []string{"n1", "n2"}, SettingsPlan: api.SettingsPlan{Diff: diff}})
			printHealth(w, samples["healthy"], false)
		},
		"switchover-plan": func(w screen) { say(w, "%s%s", api.SwitchoverPlan("n2", "n1"), dryRunNotice) },
		"switchover": func(w screen) {
			say(w, "%s", describeResult(api.SwitchoverRequest{}, []byte(`{"from": "n2", "to": "n1", "paused": 412000000}`)))
			printHealth(w, samples["healthy"], false)
		},
		"pause": func(w screen) {
			say(w, "%s", describeResult(api.PauseRequest{Pause: true}, nil))
			printHealth(w, samples["failover-paused"], false)
		},
	} {
		checkScreen(t, name, onScreen(show))
	}
}

func TestDecideNamesAreFree(t *testing.T) {
	for _, tc := range []struct {
		owner   string // of the database that exists
		hasUser bool
		command string
	}{
		{"", false, ""},
		{"", true, "pgha db create --owner shop shop"},
		{"app", false, "pgha db url shop"},
		{"postgres", true, `pgha psql -c 'ALTER DATABASE "shop" OWNER TO "shop"'`},
		{"postgres", false, `pgha user create --if-missing shop && pgha psql -c 'ALTER DATABASE "shop" OWNER TO "shop"'`},
	} {
		var existing []sqladmin.Database
		if tc.owner != "" {
			existing = []sqladmin.Database{{Name: "shop", Owner: tc.owner}}
		}
		err := decideNamesAreFree(api.DatabaseRequest{Name: "shop", Owner: "shop"}, existing, tc.hasUser)
		if _, command := remedy.Split(err); command != tc.command || (err == nil) != (command == "") {
			t.Errorf("%+v: %v", tc, err)
		}
	}
}
