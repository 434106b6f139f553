package api

import (
	"context"
	"net/http"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// PathFirewall is the endpoint for the firewall state.
const PathFirewall = "/v1/firewall"

// ConfirmWithin is the default time allowed to confirm a trial change.
const ConfirmWithin = time.Minute

// FirewallRequest asks for a firewall change. Force allows it even if it locks out the caller's SSH session or a node cannot run
// the trial.
type FirewallRequest struct {
	Node   string   `json:"node,omitempty"` // "" = cluster-wide settings
	Mode   string   `json:"mode,omitempty"` // "" = unchanged
	Log    string   `json:"log,omitempty"`
	Allow  []string `json:"allow,omitempty"` // rules; the leading keyword is optional
	Deny   []string `json:"deny,omitempty"`
	Remove []string `json:"remove,omitempty"` // rules as they are shown
	// Managers replaces the management networks. An empty list removes all; nil leaves them unchanged.
	Managers []string `json:"managers"`

	Within  time.Duration `json:"within,omitempty"`  // time to confirm, in nanoseconds; 0 = ConfirmWithin
	Session string        `json:"session,omitempty"` // the CLI's SSH session, from SSHConnection
	Force   bool          `json:"force,omitempty"`
}

// FirewallPlan previews a [FirewallRequest].
type FirewallPlan struct {
	Diff   []config.Diff     `json:"diff"`
	Nodes  []FirewallVerdict `json:"nodes"`
	Silent []string          `json:"silent,omitempty"` // unresponsive nodes
	Try    bool              `json:"try"`              // applied on trial; needs confirmation
}

// Plan returns the human-readable form of p.
func (p FirewallPlan) Plan() Plan {
	out := Plan{Title: "Change the firewall", Steps: config.FormatDiffs(p.Diff)}
	for _, v := range p.Nodes {
		for _, note := range v.Notes {
			out.Steps = append(out.Steps, v.Node+": note: "+note)
		}
	}
	if p.Try {
		out.Warning = "The change is rolled back automatically unless you confirm it in time (pgha firewall confirm)."
	}
	return out
}

// FirewallVerdict is one node's evaluation of a change.
type FirewallVerdict struct {
	Node    string         `json:"node"`
	Action  FirewallAction `json:"action,omitempty"` // "apply", "try", or "" for nothing to do
	Refusal *cluster.Error `json:"refusal,omitempty"`
	Notes   []string       `json:"notes,omitempty"`
	// Rules lists the added and removed ruleset lines.
	Rules []string `json:"rules,omitempty"`
}

// FirewallResult is the result of a [FirewallRequest].
type FirewallResult struct {
	FirewallPlan
	Change int64     `json:"change,omitempty"` // change number; 0 if unchanged or on trial
	Until  time.Time `json:"until,omitzero"`   // when an unconfirmed trial is reverted
}

// FirewallEnd is the request to confirm or revert a trial change.
type FirewallEnd struct {
	Session string `json:"session,omitempty"`
	Force   bool   `json:"force,omitempty"`
}

// FirewallAction is a node's response to changed firewall settings.
type FirewallAction string

// Firewall actions.
const (
	FirewallNone  FirewallAction = ""      // no effect on this node
	FirewallApply FirewallAction = "apply" // apply immediately: no risk of a lockout
	FirewallTry   FirewallAction = "try"   // apply, and revert unless confirmed
)

// FirewallState is the current state of a node's firewall.
type FirewallState struct {
	Node string `json:"node"`
	// Settings are the settings in effect on this node, including a trial change.
	Settings cluster.Firewall `json:"settings"`
	File     string           `json:"file,omitempty"` // mode set in pgha.yml, which takes precedence
	Rules    []string         `json:"rules"`          // human-readable
	Ruleset  string           `json:"ruleset"`        // in nft syntax
	Counters []FirewallCount  `json:"counters"`
	InSync   bool             `json:"in_sync"` // the kernel holds the ruleset
	// Written counts the table writes since daemon startup, by cause: "start", "policy" or "drift".
	Written  map[string]uint64   `json:"written"`
	SSH      []uint16            `json:"ssh"` // sshd's ports
	Others   []OtherFirewall     `json:"others,omitempty"`
	Trial    *FirewallTrialState `json:"trial,omitempty"`
	Returned string              `json:"returned,omitempty"` // describes the last rollback of a trial
	Problems []string            `json:"problems,omitempty"`
}

// FirewallCount holds the match counters of a rule.
type FirewallCount struct {
	Rule    string `json:"rule"`
	Packets uint64 `json:"packets"`
	Bytes   uint64 `json:"bytes"`
}

// OtherFirewall is another packet filter on the host. The What field describes it.
type OtherFirewall struct {
	Name   string   `json:"name"`
	What   string   `json:"what"`
	Blocks []uint16 `json:"blocks,omitempty"` // pgha ports that it blocks
	Advice string   `json:"advice,omitempty"`
	// BlocksHeartbeat is set if the firewall blocks UDP between the members.
	BlocksHeartbeat bool `json:"blocks_heartbeat,omitempty"`
}

// FirewallTrialState is a change that is reverted unless confirmed in time. The What field lists the changed settings.
type FirewallTrialState struct {
	ID    string        `json:"id"`
	Actor string        `json:"actor"`
	What  []string      `json:"what"`
	Left  time.Duration `json:"left"` // time left to confirm, in nanoseconds
	Here  bool          `json:"here"` // the trial applies to this node
	// LoggedIn is set if a new SSH login was seen since the trial began.
	LoggedIn bool `json:"logged_in,omitempty"`
}

// FirewallView holds the firewall state of all nodes.
type FirewallView struct {
	Nodes  []FirewallState `json:"nodes"`
	Silent []string        `json:"silent,omitempty"` // nodes that did not answer
}

// Firewall returns the firewalls of all nodes.
func (l *Local) Firewall(ctx context.Context) (FirewallView, error) {
	return fetch[FirewallView](ctx, l, http.MethodGet, PathFirewall, nil)
}

// PlanFirewall previews req without applying it.
func (l *Local) PlanFirewall(ctx context.Context, req FirewallRequest) (FirewallPlan, error) {
	return fetch[FirewallPlan](ctx, l, http.MethodPost, PathFirewall+"/plan", req)
}
