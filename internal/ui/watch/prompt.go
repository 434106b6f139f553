package watch

import (
	"fmt"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/model/cluster"
)

// prompt asks the operator to confirm an operation.
type prompt struct {
	kind    string // for api.Local.Operate
	command string // equivalent CLI command
	request any
	plan    api.Plan // an outline, until the daemon has sent its plan
	pending bool     // the daemon has not answered yet
	leader  string   // the primary when the prompt was shown
}

// planMsg is the daemon's plan for a prompt, or its refusal.
type planMsg struct {
	prompt *prompt
	plan   api.Plan
	err    error
}

// promptSwitchover builds the prompt for a switchover to the selected node or, if that is ineligible, to the best replica. If no
// switchover is possible, notice gives the reason. The daemon checks again before it acts.
func promptSwitchover(s api.Status, selected string) (q *prompt, notice string) {
	switch {
	case isWitness(s, s.SeenBy):
		return nil, witnessNotice(s)
	case s.Leader == "":
		return nil, "There is no primary to switch over from. If no replica is promoted automatically: pgha failover"
	case s.Paused:
		return nil, "Automatic failover is paused, so no replica can be promoted: pgha resume"
	}
	target, reason := s.Succession().Predict()
	// The daemon can make the selected replica synchronous first.
	if slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == selected && m.Unfit("it") == "" }) {
		target = selected
	}
	if target == "" {
		return nil, fmt.Sprintf("No replica can take over from %s: %s.", s.Leader, api.Printable(reason))
	}
	return &prompt{
		kind: string(api.OpSwitchover), command: "switchover " + target, request: api.SwitchoverRequest{Target: target}, leader: s.Leader,
		plan: s.SwitchoverPlan(target),
	}, ""
}

// promptMaintenance builds the prompt for the selected node to enter or leave maintenance.
func promptMaintenance(s api.Status, selected string) (q *prompt, notice string) {
	if isWitness(s, s.SeenBy) {
		return nil, witnessNotice(s)
	}
	q = &prompt{kind: string(api.OpMaintenance), leader: s.Leader}
	for _, m := range s.Members {
		switch {
		case m.Name != selected && m.Maintenance != nil:
			return nil, fmt.Sprintf("%s is in maintenance, and only one node may be at a time: select it and press m first.", m.Name)
		case m.Name != selected:
		case m.Maintenance != nil:
			q.command, q.request = "maintenance leave "+selected, api.MaintenanceRequest{Node: selected, Leave: true}
			q.plan = api.MaintenanceEndPlan(selected)
		default:
			q.command, q.request = "maintenance enter "+selected, api.MaintenanceRequest{Node: selected}
			target := ""
			if selected == s.Leader {
				target = "the best replica"
			}
			q.plan = api.MaintenancePlan(selected, target, false, m.Role == cluster.RoleWitness)
		}
	}
	if q.request == nil {
		return nil, "Select a node with the arrow keys first."
	}
	return q, ""
}

// witnessNotice directs the operator from a witness to the data nodes.
func witnessNotice(s api.Status) string {
	var data []string
	for _, m := range s.Members {
		if m.Role == cluster.RoleData {
			data = append(data, m.Name)
		}
	}
	return fmt.Sprintf("%s is a witness and cannot do this: run pgha watch on %s.", s.SeenBy, strings.Join(data, " or "))
}
