package api

import (
	"cmp"
	"fmt"
	"slices"
)

// Plan is the human-readable preview of an operation. The CLI, the web page and the live view all show it.
type Plan struct {
	Title   string   `json:"title"`             // in one line, without a full stop
	Steps   []string `json:"steps"`             // full sentences; empty if there is nothing to do
	Clients string   `json:"clients,omitempty"` // impact on clients; "" = none
	Warning string   `json:"warning,omitempty"` // risk to consider
	// Details are sentences that --verbose adds to Steps, such as rules that affect nothing in this cluster.
	Details []string `json:"details,omitempty"`
	// Running is the ID of an operation that already does the same. The request would only follow or resume it.
	Running string `json:"running,omitempty"`
}

// RunningUnfinished is [Plan.Running] if the plan continues or undoes unfinished work under a new ID. The request is refused once that
// work has ended, because it would then do something else.
const RunningUnfinished = "unfinished"

// Lines returns the lines below the title.
func (p Plan) Lines() []string {
	out := slices.Clone(p.Steps)
	if len(out) == 0 {
		out = []string{"There is nothing to do."}
	}
	if p.Clients != "" {
		out = append(out, "Clients: "+p.Clients)
	}
	if p.Warning != "" {
		out = append(out, "Warning: "+p.Warning)
	}
	return out
}

// String formats the title and the indented lines.
func (p Plan) String() string {
	out := Printable(p.Title) + ":\n"
	for _, line := range p.Lines() {
		out += "  " + Printable(line) + "\n"
	}
	return out
}

const switchoverClientImpact = "Open transactions have a few seconds to finish; then sessions are closed, " +
	"and clients must reconnect. New connections wait for about a second."

// SwitchoverPlan returns the plan for a switchover.
func SwitchoverPlan(from, to string) Plan {
	return Plan{
		Title: fmt.Sprintf("Switch the primary over from %s to %s", from, to),
		Steps: []string{
			fmt.Sprintf("%s writes a checkpoint, stops accepting writes and blocks its clients.", from),
			fmt.Sprintf("%s has every acknowledged commit and is promoted.", to),
			fmt.Sprintf("%s rejoins as a replica.", from),
		},
		Clients: switchoverClientImpact,
	}
}

// SwitchoverPlan outlines a switchover from the current primary. Only a dry run has the warnings and the work that it would end.
func (s Status) SwitchoverPlan(to string) Plan {
	p := SwitchoverPlan(s.Leader, to)
	p.Clients = cmp.Or(DescribePooledSwitchover(s.Pooler, len(s.Floating) > 0), p.Clients)
	return p
}

// DescribePooledSwitchover returns a switchover's effect on clients with transaction pooling, and otherwise "".
func DescribePooledSwitchover(pooler string, hasFloating bool) string {
	if pooler != "transaction" {
		return ""
	}
	kept := "Pooled sessions"
	if hasFloating {
		kept = "Pooled sessions through a node's own address"
	}
	return "Open transactions have a few seconds to finish. " + kept + " stay connected and wait for about a second. " +
		"Other sessions are closed, and their clients must reconnect."
}

// ReloadPlan returns the plan for a configuration reload on node, or on all data nodes if node is empty.
func ReloadPlan(node string) Plan {
	target := "each data node"
	if node != "" {
		target = node
	}
	return Plan{
		Title: "Reload the configuration",
		Steps: []string{fmt.Sprintf("On %s, Patroni, PostgreSQL and HAProxy reload their configuration. "+
			"Settings that need a restart stay pending.", target)},
	}
}

// MaintenancePlan returns the plan for putting node into maintenance. successor is the new primary, or "" if node is not the
// primary. staysPrimary is set if node is the primary and no other node can take over.
func MaintenancePlan(node, successor string, staysPrimary, witness bool) Plan {
	p := Plan{Title: fmt.Sprintf("Take %s out of service for maintenance", node)}
	switch {
	case witness:
		p.Steps = []string{"The status shows the witness as in maintenance. Nothing else changes until you stop the witness."}
		return p
	case staysPrimary:
		p.Steps = []string{fmt.Sprintf("No replica can take over: %s stays the primary.", node)}
		p.Warning = "Stopping this node stops the database."
		return p
	case successor != "":
		p.Steps, p.Clients = []string{fmt.Sprintf("%s first switches over to %s.", node, successor)}, switchoverClientImpact
	}
	p.Steps = append(p.Steps, fmt.Sprintf("Until you end the maintenance, even across reboots, %s is not promoted, "+
		"and no commit waits for it.", node))
	p.Warning = "Until then the loss of the primary may not be survivable."
	return p
}

// MaintenanceEndPlan returns the plan for returning node to service.
func MaintenanceEndPlan(node string) Plan {
	return Plan{
		Title: fmt.Sprintf("Bring %s back from maintenance", node),
		Steps: []string{fmt.Sprintf("%s returns to service: once in sync, it receives every commit and can be promoted.", node)},
	}
}
