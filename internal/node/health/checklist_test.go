package health

import (
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

func TestChecklist(t *testing.T) {
	now := time.Date(2027, 1, 2, 3, 0, 0, 0, time.UTC)
	type facts struct {
		node.World
		status  api.Status
		reports map[string]api.Report
	}
	skip := func(id string, until time.Time) []api.Acknowledgement {
		return []api.Acknowledgement{{Code: api.ChecklistCode, Subject: id, Until: until}}
	}
	for name, c := range map[string]struct {
		change func(*facts)
		want   string // the items that are not plainly done
	}{
		"complete":           {func(*facts) {}, ""},
		"one host":           {func(f *facts) { f.Members = f.Members[:1] }, "open three-hosts"},
		"no witness":         {func(f *facts) { f.Members = f.Members[:2] }, "open three-hosts"},
		"outage":             {func(f *facts) { f.status.Health = api.NoLeader }, ""},
		"no backups":         {func(f *facts) { f.Backups = nil }, "open off-site-backups, open recovery-key, open restore-check"},
		"backups turned off": {func(f *facts) { f.Backups.On = false }, "open off-site-backups, open recovery-key, open restore-check"},
		"local backups":      {func(f *facts) { f.Backups.Store = "" }, "open off-site-backups, open recovery-key"},
		"no backup yet":      {func(f *facts) { f.Backups.LastFull = nil }, "open off-site-backups"},
		"key not shown":      {func(f *facts) { f.Backups.KeyShown = time.Time{} }, "open recovery-key"},
		"new repository":     {func(f *facts) { f.Backups.Since = now.Add(time.Hour) }, "open restore-check"},
		"failed check":       {func(f *facts) { f.Backups.Check.Problem = "x" }, "open restore-check"},
		"only files checked": {func(f *facts) { f.Backups.Check.FilesOnly = "x" }, "open restore-check"},
		"no target":          {func(f *facts) { f.reports["n1"] = api.Report{} }, "open notifications"},
		"no drill":           {func(f *facts) { f.PassedDrills = nil }, "open failover-drill"},
		"no window":          {func(f *facts) { f.Settings.UpdateWindow = "" }, "open maintenance-window"},
		"skipped but done":   {func(f *facts) { f.Acknowledged = skip("failover-drill", now.Add(time.Hour)) }, ""},
		"skip has expired":   {func(f *facts) { f.PassedDrills, f.Acknowledged = nil, skip("failover-drill", now) }, "open failover-drill"},
		"another backup tool": {
			func(f *facts) { f.Backups, f.Acknowledged = nil, skip("off-site-backups", now.Add(time.Hour)) }, "skipped off-site-backups",
		},
		"test copy":            {func(f *facts) { f.status.Detached = true }, "none"},
		"no data node answers": {func(f *facts) { clear(f.reports) }, "none"},
		"settings not read":    {func(f *facts) { f.SettingsRev = 0 }, "none"},
	} {
		f := facts{reports: map[string]api.Report{"n1": {Notifies: true}}}
		f.Members = []cluster.Member{{Name: "n1", Role: cluster.RoleData}, {Name: "n2", Role: cluster.RoleData}, {Name: "w"}}
		f.SettingsRev, f.Settings.UpdateWindow = 1, "sun 03:00-05:00"
		f.Backups = &api.Backups{On: true, Store: "file:///mnt", KeyShown: now, Check: &api.RestoreCheck{Started: now}}
		f.Backups.LastFull = &api.Backup{}
		f.PassedDrills = []api.PassedDrill{{Ended: now.AddDate(-2, 0, 0)}}
		c.change(&f)
		list := buildChecklist(f.status, f.World, f.reports, now)
		var got []string
		if list == nil {
			got = []string{"none"}
		}
		for _, item := range list {
			if item.State() != "done" {
				got = append(got, item.State()+" "+item.ID)
			}
		}
		if strings.Join(got, ", ") != c.want || len(list.Open()) != strings.Count(c.want, "open ") {
			t.Errorf("%s: got %q with %d open, want %q", name, got, len(list.Open()), c.want)
		}
	}
}
