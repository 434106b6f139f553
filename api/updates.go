package api

import (
	"fmt"
	"strings"
	"time"

	"pgha/internal/base/age"
	"pgha/internal/model/cluster"
)

// UpdateState is the state of an [UpdateRun].
type UpdateState string

// States of an [UpdateRun].
const (
	UpdateRunning    UpdateState = "running"
	UpdateComplete   UpdateState = "complete"
	UpdateIncomplete UpdateState = "incomplete" // no step failed, but a node or a reboot was omitted
	UpdateCanceled   UpdateState = "canceled"
	UpdateFailed     UpdateState = "failed"
)

// UpdateStep is the progress of an [UpdateRun] on its current node.
type UpdateStep string

// Steps on a node, in order.
const (
	UpdateStepWait    UpdateStep = "waiting"
	UpdateStepInstall UpdateStep = "installing"
	// UpdateStepSwitchover precedes a second installation, if the first would have replaced files of the running primary.
	UpdateStepSwitchover UpdateStep = "switching"
	UpdateStepRestart    UpdateStep = "restarting"
	UpdateStepReboot     UpdateStep = "rebooting"
	UpdateStepVerify     UpdateStep = "verifying"
)

// UpdateRun is the progress of a maintenance window or a rolling reboot. etcd stores the latest run.
type UpdateRun struct {
	State      UpdateState `json:"state"`
	RebootOnly bool        `json:"reboot_only,omitempty"`
	By         string      `json:"by"`
	Started    time.Time   `json:"started"`
	Changed    time.Time   `json:"changed"`
	// Window is the start of the latest window that had a run. A rolling reboot keeps the value.
	Window time.Time `json:"window,omitzero"`
	// Nodes are the unfinished nodes in order. The first one is at Step, and the last one was the primary at the start.
	Nodes        []string            `json:"remaining_nodes,omitempty"`
	Step         UpdateStep          `json:"step,omitempty"`
	BootID       string              `json:"boot_id,omitempty"`   // of the current node, before its reboot
	Installed    map[string][]string `json:"installed,omitempty"` // NAME=VERSION by node
	Rebooted     []string            `json:"rebooted,omitempty"`
	SwitchedOver bool                `json:"switched_over,omitempty"` // the run has requested its switchover
	Reasons      []string            `json:"reasons,omitempty"`       // why the run is not complete
	Acknowledged bool                `json:"acknowledged,omitempty"`
}

// IsRunning reports whether the run has a current node.
func (r UpdateRun) IsRunning() bool { return r.State == UpdateRunning && len(r.Nodes) > 0 }

// HasOpenFailure reports whether the run has failed and blocks further runs.
func (r UpdateRun) HasOpenFailure() bool { return r.State == UpdateFailed && !r.Acknowledged }

// String describes the run's progress or result, without the reasons.
func (r UpdateRun) String() string {
	text := "rolling update"
	if r.RebootOnly {
		text = "rolling reboot"
	}
	text += fmt.Sprintf(" of %s: %s", r.Started.UTC().Format("2006-01-02 15:04Z"), r.State)
	if r.IsRunning() {
		return fmt.Sprintf("%s on %s (%s)", text, r.Nodes[0], r.Step)
	}
	return fmt.Sprintf("%s (hosts updated: %d, rebooted: %d)", text, len(r.Installed), len(r.Rebooted))
}

// Updates is the state of the maintenance window.
type Updates struct {
	NextWindow time.Time `json:"next_window,omitzero"` // in the past while an open window waits for its run
	Run        UpdateRun `json:"run,omitzero"`
}

// NewUpdates returns the state for the setting updates.window and the latest run.
func NewUpdates(window string, run UpdateRun, now time.Time) Updates {
	u := Updates{Run: run}
	if w, err := cluster.ParseWindow(window); err == nil {
		start, end := w.Next(now)
		if start.Equal(run.Window) {
			start, _ = w.Next(end)
		}
		u.NextWindow = start
	}
	return u
}

// String returns the line in the status, or "" without a window and a run.
func (u Updates) String() string {
	var parts []string
	if !u.NextWindow.IsZero() {
		parts = append(parts, "next window "+u.NextWindow.Format("Mon 2006-01-02 15:04Z07:00"))
	}
	if u.Run.State != "" {
		parts = append(parts, u.Run.String())
	}
	return strings.Join(parts, "; ")
}

// updateStallLimit exceeds the timeout of every step. Only a run without a primary to drive it reaches the limit.
const updateStallLimit = time.Hour

// Conditions returns the conditions that degrade the cluster's health, and those that do not.
func (u Updates) Conditions(now time.Time) (problems, notes Conditions) {
	r := u.Run
	text := r.String() + Because(strings.Join(r.Reasons, "; "))
	switch {
	case r.HasOpenFailure():
		problems = Conditions{CodeUpdatesFailed.New(text, "fix the cause, then pgha updates acknowledge")}
	case r.IsRunning() && !age.Within(r.Changed, now, updateStallLimit):
		problems = Conditions{CodeUpdatesFailed.New(r.String()+", without progress for an hour", "pgha updates cancel")}
	case r.IsRunning():
		notes = Conditions{CodeRollingMaintenance.New(r.String(), "wait, or stop the run with pgha updates cancel")}
	case r.State == UpdateIncomplete && !r.Acknowledged:
		notes = Conditions{CodeUpdatesIncomplete.New(text, "pgha help maintenance-window")}
	}
	return problems, notes
}
