package health

import (
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/advice"
)

// checklistFacts is what the checklist for production follows from. A host that is down reopens no item.
type checklistFacts struct {
	members, dataNodes           int
	backups                      api.Backups
	notifies, drilled, hasWindow bool
	skipped                      []string // IDs of the items that an operator has acknowledged
}

// buildChecklist returns nil for a test copy, and if the node lacks facts: only the data nodes can read the notification targets.
func buildChecklist(s api.Status, w node.World, reports map[string]api.Report, now time.Time) api.Checklist {
	f := checklistFacts{members: len(w.Members), drilled: len(w.PassedDrills) > 0, hasWindow: w.Settings.UpdateWindow != ""}
	hasDataReport := false
	for _, m := range w.Members {
		if m.Role == cluster.RoleData {
			report, answers := reports[m.Name]
			f.dataNodes++
			f.notifies = f.notifies || report.Notifies
			hasDataReport = hasDataReport || answers
		}
	}
	if s.Detached || s.Health == api.Unknown || w.SettingsRev == 0 || !hasDataReport {
		return nil
	}
	if w.Backups != nil {
		f.backups = *w.Backups
	}
	for _, a := range w.Acknowledged {
		if a.Code == api.ChecklistCode && now.Before(a.Until) {
			f.skipped = append(f.skipped, a.Subject)
		}
	}
	return listItems(f)
}

// listItems returns the items that apply to the cluster.
func listItems(f checklistFacts) (list api.Checklist) {
	add := func(id, title, command string, done bool) api.ChecklistItem {
		skipped := !done && slices.Contains(f.skipped, id)
		item := api.ChecklistItem{ID: id, Title: title, Command: command, Done: done || skipped, Skipped: skipped}
		list = append(list, item)
		return item
	}
	addHost := advice.AddWitness
	if f.dataNodes < 2 {
		addHost = advice.AddDataNode
	}
	add("three-hosts", "three hosts", addHost, f.dataNodes >= 2 && f.members >= 3)

	b := f.backups
	isOffSite := b.On && b.Store != ""
	backups := add("off-site-backups", "off-site backups", "pgha backup on STORE", isOffSite && b.LastFull != nil)
	if !backups.Skipped {
		add("recovery-key", "saved recovery key", "pgha backup key", isOffSite && !b.KeyShown.IsZero())
	}
	if !backups.Skipped || b.On {
		add("restore-check", "restore check", "pgha backup check --now", isRestoreProven(b))
	}

	add("notifications", "notifications", "pgha notify add", f.notifies)
	add("failover-drill", "failover drill", "pgha drill", f.drilled)
	add("maintenance-window", "maintenance window", "pgha config set updates.window='sun 03:00-05:00'", f.hasWindow)
	return list
}

// isRestoreProven reports whether the last check has restored a backup of the present repository.
func isRestoreProven(b api.Backups) bool {
	c := b.Check
	return b.On && c != nil && c.Problem == "" && c.FilesOnly == "" && !c.Started.Before(b.Since)
}
