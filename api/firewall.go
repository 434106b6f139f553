package api

import (
	"context"
	"net/http"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// PathFirewall is where a node tells of its firewall.
const PathFirewall = "/v1/firewall"

// ConfirmWithin is for how long a change is tried if nobody says otherwise.
const ConfirmWithin = time.Minute

// FirewallRequest asks for a change of the firewalls.
type FirewallRequest struct {
	Node   string   `json:"node,omitempty"` // whose own settings change; "" = the cluster's
	Mode   string   `json:"mode,omitempty"` // "" = as it is
	Log    string   `json:"log,omitempty"`
	Allow  []string `json:"allow,omitempty"` // rules without their first word, or with it
	Deny   []string `json:"deny,omitempty"`
	Remove []string `json:"remove,omitempty"` // rules as they are shown
	// Managers replaces the managers' networks; an empty list, unlike none, takes
	// all away.
	Managers []string `json:"managers"`

	Within  time.Duration `json:"within,omitempty"`  // nanoseconds; 0 = ConfirmWithin
	Session string        `json:"session,omitempty"` // SSH session of the command line, as SSHConnection gives it
	Force   bool          `json:"force,omitempty"`
}

// FirewallPlan is what a request would change.
type FirewallPlan struct {
	Diff   []config.Diff     `json:"diff"`
	Nodes  []FirewallVerdict `json:"nodes"`
	Silent []string          `json:"silent,omitempty"` // nodes that do not answer
	Try    bool              `json:"try"`              // it is tried, and has to be confirmed
}

// Plan tells it in words.
func (p FirewallPlan) Plan() Plan {
	out := Plan{Title: "Change the firewall", Steps: config.Lines(p.Diff)}
	for _, v := range p.Nodes {
		for _, note := range v.Notes {
			out.Steps = append(out.Steps, v.Node+": note: "+note)
		}
	}
	if p.Try {
		out.Warning = "It is taken back by itself unless it is confirmed in time (pgha firewall confirm)."
	}
	return out
}

// FirewallVerdict is what a node makes of a change.
type FirewallVerdict struct {
	Node    string         `json:"node"`
	Action  FirewallAction `json:"action,omitempty"` // "apply", "try", or "" for nothing to do
	Refusal *cluster.Error `json:"refusal,omitempty"`
	Notes   []string       `json:"notes,omitempty"`
	// Rules are the lines of its ruleset that come and go.
	Rules []string `json:"rules,omitempty"`
}

// FirewallResult is what a change came to.
type FirewallResult struct {
	FirewallPlan
	Change int64     `json:"change,omitempty"` // its number; 0 when nothing has changed, or it is on trial
	Until  time.Time `json:"until,omitzero"`   // on trial: when it is taken back
}

// FirewallEnd confirms a change that is on trial, or takes it back.
type FirewallEnd struct {
	Session string `json:"session,omitempty"`
	Force   bool   `json:"force,omitempty"`
}

// FirewallAction is what a node does with changed settings of its firewall.
type FirewallAction string

// What a node does with changed settings.
const (
	FirewallNone  FirewallAction = ""      // they change nothing here
	FirewallApply FirewallAction = "apply" // at once: nobody can be shut out
	FirewallTry   FirewallAction = "try"   // until it is confirmed, or back
)

// FirewallState is a node's firewall as it is now.
type FirewallState struct {
	Node string `json:"node"`
	// Settings are those that hold on this node; those on trial, while there are.
	Settings cluster.Firewall `json:"settings"`
	File     string           `json:"file,omitempty"` // the mode of its pgha.yml, which goes first
	Rules    []string         `json:"rules"`          // in words
	Ruleset  string           `json:"ruleset"`        // as nft reads it
	Counters []FirewallCount  `json:"counters"`
	InSync   bool             `json:"in_sync"` // the kernel holds the ruleset
	// Written says how often the table was written since the daemon has started, by
	// why: "start", "policy", "drift".
	Written  map[string]uint64   `json:"written"`
	SSH      []uint16            `json:"ssh"` // sshd's ports
	Others   []OtherFirewall     `json:"others,omitempty"`
	Trial    *FirewallTrialState `json:"trial,omitempty"`
	Returned string              `json:"returned,omitempty"` // how the last trial ended, unless confirmed
	Problems []string            `json:"problems,omitempty"`
}

// FirewallCount is what a rule has matched.
type FirewallCount struct {
	Rule    string `json:"rule"`
	Packets uint64 `json:"packets"`
	Bytes   uint64 `json:"bytes"`
}

// OtherFirewall is another program that filters on the host.
type OtherFirewall struct {
	Name   string   `json:"name"`
	What   string   `json:"what"`
	Blocks []uint16 `json:"blocks,omitempty"` // ports of ours that it keeps shut
	Advice string   `json:"advice,omitempty"`
}

// FirewallTrialState is a change that waits for its confirmation.
type FirewallTrialState struct {
	ID    string        `json:"id"`
	Actor string        `json:"actor"`
	What  []string      `json:"what"`
	Left  time.Duration `json:"left"` // nanoseconds
	Here  bool          `json:"here"` // this node tries it
	// LoggedIn says that somebody was seen to come in anew by SSH since it began.
	LoggedIn bool `json:"logged_in,omitempty"`
}

// FirewallView is the firewalls of all nodes.
type FirewallView struct {
	Nodes  []FirewallState `json:"nodes"`
	Silent []string        `json:"silent,omitempty"` // nodes that did not answer
}

// Firewall returns the firewalls of all nodes.
func (l *Local) Firewall(ctx context.Context) (FirewallView, error) {
	var v FirewallView
	return v, l.Call(ctx, http.MethodGet, PathFirewall, nil, &v)
}

// PlanFirewall says what a request would change, and changes nothing.
func (l *Local) PlanFirewall(ctx context.Context, req FirewallRequest) (FirewallPlan, error) {
	var p FirewallPlan
	return p, l.Call(ctx, http.MethodPost, PathFirewall+"/plan", req, &p)
}
