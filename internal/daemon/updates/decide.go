package updates

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/age"
	"pgha/internal/base/apt"
	"pgha/internal/model/cluster"
)

const (
	// closingPeriod is the last part of a window, in which no node starts.
	closingPeriod = 15 * time.Minute
	// waitLimit bounds the wait between two steps, which includes a host's reboot. See also extendJob.
	waitLimit = 20 * time.Minute
)

// observation is the input of decideStep.
type observation struct {
	now      time.Time
	settings cluster.Settings
	status   api.Status
	hosts    map[string]hostState // of the nodes that answered
	// operation describes other work that holds the cluster lock or prevents a switchover, or is "".
	operation string
	// pluginWarning names the logical slots that an update of PostgreSQL would block, or is "".
	pluginWarning string
}

// action is the work that follows once the run's next state is stored.
type action string

const (
	actionWait       action = "" // the state does not change
	actionStore      action = "store"
	actionInstall    action = "installation"
	actionSwitchover action = "switchover"
	actionRestart    action = "restart"
	actionReboot     action = "reboot"
)

// openWindow returns the start of the window that is open at now, or zero. closing is set if no node may start.
func openWindow(s cluster.Settings, now time.Time) (start time.Time, closing bool) {
	if w, err := cluster.ParseWindow(s.UpdateWindow); err == nil {
		if start, end := w.Next(now); !start.After(now) {
			return start, end.Sub(now) < closingPeriod
		}
	}
	return time.Time{}, true
}

// isDue reports whether an open window waits for its run.
func isDue(last api.UpdateRun, s cluster.Settings, now time.Time) bool {
	start, _ := openWindow(s, now)
	return !start.IsZero() && !start.Equal(last.Window) && !last.HasOpenFailure()
}

// fault returns the reason why the cluster cannot do without a node, or "".
func (o observation) fault() string {
	if !o.status.FitForMaintenance() {
		return fmt.Sprintf("the cluster is not healthy (%s)", o.status.Verdict)
	}
	for _, m := range o.status.Members {
		switch h, ok := o.hosts[m.Name]; {
		case !ok:
			return m.Name + " does not answer, or runs an older pgha"
		case !h.Systemd:
			return "pgha on " + m.Name + " does not run as a systemd service"
		case h.Rebooting:
			return m.Name + " is about to reboot"
		}
	}
	return ""
}

// isBrokenByUpdate reports whether a replica needs its pending restart to work again. The cluster is not healthy until then.
func (o observation) isBrokenByUpdate(name string) bool {
	pending := func(m api.MemberStatus) bool { return m.Name == name && len(m.RestartPending) > 0 }
	return name != o.status.Leader && len(o.hosts) == len(o.status.Members) && slices.ContainsFunc(o.status.Members, pending) &&
		o.status.Conditions.On(name).Has(api.CodeServerFilesReplaced)
}

// keepsPostgres reports whether a node must not get a new PostgreSQL, because an operator must first allow the plugins of slots.
func (o observation) keepsPostgres(name string) bool {
	return o.pluginWarning != "" && slices.Contains(o.names(cluster.RoleData), name)
}

func (o observation) hasOneVersion() bool {
	return !slices.ContainsFunc(o.status.Members, func(m api.MemberStatus) bool { return m.Version != o.status.Members[0].Version })
}

// blocker returns the reason why no step may begin, or "".
func (o observation) blocker() string {
	reason := o.fault()
	for _, m := range o.status.Members {
		switch {
		case o.hosts[m.Name].BackupRunning:
			reason = cmp.Or(reason, "a backup is running on "+m.Name)
		case o.hosts[m.Name].Inhibitor != "":
			reason = cmp.Or(reason, o.hosts[m.Name].Inhibitor+" blocks a reboot of "+m.Name)
		case m.HostEvent != nil:
			reason = cmp.Or(reason, "a host event is announced for "+m.Name)
		case m.Installed != "": // a reboot would start that version
			reason = cmp.Or(reason, "another version of pgha is installed on "+m.Name+" and waits for pgha upgrade")
		}
	}
	return cmp.Or(reason, o.operation)
}

// newRun returns a run over the witnesses, the replicas and the primary. In this order, a bad update does the least harm.
func newRun(o observation, by string, window time.Time) api.UpdateRun {
	nodes := slices.Concat(o.names(cluster.RoleWitness), o.names(cluster.RoleData))
	nodes = append(slices.DeleteFunc(nodes, func(name string) bool { return name == o.status.Leader }), o.status.Leader)
	return api.UpdateRun{State: api.UpdateRunning, By: by, Started: o.now, Window: window, Nodes: nodes, Step: api.UpdateStepWait}
}

func (o observation) names(role cluster.NodeRole) (names []string) {
	for _, m := range o.status.Members {
		if m.Role == role {
			names = append(names, m.Name)
		}
	}
	return names
}

func withReason(r api.UpdateRun, state api.UpdateState, reason string) api.UpdateRun {
	r.State, r.Reasons = state, append(slices.Clone(r.Reasons), reason)
	return r
}

// decideStep returns the run's next state, and the action on its current node that follows.
func decideStep(r api.UpdateRun, o observation) (api.UpdateRun, action) {
	if !r.IsRunning() {
		return decideStart(r, o)
	}
	name := r.Nodes[0]
	h, answered := o.hosts[name]
	_, closing := openWindow(o.settings, o.now)
	fault, overdue := o.fault(), !age.Within(r.Changed, o.now, waitLimit)
	if !answered || r.Step == api.UpdateStepReboot && h.BootID == r.BootID {
		fault = name + " is not back in service"
	}
	switch {
	case !r.SwitchedOver && o.status.Leader != r.Nodes[len(r.Nodes)-1]:
		return withReason(r, api.UpdateFailed, o.status.Leader+" became the primary during the run"), actionStore
	case overdue && fault != "":
		return withReason(r, api.UpdateFailed, fmt.Sprintf("after %.0f minutes, %s", waitLimit.Minutes(), fault)), actionStore
	case overdue: // also a run from a restored snapshot
		return withReason(r, api.UpdateIncomplete, cmp.Or(o.blocker(), "the run was interrupted")), actionStore
	case r.Step == api.UpdateStepRestart && o.isBrokenByUpdate(name):
		return r, actionRestart
	case fault != "":
		return r, actionWait
	case r.Step == api.UpdateStepReboot, r.Step == api.UpdateStepVerify:
		return finishNode(r), actionStore
	case r.Step == api.UpdateStepWait && closing && !r.RebootOnly:
		return withReason(r, api.UpdateIncomplete, "the window had no time left for "+name), actionStore
	case o.blocker() != "":
		return r, actionWait
	case r.RebootOnly, r.Step == api.UpdateStepRestart:
		return decideRestart(r, o)
	case r.Step == api.UpdateStepSwitchover && name == o.status.Leader:
		return decideSwitchover(r, api.UpdateStepSwitchover)
	case !h.KnownOrigins:
		return finishNode(withReason(r, r.State, "pgha cannot update the operating system of "+name)), actionStore
	case o.keepsPostgres(name) && !o.hasOneVersion(): // an older node can only install all updates
		return withReason(r, api.UpdateIncomplete, name+" was not updated: "+o.pluginWarning), actionStore
	case o.keepsPostgres(name):
		if reason := "PostgreSQL was not updated: " + o.pluginWarning; !slices.Contains(r.Reasons, reason) {
			r = withReason(r, r.State, reason)
		}
	}
	r.Step = api.UpdateStepInstall
	return r, actionInstall
}

// decideStart starts the run of an open window, or records that the window was missed.
func decideStart(last api.UpdateRun, o observation) (api.UpdateRun, action) {
	start, closing := openWindow(o.settings, o.now)
	r := newRun(o, api.ActorPgha, start)
	switch {
	case !isDue(last, o.settings, o.now):
	case closing:
		return withReason(r, api.UpdateIncomplete, "the run could not start in time"+api.Because(o.blocker())), actionStore
	case o.blocker() == "":
		return r, actionStore
	}
	return last, actionWait
}

// decideRestart chooses between a reboot, a restart of the updated processes, and neither. A primary switches over first.
func decideRestart(r api.UpdateRun, o observation) (api.UpdateRun, action) {
	name := r.Nodes[0]
	h, m := o.hosts[name], o.status.Members[slices.IndexFunc(o.status.Members, func(m api.MemberStatus) bool { return m.Name == name })]
	neverSync := func(m api.MemberStatus) bool { return m.Role != cluster.RoleData || m.Remote }
	stopsWrites := o.settings.Strict && !neverSync(m) && len(slices.DeleteFunc(slices.Clone(o.status.Members), neverSync)) <= 2
	reboot := r.RebootOnly || h.RebootRequired && !o.settings.NoUpdateReboot && !stopsWrites
	// The restart operation also applies pending settings.
	stopsPostgres := slices.ContainsFunc(m.RestartPending,
		func(p api.PendingRestart) bool { return p.Part == api.PartPostgres || m.SettingsPending })
	if name == o.status.Leader && (reboot || stopsPostgres) {
		return decideSwitchover(r, api.UpdateStepRestart)
	}
	if reboot {
		r.Step, r.BootID = api.UpdateStepReboot, h.BootID
		return r, actionReboot
	}
	if h.RebootRequired {
		r = withReason(r, r.State, name+" still requires a reboot")
	}
	if len(m.RestartPending) == 0 {
		return finishNode(r), actionStore
	}
	r.Step = api.UpdateStepVerify
	return r, actionRestart
}

// decideSwitchover requests the run's only switchover, after which the run continues at step.
func decideSwitchover(r api.UpdateRun, step api.UpdateStep) (api.UpdateRun, action) {
	if r.SwitchedOver {
		return withReason(r, api.UpdateFailed, r.Nodes[0]+" is still the primary after the switchover"), actionStore
	}
	r.Step = step
	r.SwitchedOver = true
	return r, actionSwitchover
}

// decideOutcome returns the run after an action on node has ended with failure, which may be nil.
func decideOutcome(r api.UpdateRun, node string, act action, failure error) api.UpdateRun {
	switch {
	case apt.IsPrimaryInUse(failure):
		r.Step = api.UpdateStepSwitchover
	case r.IsRunning() && apt.IsListsUnavailable(failure):
		// The host is unchanged, so the next window may try again.
		return withReason(r, api.UpdateIncomplete, fmt.Sprintf("on %s, %v", node, failure))
	case failure != nil:
		return withReason(r, api.UpdateFailed, fmt.Sprintf("the %s on %s failed: %v", act, node, failure))
	case act == actionInstall:
		r.Step = api.UpdateStepRestart
	}
	return r
}

// finishNode moves on to the next node, or ends the run.
func finishNode(r api.UpdateRun) api.UpdateRun {
	if r.Step == api.UpdateStepReboot {
		r.Rebooted = append(slices.Clone(r.Rebooted), r.Nodes[0])
	}
	r.Nodes, r.Step, r.BootID = r.Nodes[1:], "", ""
	switch {
	case len(r.Nodes) > 0:
		r.Step = api.UpdateStepWait
	case len(r.Reasons) > 0:
		r.State = api.UpdateIncomplete
	default:
		r.State = api.UpdateComplete
	}
	return r
}
