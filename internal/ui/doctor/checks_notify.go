package doctor

var notifyCheck = Check{
	ID: "notifications", Group: "PostgreSQL", Subject: "that notifications are delivered", needs: []string{srcPgha}, dataOnly: true,
	Impact: "Without notifications or other monitoring, a failover or a failed backup goes unnoticed until the next fault.",
	Remedy: "Add a target with pgha notify add, and let every data node reach it.",
	node: func(_ *Observation, f *Facts) verdict {
		state := f.Pgha.Notify
		switch {
		case state == nil: // an older version
			return verdict{}
		case state.Error != "":
			return warn("the notification targets cannot be read or saved: "+state.Error, "pgha help notifications")
		case len(state.Targets) == 0: // a warning would change the exit status for clusters that Prometheus monitors
			return note("no notification target is set, so failures send no message", "pgha help notifications")
		}
		var failures []verdict
		for _, t := range state.Targets {
			if t.Error != "" {
				failures = append(failures, warn("the last delivery to "+t.Name+" failed: "+t.Error, "pgha notify test"))
			}
		}
		return combine(failures...)
	},
}
