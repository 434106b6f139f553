package main

import (
	"strings"
	"testing"
	"time"

	"pgha/api"
)

func TestCheckUpgradeTrial(t *testing.T) {
	start := time.Now()
	withID, withoutID := api.UpgradeReport{ID: "1", Version: "2.0", Started: start}, api.UpgradeReport{Version: "2.0", Started: start}
	trial := func(id, failed string, at time.Duration) *api.UpgradeReport {
		return &api.UpgradeReport{ID: id, Version: "2.0", Failed: failed, Started: start.Add(at)}
	}
	for _, tt := range []struct {
		name   string
		report api.Report
		want   api.UpgradeReport
		done   bool
		err    string
	}{
		{"installed", api.Report{Version: "2.0"}, withID, true, ""},
		{"installed, its answer lost", api.Report{Version: "2.0"}, withoutID, true, ""},
		{"on trial", api.Report{Version: "2.0", Upgrade: trial("1", "", 0)}, withID, false, ""},
		{"on trial, its answer lost", api.Report{Version: "2.0", Upgrade: trial("1", "", time.Second)}, withoutID, false, ""},
		{"failed", api.Report{Version: "1.0", Upgrade: trial("1", "no etcd", 0)}, withID, false, "no etcd"},
		{"failed, its answer lost", api.Report{Version: "1.0", Upgrade: trial("1", "no etcd", time.Second)}, withoutID, false, "no etcd"},
		{"an older trial has failed", api.Report{Version: "1.0", Upgrade: trial("0", "no etcd", -time.Hour)}, withoutID, false, ""},
		{"it has crashed", api.Report{Version: "1.0"}, withoutID, false, "repeat the command"},
	} {
		done, err := checkUpgradeTrial(tt.report, tt.want)
		if done != tt.done || (err == nil) != (tt.err == "") || err != nil && !strings.Contains(err.Error(), tt.err) {
			t.Errorf("%s: %v, %v", tt.name, done, err)
		}
	}
}
